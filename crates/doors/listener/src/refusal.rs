//! Refuses connections from within the accept loop, when no slot or file descriptor is left for a task.

use std::io::{Read as _, Write as _};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::proxy_protocol::without_header;
use crate::{LimitError, Service};

/// The total time per [`PERIOD`] that the accept loop may wait for clients' first bytes. It is limited so that silent
/// clients cannot stall the loop.
const WAIT_MAX: Duration = Duration::from_millis(100);
const PERIOD: Duration = Duration::from_secs(1);
pub(crate) const RECEIVED_BYTES_MAX: usize = 4096;

#[derive(Debug)]
pub(crate) struct ConnectionRejecter {
    period_start: Instant,
    waited: Duration,
}

impl ConnectionRejecter {
    pub(crate) fn new() -> Self {
        Self {
            period_start: Instant::now(),
            waited: Duration::ZERO,
        }
    }

    /// Sends the service's refusal, best effort. Waits briefly for the client's first bytes, which reveal its protocol.
    pub(crate) async fn refuse(&mut self, tcp: TcpStream, service: &impl Service, why: LimitError) {
        if self.period_start.elapsed() >= PERIOD {
            *self = Self::new();
        }
        if self.waited < WAIT_MAX {
            let started = Instant::now();
            let _ = timeout(WAIT_MAX.saturating_sub(self.waited), tcp.readable()).await;
            self.waited += started.elapsed();
        }
        // Read and write through the standard library's socket, because tokio would not try until it has seen a
        // readiness event. The socket stays non-blocking.
        let Ok(mut tcp) = tcp.into_std() else { return };
        let mut buffer = [0; RECEIVED_BYTES_MAX];
        let count = tcp.read(&mut buffer).unwrap_or(0);
        let received = without_header(buffer.get(..count).unwrap_or_default());
        let refusal = service.refusal(why, received);
        let _ = tcp.write_all(&refusal);
    }
}
