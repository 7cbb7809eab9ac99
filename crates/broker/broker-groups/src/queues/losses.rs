//! Counts the messages that are deleted from the topic before the queue has finished them, and reports their offset
//! ranges to a worker.

use std::time::Duration;

use broker_api::{Gap, GapReason, ReadStart, is_unresolved};
use model::{OFFSETS_PER_EPOCH, PartitionId, PartitionIndex, TopicId};
use queue::Input;
use sorted::SortedMap;
use tokio::time::sleep;

use super::QueueHost;
use super::host::HostState;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const GAPS_MAX: usize = 100;
/// The size from which a gap is assumed to contain a jump: offsets that were skipped, as after a restore, and never
/// belonged to records.
const JUMP_MIN: u64 = 1 << 27;

impl QueueHost {
    /// Handles the gaps that the reader has found after the queue's cursor.
    pub(super) fn on_unread_gaps(&self, state: &mut HostState, gaps: Vec<Gap>) {
        if !gaps.is_empty() {
            self.handle(state, Input::Skipped(gaps.iter().map(records_in).sum()));
            self.report(state, gaps);
        }
    }

    /// Closes all open messages that retention has deleted, instead of finding them missing one take at a time.
    pub(super) fn on_open_gaps(&self, id: PartitionId, gaps: Vec<Gap>, is_copy: bool) {
        if gaps.is_empty() {
            return;
        }
        self.update(|state| {
            for mut gap in gaps {
                // Report only the part of the gap that the queue had already read. The reader reports the rest when it
                // gets there.
                let last = state.queue.last_open_before(id, gap.to);
                if gap.reason == GapReason::Deleted {
                    self.handle(state, Input::Trimmed(id, gap.to));
                }
                gap.to = last.map_or(gap.from, |it| it.saturating_add(1));
                if !is_copy && gap.from < gap.to {
                    self.report(state, [gap]);
                }
            }
        });
    }

    /// Periodically checks whether retention has deleted open messages. Without this, a queue that has no workers, or
    /// cannot deliver, would not count its losses until it delivers again.
    pub(super) async fn check_for_losses(&self) {
        loop {
            sleep(CHECK_INTERVAL).await;

            let mut partitions = SortedMap::<TopicId, Vec<PartitionIndex>>::new();
            let done = match &self.state.lock().queue {
                queue if queue.open_count() > 0 => queue.done_before(),
                _ => continue,
            };
            for id in done.keys() {
                partitions.entry(id.topic).or_default().push(id.index);
            }

            for (topic, indexes) in partitions {
                let Some(link) = self.services.topics.by_id(topic) else {
                    continue;
                };
                let starts =
                    self.services
                        .read
                        .all_positions(&link, &indexes, &ReadStart::Earliest);
                for (index, start) in Box::pin(starts).await.unwrap_or_default() {
                    let id = PartitionId { topic, index };
                    if !is_unresolved(start) && done.get(&id).is_some_and(|done| *done < start) {
                        Box::pin(self.on_trimmed(id)).await;
                    }
                }
            }
        }
    }

    /// Finds the messages that retention has deleted from a partition. Reads the first unleased message, which reveals
    /// lost open messages, and then reads at the cursor, which reveals lost unread ones.
    async fn on_trimmed(&self, id: PartitionId) {
        let first = self.state.lock().queue.first_unleased(id);
        self.look_up(first.as_slice()).await;
        self.catch_up().await;
    }

    fn report(&self, state: &mut HostState, gaps: impl IntoIterator<Item = Gap>) {
        let topic = state.queue.topic();
        if let Some(topic) = topic.and_then(|it| self.services.topics.by_name(it)) {
            let pending = &mut state.reader.gaps;
            pending.extend(gaps.into_iter().map(|gap| (topic.id, gap)));
            pending.truncate(GAPS_MAX);
        }
    }

    /// Removes and returns the gaps that no worker has received yet. Drops the gaps of a deleted topic, whose offsets
    /// would refer to other messages in a new topic of the same name.
    pub(super) fn take_gaps(&self, state: &mut HostState) -> Vec<Gap> {
        let gaps = state.reader.gaps.drain(..);
        let current = gaps.filter(|(topic, _)| !self.services.node.catalog().is_deleted(*topic));
        current.map(|(_, gap)| gap).collect()
    }
}

/// Returns the number of records in a gap. If the gap includes skipped offsets (see [`JUMP_MIN`]), only the records
/// after them can be counted.
fn records_in(gap: &Gap) -> u64 {
    match gap.to.since(gap.from) {
        size if size < JUMP_MIN => size,
        _ => (gap.to.get() % OFFSETS_PER_EPOCH).max(1),
    }
}
