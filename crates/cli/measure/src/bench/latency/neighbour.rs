//! Background load: a second client that publishes to its own topic at a steady rate.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use terminal::exit::{FailureContext as _, Outcome};
use tokio::task::JoinHandle;
use traffic::bench::connection::Connection;

use super::schedule::Schedule;
use crate::bench::http;
use crate::bench::local::RECORD_BYTES;

/// The target request rate. The actual rate differs if the resulting batches would be too small or too large.
const BATCHES_PER_SECOND: u64 = 50;
const MESSAGES_PER_BATCH_MAX: u64 = 16 * 1024;

#[derive(Debug)]
pub(super) struct BackgroundLoad {
    task: JoinHandle<Outcome>,
    published: Arc<AtomicU64>,
    /// The start of the measurement, and the value of `published` at that time.
    since: (Instant, u64),
}

impl BackgroundLoad {
    /// Starts publishing NDJSON batches of 1 KB messages at `rate` bytes per second.
    pub(super) async fn start(address: SocketAddr, topic: &str, rate: u64) -> Outcome<Self> {
        let connection = Connection::open(address).await?;
        let published = Arc::new(AtomicU64::new(0));
        let batch = PeriodicRequest::new(topic, rate);
        let task = tokio::spawn(publish(connection, batch, Arc::clone(&published)));
        Ok(Self {
            task,
            published,
            since: (Instant::now(), 0),
        })
    }

    pub(super) fn begin(&mut self) {
        self.since = (Instant::now(), self.published.load(Ordering::Relaxed));
    }

    /// Stops the client and returns its bytes per second since [`begin`](Self::begin).
    pub(super) async fn stop(self) -> Outcome<f64> {
        let (began, before) = self.since;
        let published = self.published.load(Ordering::Relaxed) - before;
        let rate = published as f64 / began.elapsed().as_secs_f64();
        if self.task.is_finished() {
            self.task.await.while_doing("publish to another topic")??;
        } else {
            self.task.abort();
        }
        Ok(rate)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct PeriodicRequest {
    request: Bytes,
    /// Payload bytes per request.
    bytes: u64,
    every: Duration,
}

impl PeriodicRequest {
    fn new(topic: &str, rate: u64) -> Self {
        let message = RECORD_BYTES as u64;
        let messages = (rate / BATCHES_PER_SECOND / message).clamp(1, MESSAGES_PER_BATCH_MAX);
        let bytes = messages * message;
        Self {
            request: http::batch(topic, usize::try_from(messages).unwrap_or(1)),
            bytes,
            every: Duration::from_secs_f64(bytes as f64 / rate as f64),
        }
    }
}

/// Publishes until a request fails. After a stall it catches up, like a real client with a backlog.
async fn publish(
    mut connection: Connection,
    batch: PeriodicRequest,
    published: Arc<AtomicU64>,
) -> Outcome {
    let mut schedule = Schedule::new(batch.every);
    loop {
        schedule.next().await;
        connection.exchange(&batch.request).await?;
        published.fetch_add(batch.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_size_and_interval_give_the_requested_byte_rate() {
        for (rate, messages) in [(100, 1), (51_200, 1), (20_000_000, 390), (u64::MAX, 16_384)] {
            let batch = PeriodicRequest::new("other", rate);
            assert_eq!(batch.bytes, messages * 1024, "{rate}");
            let reached = batch.bytes as f64 / batch.every.as_secs_f64();
            let error = (reached / rate as f64 - 1.0).abs();
            assert!(error < 0.001 || rate == u64::MAX, "{rate}: {reached}");
        }
    }
}
