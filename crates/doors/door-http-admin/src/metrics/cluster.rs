//! Metrics for this node's current view of the cluster.

use std::time::Duration;

use broker::environment::{ClusterOverview, Liveness, NodeOverview};
use broker::{ClusterMonitor, NodeHealth, StoreCondition};

use super::page::MetricsPage;

/// Maximum cluster size in which each node exports the state and the disk metrics of all nodes.
const NODES_SHOWN_MAX: usize = 32;

type Extractor = fn(&NodeHealth) -> Option<u64>;

const DISK_METRICS: [(&str, &str, Extractor); 4] = [
    (
        "node_disk_used_bytes",
        "Bytes in use on the file system with the data of a node",
        |health| Some(health.disk?.used_bytes),
    ),
    (
        "node_disk_free_bytes",
        "Bytes that can still be written there",
        |health| Some(health.disk?.free_bytes),
    ),
    (
        "node_disk_full",
        "Whether a node refuses messages because its disk is full",
        |health| Some(u64::from(health.condition == StoreCondition::DiskFull)),
    ),
    (
        "node_disk_slow",
        "Whether the disk of a node hangs, or has hung recently",
        |health| Some(u64::from(health.condition == StoreCondition::DiskSlow)),
    ),
];

pub(super) fn write(page: &mut MetricsPage, monitor: &ClusterMonitor) {
    let overview = monitor.overview();
    let help = "Nodes of the cluster, as this one sees them";
    page.gauge("cluster_nodes", help);
    for liveness in [
        Liveness::Alive,
        Liveness::Suspect,
        Liveness::Down,
        Liveness::Away,
    ] {
        let nodes = overview.nodes.iter().filter(|it| it.liveness == liveness);
        page.labelled(&[("liveness", &liveness.as_str())], nodes.count());
    }

    let shown = shown_nodes(&overview);
    members(page, monitor, &shown);
    disks(page, monitor, &shown);
    edges(page, monitor, &overview);

    let is_controller = overview.controller == Some(overview.me);
    page.gauge("cluster_controller", "Whether this node is the controller")
        .value(u64::from(is_controller));
    let help = "Whether this node knows of a controller";
    page.gauge("cluster_has_controller", help)
        .value(u64::from(overview.controller.is_some()));
    page.gauge("cluster_term", "The controller's term")
        .value(overview.term);
    page.gauge("cluster_revision", "How far this node follows the catalog")
        .value(overview.revision);

    let millis = monitor.clock_ahead();
    let ahead = Duration::from_millis(millis.unsigned_abs()).as_secs_f64();
    let help = "Seconds that the clock of this node is ahead of those of the others";
    page.gauge("clock_ahead_seconds", help)
        .value(if millis < 0 { -ahead } else { ahead });
}

/// Returns the nodes that get series of their own.
///
/// In a large cluster each hub exports only itself, to limit the number of series. Edge nodes are often offline and
/// rarely scraped, so the other nodes always export them.
fn shown_nodes(overview: &ClusterOverview) -> Vec<&NodeOverview> {
    let hubs = overview.nodes.iter().filter(|it| !it.registered.is_edge());
    let is_small = hubs.count() <= NODES_SHOWN_MAX;
    let is_shown = |it: &&NodeOverview| is_small || it.id == overview.me || it.registered.is_edge();
    overview.nodes.iter().filter(is_shown).collect()
}

fn members(page: &mut MetricsPage, monitor: &ClusterMonitor, nodes: &[&NodeOverview]) {
    let names = monitor.node_names();
    page.gauge(
        "cluster_member_alive",
        "Whether this node sees a member of its cluster as alive",
    );
    for node in nodes {
        let name = names.of(node.id).unwrap_or_default();
        let address = &node.registered.addresses.http;
        page.labelled(
            &[("node", &node.id), ("name", &name), ("address", address)],
            u8::from(node.liveness == Liveness::Alive),
        );
    }
}

fn disks(page: &mut MetricsPage, monitor: &ClusterMonitor, nodes: &[&NodeOverview]) {
    let ids = nodes.iter().map(|node| node.id);
    let known = Vec::from_iter(ids.filter_map(|id| Some((id, monitor.health_of(id)?))));
    for (name, help, extract) in DISK_METRICS {
        page.gauge(name, help);
        for (id, health) in &known {
            if let Some(value) = extract(health) {
                page.labelled(&[("node", id)], value);
            }
        }
    }
}

fn edges(page: &mut MetricsPage, monitor: &ClusterMonitor, overview: &ClusterOverview) {
    let edges = overview.nodes.iter().filter(|it| it.registered.is_edge());
    let reports = Vec::from_iter(edges.filter_map(|it| Some((it.id, monitor.edge_report(it.id)?))));
    page.gauge(
        "edge_last_seen_seconds",
        "Unix time at which an edge node was last connected",
    );
    for (id, report) in &reports {
        page.labelled(&[("node", id)], report.last_seen.as_millis() / 1000);
    }
    page.gauge(
        "edge_unsent_messages",
        "Messages that an edge node had not sent when it was last seen",
    );
    for (id, report) in &reports {
        page.labelled(&[("node", id)], report.unsent_messages);
    }
}
