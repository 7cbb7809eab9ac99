//! Keeps long polls shorter than the read timeout of a proxy, once that timeout has cut one.

use std::time::Duration;

use tokio::time::Instant;

use crate::{CallError, Client, ProxyErrorKind, Request};

/// A poll that failed sooner than this was not cut for waiting.
const CUT_AFTER_MIN: Duration = Duration::from_millis(500);
/// How long a limit holds. The timeout may have had another cause, such as a node that was down.
const LIFETIME: Duration = Duration::from_secs(600);

/// The longest wait that a proxy is known to allow.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WaitLimit {
    wait: Duration,
    expires: Instant,
}

impl Client {
    /// Returns how long a poll should ask the node to wait: `wanted`, or less behind a proxy with a short timeout.
    pub fn poll_wait(&self, wanted: Duration) -> Duration {
        let limit = *self.wait_limit.lock();
        let limit = limit.filter(|it| Instant::now() < it.expires);
        limit.map_or(wanted, |it| it.wait.min(wanted))
    }

    /// Lowers the limit if a proxy timed out while the node was still entitled to wait.
    pub(crate) fn limit_waits(&self, request: &Request, took: Duration, error: &CallError) {
        let is_timeout =
            matches!(error, CallError::Proxy(it) if it.kind == ProxyErrorKind::UpstreamTimeout);
        // The node's wait and the proxy's timeout may be equal.
        let longest = request.wait.saturating_add(request.wait / 10);
        if is_timeout && (CUT_AFTER_MIN..=longest).contains(&took) {
            *self.wait_limit.lock() = Some(WaitLimit {
                wait: took / 2,
                expires: Instant::now() + LIFETIME,
            });
        }
    }
}
