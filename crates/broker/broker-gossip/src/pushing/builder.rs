//! Divides the size limit of one push among the logs that have records to send.

use std::cmp::Reverse;
use std::sync::Arc;

use broker_partitions::replica::{Replica, bytes_of};
use overlay::spread::PushedRange;
use seglog::Store;
use sorted::Order as _;
use wire::Batch;

use crate::rpc::PushedBatches;

/// Size limit for a log whose end offset on the receiver is uncertain, to limit duplicate traffic.
const UNCERTAIN_END_BYTES: usize = 64 << 10;
const OVERSIZED_MAX: usize = 4;

pub(super) enum PushPart {
    Batches(PushedBatches),
    /// The next batch is too large for one transfer, and takes no space from the other logs.
    Oversized(PushedBatches),
    /// The log must wait for a later push, because this one has reached its limit of bytes or of oversized batches.
    Deferred,
    /// The log is missing or unreadable, or no longer has the requested records.
    Unavailable,
}

/// The builder of one push message. Logs with the smallest backlog come first and each log gets a fair share, so that
/// one overloaded origin cannot starve the other logs.
pub(super) struct PushBuilder {
    /// The logs that remain to be read, with their indexes in `found`.
    logs: Vec<(usize, PushedRange, Arc<Replica>)>,
    pub(super) found: Vec<PushPart>,
    left: usize,
    batch_bytes_max: usize,
    /// The number of oversized batches that may still be read. It is limited because each one stays in memory until the
    /// message is complete.
    oversized_left: usize,
}

impl PushBuilder {
    pub(super) fn new(
        logs: Vec<(PushedRange, Option<Arc<Replica>>)>,
        left: usize,
        batch_bytes_max: usize,
    ) -> Self {
        let found = logs.iter().map(|_| PushPart::Unavailable).collect();
        let logs = logs.into_iter().enumerate();
        let logs = logs.filter_map(|(place, (part, log))| Some((place, part, log?)));
        let mut logs: Vec<_> = logs.collect();
        // Descending, because `fill` pops from the end.
        logs.order_by_key(|(_, part, log)| Reverse(log.synced_end().since(part.from)));
        Self {
            logs,
            found,
            left,
            batch_bytes_max,
            oversized_left: OVERSIZED_MAX,
        }
    }

    /// Reads the remaining logs. Returns false if it needs the disk and `store` is `None`.
    pub(super) fn fill(&mut self, store: Option<&dyn Store>) -> bool {
        while let Some((place, part, log)) = self.logs.last() {
            let share = share_of(part, self.left / self.logs.len());
            let found = if self.left == 0 || self.oversized_left == 0 {
                PushPart::Deferred
            } else if let Some(batches) = log.cache.tail.batches(part.from, share) {
                PushPart::Batches(pushed(part, log, batches))
            } else if let Some(store) = store {
                let from = part.from.max(log.start());
                match store.read(log.id, from, share) {
                    Ok(batches) if !batches.is_empty() => {
                        PushPart::Batches(pushed(part, log, batches))
                    }
                    _ => PushPart::Unavailable,
                }
            } else {
                return false;
            };

            let found = match found {
                PushPart::Batches(part) if matches!(&*part.batches, [only] if only.bytes().len() > self.batch_bytes_max) =>
                {
                    self.oversized_left -= 1;
                    PushPart::Oversized(part)
                }
                PushPart::Batches(part) => {
                    self.left = self.left.saturating_sub(bytes_of(&part.batches));
                    PushPart::Batches(part)
                }
                other => other,
            };

            if let Some(place) = self.found.get_mut(*place) {
                *place = found;
            }
            self.logs.pop();
        }

        true
    }
}

fn share_of(part: &PushedRange, left: usize) -> usize {
    if part.is_from_exact {
        left
    } else {
        left.min(UNCERTAIN_END_BYTES)
    }
}

pub(super) fn pushed(part: &PushedRange, log: &Replica, batches: Vec<Batch>) -> PushedBatches {
    PushedBatches {
        log: part.log,
        scope: u8::try_from(part.scope).unwrap_or(u8::MAX),
        start: log.start(),
        batches,
    }
}

#[cfg(test)]
mod tests {
    use broker_partitions::replica::testing::{batch_of, offset, partition, replica};
    use model::{LeaderEpoch, Offset};

    use super::*;

    /// Returns a log with this number of batches of about 1 KB each, all cached in memory.
    fn log(index: u32, batches: u64) -> (PushedRange, Option<Arc<Replica>>) {
        let id = partition(1, index);
        let log = replica(id, model::Mode::Gossip, offset(batches));
        for base in 0..batches {
            let batch = batch_of(1, 1000).placed_at(offset(base), LeaderEpoch(0));
            log.cache.tail.push(batch);
        }
        let part = PushedRange {
            log: id,
            from: Offset::ZERO,
            scope: 0,
            is_from_exact: true,
        };
        (part, Some(Arc::new(log)))
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_log_does_not_starve_other_logs() {
        let backlogs = [500, 2, 400, 1];
        let logs = (0..).zip(backlogs);
        let logs = logs.map(|(index, batches)| log(index, batches));
        let mut push = PushBuilder::new(logs.collect(), 100_000, 100_000);
        assert!(push.fill(None));
        let counts = push.found.iter().map(|found| match found {
            PushPart::Batches(pushed) => pushed.batches.len(),
            _ => 0,
        });
        let counts: Vec<usize> = counts.collect();
        // The short logs are sent in full, and the long ones share the remaining space.
        assert_eq!([counts[1], counts[3]], [2, 1]);
        assert!(counts[0] > 40 && counts[2] > 40, "{counts:?}");
    }
}
