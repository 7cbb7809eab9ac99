//! The route for the counters of all nodes, and for the state of the connections between them.

use std::borrow::Cow;

use broker::{NodeStats, PeerLinkStats};
use door_http::door::Door;
use door_http::input::NoQuery;
use door_http::reply::{self, Reply};
use http_api::{LinkAnswer, NodeStatsAnswer, StatsAnswer, UnavailableNodeAnswer};

use crate::status::counters;

pub(crate) async fn stats(door: Door, _: NoQuery) -> Reply {
    let monitor = door.client().describe_cluster()?;
    // Read the clock before asking the nodes. They read their counters when the request arrives, so a later time would
    // include the wait for a slow node, and distort the rates that clients compute from two responses.
    let time = door.client().now().as_millis();
    let stats = monitor.cluster_stats().await;
    let unavailable = stats.unavailable.into_iter();
    let unavailable = unavailable.map(|(node, reason)| UnavailableNodeAnswer {
        node: node.0,
        reason: broker::with_node_names(&reason),
    });
    reply::ok(&StatsAnswer {
        time,
        nodes: stats.nodes.iter().map(node_answer).collect(),
        unavailable: unavailable.collect(),
    })
}

fn node_answer(node: &NodeStats) -> NodeStatsAnswer {
    NodeStatsAnswer {
        id: node.id.0,
        uptime_ms: door::millis(node.uptime),
        connections: node.connections,
        partitions_led: node.partitions_led as u64,
        counters: counters(node.counters),
        links: node.links.iter().map(link_answer).collect(),
    }
}

fn link_answer(link: &PeerLinkStats) -> LinkAnswer {
    let micros = link.round_trip.map(|time| time.as_micros());
    LinkAnswer {
        node: link.node.0,
        liveness: Cow::Borrowed(link.liveness.as_str()),
        round_trip_us: micros.map(|micros| u64::try_from(micros).unwrap_or(u64::MAX)),
        relayed: link.is_relayed,
    }
}
