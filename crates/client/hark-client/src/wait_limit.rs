//! Shortens long polls after a poll has hit the read timeout of a proxy.

use std::time::Duration;

use tokio::time::Instant;

use crate::{CallError, Client, ProxyErrorKind, Request};

/// A poll that fails sooner than this is assumed not to have hit a read timeout.
const TIMEOUT_MIN: Duration = Duration::from_millis(500);
/// The time for which a lowered limit applies. The limit expires because the timeout may have had another cause, such
/// as a node that was down.
const LIFETIME: Duration = Duration::from_secs(600);

/// The longest poll duration that the proxy is assumed to allow.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WaitLimit {
    wait: Duration,
    expires: Instant,
}

impl Client {
    /// Returns the long poll duration to use: `wanted`, or less behind a proxy with a short timeout.
    pub fn poll_wait(&self, wanted: Duration) -> Duration {
        let limit = *self.wait_limit.lock();
        let limit = limit.filter(|it| Instant::now() < it.expires);
        limit.map_or(wanted, |it| it.wait.min(wanted))
    }

    /// Shortens later long polls if a proxy timed out before this poll's wait was over. They then last half as long as
    /// the proxy waited.
    pub(crate) fn limit_waits(&self, request: &Request, took: Duration, error: &CallError) {
        let is_timeout =
            matches!(error, CallError::Proxy(it) if it.kind == ProxyErrorKind::UpstreamTimeout);
        // Adds a margin, because the poll duration and the proxy's timeout may be equal.
        let longest = request.wait.saturating_add(request.wait / 10);
        if is_timeout && (TIMEOUT_MIN..=longest).contains(&took) {
            *self.wait_limit.lock() = Some(WaitLimit {
                wait: took / 2,
                expires: Instant::now() + LIFETIME,
            });
        }
    }
}
