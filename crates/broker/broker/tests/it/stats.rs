//! The counters of all nodes, collected through one.

use broker::{
    ClusterStats, HISTORY_STEP, HISTORY_STEPS, MetricScope, MetricValues, ReadRequest, ReadStart,
};
use model::{Mode, NodeId};
use test_broker::until;

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{group_poll, numbered_texts, poll, topic_in_mode};
use crate::gossip::Reader;

/// Returns the records published and delivered in the whole cluster.
fn sums(stats: &ClusterStats) -> (u64, u64) {
    let counters = || stats.nodes.iter().map(|node| node.counters);
    (
        counters().map(|it| it.published.records).sum(),
        counters().map(|it| it.delivered.records).sum(),
    )
}

#[tokio::test(start_paused = true)]
async fn cluster_totals_count_each_record_once() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let (_hub, nodes) = Hub::of(3).await;
        let new = topic_in_mode("t", mode, Some(3));
        let name = nodes[0].create(new).await.name;
        let monitor = nodes[1].monitor();
        for (id, node) in nodes.iter().enumerate() {
            node.send_texts(&name, &numbered_texts(id, 0..2)).await;
        }
        for node in &nodes {
            Reader::of(&node.broker, &name, 6).await;
        }
        assert_eq!(sums(&monitor.cluster_stats().await), (6, 18), "{mode:?}");

        let forwarded = ReadRequest {
            copy: Some(NodeId(2)),
            ..poll(&name, ReadStart::Earliest).into()
        };
        let mut delivered = 18 + nodes[0].poll(forwarded).await.unwrap().records.len();
        for node in &nodes {
            let mut member = group_poll(&name, "c");
            member.group = format!("g{}", node.id);
            let read = async || node.poll_group(member.clone()).await;
            let polled = until(read, |it| !it.polled.records.is_empty()).await.polled;
            delivered += polled.records.len();
        }
        assert_eq!(
            sums(&monitor.cluster_stats().await),
            (6, delivered as u64),
            "{mode:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_history_of_a_topic_has_the_traffic_of_all_nodes_for_15_minutes() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    for (id, node) in nodes.iter().enumerate() {
        node.send_texts(&name, &numbered_texts(id, 0..2)).await;
    }
    Reader::of(&nodes[0].broker, &name, 6).await;
    let subject = MetricScope::Topic(name);
    let sums = async || {
        let (_, samples) = nodes[1].history(&subject).await.unwrap();
        samples
            .iter()
            .fold((0, 0), |sums, (_, it)| match it.figures {
                MetricValues::Traffic {
                    published,
                    delivered,
                    ..
                } => (sums.0 + published.records, sums.1 + delivered.records),
                MetricValues::Progress { .. } => sums,
            })
    };
    tokio::time::sleep(HISTORY_STEP * (HISTORY_STEPS as u32 - 2)).await;
    assert_eq!(sums().await, (6, 6));
    tokio::time::sleep(HISTORY_STEP * 5).await;
    assert_eq!(sums().await, (0, 0));
}

#[derive(Debug)]
struct SevenConnections;

impl broker::ClientConnections for SevenConnections {
    fn count(&self) -> u64 {
        7
    }

    fn busiest(&self, _: usize) -> Vec<broker::ClientConnection> {
        Vec::new()
    }

    fn close_users(&self, _: &sorted::SortedSet<String>) {}
}

#[tokio::test(start_paused = true)]
async fn nodes_that_are_down_or_hung_are_listed_as_unavailable() {
    let (hub, nodes) = Hub::of(4).await;
    nodes[0].list_connections_with(SevenConnections);
    hub.fence(NodeId(2), true);
    hub.pause(NodeId(3));
    let stats = nodes[1].monitor().cluster_stats().await;
    let responded = Vec::from_iter(stats.nodes.iter().map(|it| (it.id.0, it.connections)));
    assert_eq!(responded, [(0, Some(7)), (1, None)]);
    let [(NodeId(2), down), (NodeId(3), hung)] = &stats.unavailable[..] else {
        panic!("{stats:?}");
    };
    assert!(
        down.contains("is down") && hung.contains("in time"),
        "{stats:?}"
    );
}
