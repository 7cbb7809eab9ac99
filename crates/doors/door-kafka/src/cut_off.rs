//! Disconnects clients while this node is cut off from the majority, because it then does not know the current leaders
//! and coordinators.
//!
//! Returning an error is not enough: librdkafka keeps asking the same node for metadata as long as it has a connection
//! to that node.

use std::time::Duration;

use broker::Resource;
use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::session::Context;

/// The interval between checks whether the node is cut off. Consumers are served between checks, so that they can still
/// read while no node has a majority.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct IsolationMonitor {
    disconnect: Notify,
    next_check: Mutex<Instant>,
}

impl IsolationMonitor {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            disconnect: Notify::new(),
            next_check: Mutex::new(now + CHECK_INTERVAL),
        }
    }

    /// Returns true if a request should check whether the node is cut off, which is at most once per `CHECK_INTERVAL`.
    pub(crate) fn is_check_due(&self, now: Instant) -> bool {
        let mut next = self.next_check.lock();
        let is_due = now >= *next;
        if is_due {
            *next = now + CHECK_INTERVAL;
        }
        is_due
    }

    /// Closes the connection after the requests in flight.
    pub(crate) fn disconnect(&self) {
        self.disconnect.notify_one();
    }

    pub(crate) async fn until_disconnect(&self) {
        self.disconnect.notified().await;
    }
}

/// Runs a request to the coordinator of a group or a transactional id.
///
/// If a check finds this node cut off before the request ends, fails with `NOT_COORDINATOR` and closes the connection,
/// so that the client looks up the coordinator at another node. Between two checks the client is served normally, so
/// that a member keeps its partitions while no node has a majority.
pub(crate) async fn unless_cut_off<T>(
    cx: &Context,
    key: Resource<'_>,
    request: impl Future<Output = T>,
) -> Result<T, ResponseError> {
    tokio::select! {
        biased;
        () = until_cut_off(cx, key) => Err(ResponseError::NotCoordinator),
        response = request => Ok(response),
    }
}

async fn until_cut_off(cx: &Context, key: Resource<'_>) {
    let cut_off = &cx.session.cut_off;
    while !(cx.client().is_cut_off_from_coordinator(key) && cut_off.is_check_due(Instant::now())) {
        sleep(CHECK_INTERVAL).await;
    }
    cut_off.disconnect();
}
