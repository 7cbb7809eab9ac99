//! The positions of a group member, from fetched to committed.
//!
//! An application reports when it has finished a message. A process that reads messages from a pipe (the *reader*)
//! cannot, but it reads more input only after it has processed the previous input. So it gets one small *burst* of
//! messages at a time, and reading a burst marks the previous burst as finished. Bursts grow while the reader keeps up.
//!
//! A record is first fetched, then *offered* (written to the pipe), *taken* (read from the pipe), finished, and
//! committed.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use http_api::RecordAnswer;
use model::{Offset, PartitionId, TopicId};
use sorted::{SortedMap, SortedSet};
use tokio::time::Instant;

use super::{FetchedRecords, OffsetTracker, Positions, RewindCause, Topics};

/// The burst size doubles if the reader takes a burst within this time of the previous one. A slower reader gets one
/// message at a time.
const FAST_READ: Duration = Duration::from_millis(10);
const BURST_MAX: usize = 4096;

/// The [`OffsetTracker`] for records that are processed in order. Its position fields follow a record's stages, from
/// `fetched` to `committed`.
#[derive(Debug)]
pub struct Progress {
    /// The records that are fetched and not offered yet.
    pub(super) buffered: VecDeque<RecordAnswer<'static>>,
    /// The position after the last fetched record.
    pub fetched: Option<Positions>,
    /// The end of the burst that was written but not yet read, and the time of writing.
    offered: Option<(Positions, Instant)>,
    /// The end of the records being processed, and the time of their delivery.
    processing: Option<(Positions, Instant)>,
    /// The end of the processed records.
    finished: Option<Positions>,
    /// The positions of the last commit.
    pub committed: Option<Positions>,
    /// The offset after the last offered record of each partition, until it is committed. A revoked partition is not
    /// released to its new owner while it has an entry here.
    pending: SortedMap<PartitionId, Offset>,
    burst: usize,
    /// The time at which the reader last read a burst from the pipe.
    last_taken: Option<Instant>,
}

impl Progress {
    pub(super) const fn new() -> Self {
        Self {
            buffered: VecDeque::new(),
            fetched: None,
            offered: None,
            processing: None,
            finished: None,
            committed: None,
            pending: SortedMap::new(),
            burst: 1,
            last_taken: None,
        }
    }

    /// Returns the current burst size.
    pub const fn burst(&self) -> usize {
        self.burst
    }

    /// Returns the size of the next burst when `count` records are buffered. The last record is offered alone, so that
    /// only one stays uncommitted while the topic is idle.
    pub fn burst_of(&self, count: usize) -> usize {
        self.burst.min(count.saturating_sub(1)).max(1)
    }

    /// Returns the position after all records offered so far, or `None` before the first fetch.
    pub fn last_offered(&self) -> Option<Positions> {
        self.fetched.as_ref()?;
        let known = self.offered.as_ref().or(self.processing.as_ref());
        let known = known.map(|(place, _)| place).or(self.finished.as_ref());
        Some(known.cloned().unwrap_or_default())
    }

    /// Records a fetch that started at `after` and ended at `up_to`, and drops the positions in `obsolete` topics.
    fn fetch(
        &mut self,
        mut up_to: Positions,
        after: Option<&Positions>,
        obsolete: &SortedSet<TopicId>,
    ) {
        self.pending.retain(|id, _| !obsolete.contains(&id.topic));
        self.keep(&up_to.partitions());
        // A coordinator of an earlier release may respond from before the requested position.
        for (id, next) in after.into_iter().flat_map(Positions::iter) {
            if up_to.get(id).is_some_and(|at| at < next) {
                up_to.set(id, next);
            }
        }
        self.fetched = Some(up_to);
    }

    /// Counts the offsets of a fetch without records as delivered, so that they are committed with the earlier records.
    fn skip_fetched(&mut self) {
        let up_to = self.last_offered().map(|it| self.with_fetched(&it));
        match (&mut self.processing, up_to) {
            (Some((taken, _)), Some(up_to)) => *taken = up_to,
            (_, up_to) => self.finished = up_to,
        }
    }

    /// Returns a copy of `place` in which each partition that the member still owns is at its fetched position.
    pub(super) fn with_fetched(&self, place: &Positions) -> Positions {
        let fetched = self.fetched.iter().flat_map(Positions::iter);
        fetched.chain(place.iter()).collect()
    }

    /// Advances `place` past a record that is about to be offered.
    pub(super) fn advance_past(&mut self, place: &mut Positions, id: PartitionId, offset: u64) {
        if let Some(next) = Offset::new(offset.saturating_add(1)) {
            place.set(id, next);
            self.pending.insert(id, next);
        }
    }

    /// Records that all records before `up_to` were written to the reader.
    pub fn offer(&mut self, up_to: Positions, now: Instant) {
        self.offered = Some((up_to, now));
    }

    /// Cancels an offer that was never written.
    pub fn withdraw(&mut self) {
        self.offered = None;
    }

    /// Records that the reader has read the offered burst, which marks the previous burst as finished. Adapts the burst
    /// size to the reader's speed.
    pub fn taken(&mut self, now: Instant) {
        let Some((taken, offered)) = self.offered.take() else {
            return;
        };
        if let Some(last) = self.last_taken.replace(now) {
            let time = now.duration_since(last);
            if now.duration_since(offered) >= FAST_READ {
                self.burst = 1;
            } else if time < FAST_READ {
                self.burst = (self.burst * 2).min(BURST_MAX);
            }
        }
        if let Some((finished, _)) = self.processing.replace((taken, now)) {
            self.finished = Some(finished);
        }
    }

    /// Records a delivery to an application that reports completion itself, by calling [`finish`](Self::finish).
    pub(super) fn deliver(&mut self, up_to: Positions) {
        self.processing = Some((up_to, Instant::now()));
    }

    /// Returns when the records now being processed were delivered, if there are any.
    pub fn processing_since(&self) -> Option<Instant> {
        self.processing.as_ref().map(|(_, since)| *since)
    }

    /// Returns whether the records now being processed reach beyond the committed positions in this topic.
    pub fn is_held_back(&self, topic: TopicId) -> bool {
        let in_topic = |positions: &Positions| positions.of_topic(topic);
        let processing = self.processing.as_ref();
        processing
            .is_some_and(|(it, _)| Some(in_topic(it)) != self.committed.as_ref().map(in_topic))
    }

    /// Marks all delivered records as processed.
    pub fn finish(&mut self) {
        if let Some((taken, _)) = self.processing.take() {
            self.finished = Some(taken);
        }
    }

    /// Returns the positions to commit, unless they are committed already.
    pub fn uncommitted(&self) -> Option<&Positions> {
        let finished = self.finished.as_ref();
        finished.filter(|_| self.finished != self.committed)
    }

    /// Records a commit, and drops the revoked partitions whose offered records are now all committed.
    pub fn committed(&mut self, what: Option<Positions>) {
        let Some(what) = what else {
            return;
        };
        self.pending
            .retain(|id, next| what.get(*id).is_none_or(|at| at < *next));
        self.committed = Some(what);
        self.keep(&self.owned());
    }

    /// Drops all partitions except the `owned` ones and those with uncommitted offered records.
    fn keep(&mut self, owned: &SortedSet<PartitionId>) {
        if let Some(fetched) = &mut self.fetched {
            fetched.retain(|id| owned.contains(&id));
        }
        let given = [&mut self.offered, &mut self.processing]
            .into_iter()
            .flatten();
        let done = [&mut self.finished, &mut self.committed];
        for place in given
            .map(|(place, _)| place)
            .chain(done.into_iter().flatten())
        {
            place.retain(|id| owned.contains(&id) || self.pending.contains_key(&id));
        }
    }

    /// Returns whether a revoked partition has offered records that are not committed yet.
    pub fn has_revoked(&self) -> bool {
        let owned = self.owned();
        self.pending.keys().any(|id| !owned.contains(id))
    }

    /// Releases the revoked partitions, so that their new owners receive the unfinished records.
    pub fn abandon_revoked(&mut self) {
        let owned = self.owned();
        self.pending.retain(|id, _| owned.contains(id));
        self.keep(&owned);
    }

    fn owned(&self) -> SortedSet<PartitionId> {
        self.fetched
            .as_ref()
            .map(Positions::partitions)
            .unwrap_or_default()
    }
}

impl OffsetTracker for Progress {
    fn fetched(&self) -> Option<&Positions> {
        self.fetched.as_ref()
    }

    fn read_from(&self) -> Option<Positions> {
        let after = self.last_offered().map(|it| self.with_fetched(&it));
        let is_busy = self.offered.is_some() || self.processing.is_some();
        // An idle member reads from the group's commits, so that it notices if an operator resets the group's offsets.
        after.filter(|after| is_busy || Some(after) != self.finished.as_ref())
    }

    fn to_commit(&self) -> Option<Positions> {
        self.uncommitted().cloned()
    }

    fn may_be_busy(&self) -> bool {
        true
    }

    fn on_fetch(&mut self, fetch: FetchedRecords<'_>) -> usize {
        self.fetch(fetch.up_to, fetch.after, &fetch.obsolete);

        self.buffered = fetch.records.into();
        if let Some(after) = fetch.after {
            // A coordinator of an earlier release ignores `after` and repeats records. Drop those already fetched.
            self.buffered.retain(|record| {
                let partition = fetch.topics.partition_of(record);
                let next = partition.and_then(|id| after.get(id));
                next.is_none_or(|next| record.offset >= next.get())
            });
        }

        if self.buffered.is_empty() {
            self.skip_fetched();
        }
        self.buffered.len()
    }

    fn on_assignment(&mut self, owned: &SortedSet<PartitionId>, topics: &Topics) {
        self.buffered.retain(|record| {
            let partition = topics.partition_of(record);
            partition.is_some_and(|id| owned.contains(&id))
        });
        self.keep(owned);
    }

    fn on_commit(&mut self, positions: Positions) {
        self.committed(Some(positions));
    }

    fn on_rewind(&mut self, _: RewindCause) {
        *self = Self {
            burst: self.burst,
            last_taken: self.last_taken,
            ..Self::new()
        };
    }
}
