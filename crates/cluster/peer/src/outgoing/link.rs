//! Maintains the connection for one address and lane, reconnecting with backoff.

use std::sync::Arc;
use std::time::Duration;

use model::{NodeId, Rng};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::backoff::Backoff;
use super::connection::Connection;
use super::dial::{dial, unreachable};
use crate::error::CallError;
use crate::peers::PeerContext;
use crate::{Lane, Target};

/// A connection that closes sooner than this counts as a failed attempt.
const SHORT_LIFE: Duration = Duration::from_secs(1);

pub(super) struct Link {
    shared: Arc<PeerContext>,
    address: String,
    lane: Lane,
    connection: Mutex<Option<Arc<Connection>>>,
    /// Held while dialling, so that concurrent callers share one attempt.
    attempts: tokio::sync::Mutex<DialAttempts>,
}

struct DialAttempts {
    backoff: Backoff,
    last: Option<DialFailure>,
}

struct DialFailure {
    at: Instant,
    expected: Option<NodeId>,
    error: CallError,
}

impl Link {
    pub(super) fn new(
        shared: Arc<PeerContext>,
        address: String,
        lane: Lane,
        jitter: Rng,
    ) -> Arc<Self> {
        let backoff = Backoff::new(&shared.timings, jitter);
        Arc::new(Self {
            shared,
            address,
            lane,
            connection: Mutex::default(),
            attempts: tokio::sync::Mutex::new(DialAttempts {
                backoff,
                last: None,
            }),
        })
    }

    pub(super) fn open_connection(&self) -> Option<Arc<Connection>> {
        let connection = self.connection.lock();
        connection.as_ref().filter(|it| it.is_open()).cloned()
    }

    pub(super) fn disconnect(&self) {
        self.connection.lock().take();
    }

    /// Returns a connection to the `expected` node, dialling at most once.
    pub(super) async fn connection(
        self: &Arc<Self>,
        expected: Option<NodeId>,
    ) -> Result<Arc<Connection>, CallError> {
        if let Some(connection) = self.usable(expected) {
            return Ok(connection);
        }
        let link = Arc::clone(self);
        let wanted = Instant::now();
        // Spawned, so that the attempt continues if this caller times out.
        let attempt = tokio::spawn(async move { link.establish(expected, wanted).await });
        attempt
            .await
            .unwrap_or_else(|stopped| Err(unreachable(&self.address, &stopped)))
    }

    /// Returns the open connection if it leads to the `expected` node, this node's identity has not changed since the
    /// handshake, and the peer is still admitted.
    fn usable(&self, expected: Option<NodeId>) -> Option<Arc<Connection>> {
        let connection = self.open_connection()?;
        let admission = &self.shared.admission;
        let is_expected = expected.is_none() || connection.they().id == expected;
        let holds = is_expected
            && *connection.we() == admission.claim()
            && admission.admit(connection.they()).is_ok();
        holds.then_some(connection)
    }

    async fn establish(
        &self,
        expected: Option<NodeId>,
        wanted: Instant,
    ) -> Result<Arc<Connection>, CallError> {
        let mut attempts = self.attempts.lock().await;
        if let Some(connection) = self.usable(expected) {
            return Ok(connection);
        }

        // Share the error of an attempt that failed while this caller was waiting.
        if let Some(last) = &attempts.last
            && last.at >= wanted
            && last.expected == expected
        {
            return Err(last.error.clone());
        }

        self.count_short_life(&mut attempts.backoff);
        sleep_until(attempts.backoff.next()).await;

        match self.dial(expected).await {
            Ok(connection) => {
                attempts.backoff.succeeded();
                *self.connection.lock() = Some(Arc::clone(&connection));
                Ok(connection)
            }
            Err(error) => {
                attempts.backoff.failed();
                attempts.last = Some(DialFailure {
                    at: Instant::now(),
                    expected,
                    error: error.clone(),
                });
                Err(error)
            }
        }
    }

    /// Counts a short-lived connection as a failure, to avoid redialling in a tight loop.
    fn count_short_life(&self, backoff: &mut Backoff) {
        let mut connection = self.connection.lock();
        if connection.as_ref().is_some_and(|it| !it.is_open()) {
            let ended = connection.take();
            if ended.is_some_and(|it| it.age() < SHORT_LIFE) {
                backoff.failed();
            }
        }
    }

    async fn dial(&self, expect: Option<NodeId>) -> Result<Arc<Connection>, CallError> {
        let address = self.address.clone();
        let (session, transport) =
            dial(&self.shared, &Target { address, expect }, self.lane).await?;
        Ok(Connection::start(&self.shared, session, transport))
    }
}
