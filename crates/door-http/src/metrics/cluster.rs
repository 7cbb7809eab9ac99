//! Figures of the cluster, as this node sees it when the page is asked for.

use std::fmt;
use std::time::Duration;

use broker::seams::{ClusterOverview, Liveness};
use broker::{Condition, Monitor, NodeHealth};
use model::NodeId;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use super::put;

/// Largest cluster whose nodes tell of each other's disks.
const NODES_SHOWN_MAX: usize = 32;

pub(super) struct Cluster(pub(super) Monitor);

impl Collector for Cluster {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let overview = self.0.overview();
        encode_nodes(&mut encoder, &overview)?;
        self.encode_disks(&mut encoder, &overview)?;
        let is_controller = overview.controller == Some(overview.me);
        let figures = [
            (
                "cluster_controller",
                "Whether this node is the controller",
                u64::from(is_controller),
            ),
            (
                "cluster_has_controller",
                "Whether this node knows of a controller",
                u64::from(overview.controller.is_some()),
            ),
            ("cluster_term", "The controller's term", overview.term),
            (
                "cluster_revision",
                "How far this node follows the catalog",
                overview.revision,
            ),
        ];
        for (name, help, value) in figures {
            put(&mut encoder, name, help, &gauge(value))?;
        }
        // Exact enough for any clock.
        let millis = self.0.clock_ahead();
        let ahead = Duration::from_millis(millis.unsigned_abs()).as_secs_f64();
        let ahead = ConstGauge::new(if millis < 0 { -ahead } else { ahead });
        let help = "Seconds that the clock of this node is ahead of those of the others";
        put(&mut encoder, "clock_ahead_seconds", help, &ahead)
    }
}

/// Takes one figure of the health of a node.
type Figure = fn(&NodeHealth) -> Option<u64>;

const OF_DISKS: [(&str, &str, Figure); 3] = [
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
        |health| Some(u64::from(health.condition == Condition::DiskFull)),
    ),
];

impl Cluster {
    /// Of this node, and of others as far as they have told.
    fn encode_disks(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        overview: &ClusterOverview,
    ) -> fmt::Result {
        // In a large cluster each node tells of itself, or there would be too many series.
        let is_shown = |id: &NodeId| *id == overview.me || overview.nodes.len() <= NODES_SHOWN_MAX;
        let ids = overview.nodes.iter().map(|node| node.id);
        let known = ids.filter(is_shown).filter_map(|id| {
            let health = self.0.health_of(id)?;
            Some((id.to_string(), health))
        });
        let known: Vec<(String, NodeHealth)> = known.collect();
        for (name, help, figure) in OF_DISKS {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (id, health) in &known {
                if let Some(value) = figure(health) {
                    let labels = [("node", id.as_str())];
                    gauge(value).encode(family.encode_family(&labels)?)?;
                }
            }
        }
        Ok(())
    }
}

fn encode_nodes(encoder: &mut DescriptorEncoder<'_>, overview: &ClusterOverview) -> fmt::Result {
    let help = "Nodes of the cluster, as this one sees them";
    let mut nodes = encoder.encode_descriptor("cluster_nodes", help, None, MetricType::Gauge)?;
    for liveness in [Liveness::Alive, Liveness::Suspect, Liveness::Down] {
        let of_these = overview
            .nodes
            .iter()
            .filter(|node| node.liveness == liveness);
        let labels = [("liveness", liveness.as_str())];
        gauge(of_these.count() as u64).encode(nodes.encode_family(&labels)?)?;
    }
    Ok(())
}

fn gauge(value: u64) -> ConstGauge {
    ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX))
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").finish_non_exhaustive()
    }
}
