//! Keeps an edge node connected to every hub. The hubs call it over these connections, so it needs no open port.

use std::sync::Arc;
use std::time::Duration;

use model::{Entropy as _, NodeId, Rng};
use node_net::transport::PeerLinks;
use sorted::{SortedMap, SortedSet};
use system::OsEntropy;
use tasks::Backoff;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

use crate::join::ClusterJoin;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between probes of the configured peers while any hub is not connected.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);

pub(crate) async fn connect_to_hubs(join: Arc<ClusterJoin>) {
    tokio::join!(follow_hub_list(&join), look_for_hubs(&join));
}

async fn follow_hub_list(join: &ClusterJoin) {
    let mut tasks = JoinSet::new();
    let mut running = SortedMap::<NodeId, AbortHandle>::new();
    loop {
        let hubs = known_hubs(join);
        for (_, task) in running.extract_if(.., |hub, _| !hubs.contains(hub)) {
            task.abort();
        }
        for hub in hubs {
            let start = || tasks.spawn(keep_connected(join.links.clone(), hub));
            running.entry(hub).or_insert_with(start);
        }
        while tasks.try_join_next().is_some() {}
        sleep(CHECK_INTERVAL).await;
    }
}

/// Probes the peers periodically while any hub is not connected. A hub's registered address may be private, or may have
/// changed while this node was offline.
async fn look_for_hubs(join: &ClusterJoin) {
    loop {
        sleep(PROBE_INTERVAL).await;
        if known_hubs(join)
            .into_iter()
            .any(|hub| !join.links.is_connected(hub))
        {
            join.probe_peers().await;
        }
    }
}

/// Returns the hubs in the catalog, and the hubs that have answered a probe. A new edge node has an empty catalog, and
/// must connect to a probed hub to receive one.
fn known_hubs(join: &ClusterJoin) -> SortedSet<NodeId> {
    if join.control.identity().member.is_none() {
        return SortedSet::new();
    }
    let catalog = join.control.view();
    let mut hubs = join.links.book().hinted_nodes();
    hubs.retain(|id| catalog.node(*id).is_none() && !catalog.is_removed(*id));
    hubs.extend(catalog.hubs().map(|hub| hub.id));
    // Exclude this node. If it was a hub before, the catalog lists it as one until it registers as an edge node.
    hubs.retain(|id| Some(*id) != join.control.identity().node());
    hubs
}

async fn keep_connected(links: PeerLinks, hub: NodeId) {
    let mut backoff = Backoff::new(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
    let mut jitter = Rng::new(OsEntropy.u64());
    // The address that worked last is tried first. It is kept here because the address book forgets a probed address
    // when the hub registers again.
    let mut last_address = None::<String>;
    let mut is_reported = false;

    while !links.has_left_hubs() {
        let mut addresses = links.known_addresses(hub);
        addresses.retain(|address| last_address.as_ref() != Some(address));
        addresses.splice(..0, last_address.clone());

        let mut failure = "its address is not known".to_owned();
        for address in addresses {
            let began = Instant::now();
            let on_open = || tracing::info!("connected to node {hub} at {address}");
            match links.serve_callbacks(hub, &address, &on_open).await {
                Ok(reason) => {
                    if began.elapsed() > RETRY_DELAY_MAX {
                        backoff.reset();
                    }
                    links.check_other_hubs().await;
                    last_address = Some(address);
                    failure = reason;
                    is_reported = false;
                    break;
                }
                Err(error) => failure = error.to_string(),
            }
        }

        if !std::mem::replace(&mut is_reported, true) {
            tracing::info!(reason = failure, "not connected to node {hub}; retrying");
        }
        // Add jitter, so that many edge nodes do not reconnect to a restarted hub at the same time.
        sleep(backoff.next_delay().mul_f64(0.5 + jitter.fraction() / 2.0)).await;
    }
}
