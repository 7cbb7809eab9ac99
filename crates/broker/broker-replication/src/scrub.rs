//! Reads all stored records at a limited rate, so that damage is repaired while another replica is still intact.

use std::sync::Arc;
use std::time::Duration;

use broker_partitions::node::rebuild::ByteRateLimiter;
use broker_partitions::replica::{Replica, bytes_of};
use seglog::ReadError;
use tokio::time::{Instant, sleep};
use wire::Batch;

use super::Replication;

const READ_BYTES: usize = 1 << 20;
/// The minimum number of bytes that a read is charged against the rate limit, so that many small logs do not keep the
/// disk seeking.
const CHARGE_BYTES_MIN: usize = 16 << 10;
/// The delay before a failed read is retried. The retry distinguishes a broken disk from a transient error.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// The pause after a pass is this multiple of its duration, within the limits below.
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);

impl Replication {
    pub async fn scrub_regularly(self: Arc<Self>) {
        if self.node.options.scrub_rate == 0 {
            return;
        }
        let pacer = ByteRateLimiter::new(self.node.options.scrub_rate);
        sleep(PAUSE_MIN).await;
        loop {
            let began = Instant::now();
            self.scrub_all(&pacer).await;
            sleep((began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
    }

    async fn scrub_all(&self, pacer: &ByteRateLimiter) {
        let topics = self.topics.with_internal().into_iter();
        let mut logs =
            Vec::from_iter(topics.flat_map(|it| Vec::from_iter(it.replicas().map(|log| log.id))));
        // Begin at a random log, so that a node that restarts often does not check the same logs every time.
        let first = usize::from_ne_bytes(self.node.random_bytes()).checked_rem(logs.len());
        logs.rotate_left(first.unwrap_or(0));
        for id in logs {
            if let Some(log) = self.topics.replica(id) {
                self.scrub(&log, pacer).await;
            }
        }
    }

    async fn scrub(&self, log: &Replica, pacer: &ByteRateLimiter) {
        let id = log.id;
        let mut next = log.start();
        let end = log.end().min(log.synced_end());
        let bytes_max = READ_BYTES.min(pacer.transfer_bytes());

        while next < end {
            let from = next.max(log.start());
            let read_once = || {
                self.node
                    .on_disk(move |store| store.read(id, from, bytes_max))
            };
            let mut read = read_once().await;
            if matches!(read, Ok(Err(ReadError::Io(_)))) {
                sleep(RETRY_DELAY).await;
                read = read_once().await;
            }

            let (after, bytes) = match read {
                Ok(Ok(batches)) => {
                    let after = batches.last().map_or(end, Batch::next_offset);
                    (after, bytes_of(&batches))
                }
                Ok(Err(ReadError::Damaged { at, resume_at })) => {
                    self.repair(id, at).await;
                    (resume_at, 0)
                }
                Ok(Err(ReadError::Io(why))) => {
                    tracing::error!(%id, at = %from, why, "the scrub cannot read stored records");
                    self.node.counts.repairs_failed.add(1);
                    let part = self.finished_part(id, from).await.unwrap_or_default();
                    (part.map_or(end, |it| it.end), 0)
                }
                // The log was deleted or truncated during the scrub, or the node is stopping.
                Ok(Err(ReadError::NoPartition | ReadError::OutOfRange { .. })) | Err(_) => return,
            };

            next = after.max(from.saturating_add(1));
            self.node.counts.scrubbed_bytes.add(bytes as u64);
            pacer.charge(bytes.max(CHARGE_BYTES_MIN)).await;
        }
    }
}
