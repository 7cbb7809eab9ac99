//! Detects the failures that force a running node to stop.

use std::time::Duration;

use control::Control;
use node_net::transport::PeerLinks;
use sorted::SortedSet;
use tokio::time::sleep;

use crate::error::{StartError, rejoin_advice};

/// The log target, so that `--log-level node::node=…` selects these lines.
const TARGET: &str = "node::node";
/// Polling interval for failures that send no notification.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until this node must stop: Raft has failed, the catalog or a member rejects this node, or this hub has missed
/// a restore of its cluster. Being suspected in gossip is not fatal.
pub(crate) async fn failure(control: &Control, links: &PeerLinks) -> StartError {
    let mut catalogs = control.watch();
    let mut reported = SortedSet::new();
    let failure = loop {
        if let Some(why) = control.status().failure {
            break StartError::Control(why);
        }
        if let Err(refusal) = control.view().admit(&control.claim()) {
            break refusal.into();
        }

        let cluster = control.identity().member.map(|it| it.cluster);
        if let Some(cluster) = cluster.filter(|_| control.has_lost_history(&links.outdated_peers()))
        {
            if links.is_edge() {
                links.leave_hubs(cluster);
            } else {
                break StartError::LostHistory(cluster);
            }
        }

        let mut rejections = links.final_rejections();
        let refusing = rejections.keys().copied().collect();
        if let Some((_, rejection)) = rejections
            .extract_if(.., |by, _| control.yields_to(*by, &refusing))
            .next()
        {
            break StartError::Rejected(rejection);
        }

        let is_restored = control.view().rolled_back_at().is_some();
        for (node, cluster) in rejections
            .into_keys()
            .filter_map(|it| Some((it, cluster.filter(|_| is_restored)?)))
        {
            if reported.insert(node) {
                tracing::error!(
                    target: TARGET,
                    "node {node} was away while this cluster was restored, and {}",
                    rejoin_advice(cluster)
                );
            }
        }

        tokio::select! {
            _ = catalogs.changed() => {}
            () = sleep(CHECK_INTERVAL) => {}
        }
    };

    tracing::error!(target: TARGET, %failure, "this node must stop");
    failure
}
