//! Pushes the map to every registered node.

use std::time::Duration;

use futures_util::StreamExt as _;
use http_api::{BrokerEntry, BrokerMap};
use tokio::sync::watch;

const NODE_TIMEOUT: Duration = Duration::from_secs(3);
const CONCURRENT_PUSHES_MAX: usize = 32;
/// The delay before each attempt. A node that is down for longer gets the map when it registers again.
const RETRY_DELAYS: [Duration; 4] = [
    Duration::ZERO,
    Duration::from_secs(1),
    Duration::from_secs(5),
    Duration::from_secs(20),
];

/// Pushes each new map. A newer map cancels the retries of the previous one.
pub(crate) async fn push(mut changes: watch::Receiver<BrokerMap>, http: reqwest::Client) {
    changes.mark_changed();
    while changes.changed().await.is_ok() {
        let map = changes.borrow_and_update().clone();
        let mut newer = changes.clone();
        tokio::select! {
            () = push_one(&map, &http) => {}
            // A newer map cancels the push. `newer` is a clone, so `changes` still sees that map in the next iteration.
            _ = newer.changed() => {}
        }
    }
}

async fn push_one(map: &BrokerMap, http: &reqwest::Client) {
    let mut pending = map.brokers.clone();
    for pause in RETRY_DELAYS {
        tokio::time::sleep(pause).await;
        let tries = pending.into_iter().map(|broker| push_to(broker, map, http));
        let failed = futures_util::stream::iter(tries).buffer_unordered(CONCURRENT_PUSHES_MAX);
        pending = failed.filter_map(std::future::ready).collect().await;
        if pending.is_empty() {
            return;
        }
    }
    for broker in pending {
        tracing::info!(
            http = broker.http,
            version = map.version,
            "gave up pushing the map to a node"
        );
    }
}

/// Pushes the map to one node. Returns the node if the push failed.
async fn push_to(
    broker: BrokerEntry,
    map: &BrokerMap,
    http: &reqwest::Client,
) -> Option<BrokerEntry> {
    let url = format!("{}/internal/brokers", broker.http.trim_end_matches('/'));
    let request = http.post(url).timeout(NODE_TIMEOUT).json(map);
    let response = request
        .send()
        .await
        .and_then(reqwest::Response::error_for_status);
    match response {
        Ok(_) => None,
        Err(error) => {
            tracing::debug!(http = broker.http, %error, "cannot push the map");
            Some(broker)
        }
    }
}
