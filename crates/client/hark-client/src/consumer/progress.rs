//! How far the reader behind a pipe has come, as a member of a group must know it.
//!
//! Nobody tells when a message is finished, but a reader that works through what it has takes more only then. So it is
//! given little at once: a burst, and the next one when that is taken. A reader that takes a burst has finished the one before.
//! Bursts grow as long as the reader comes back quickly. The last burst is [in hand](Progress::in_hand) until the reader
//! comes back for more.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::{Offset, PartitionIndex};
use tokio::time::Instant;
use wire::cursor::Cursor;

/// A reader that comes back so soon gets twice as much next time. One that lets a burst lie for longer gets one message.
const QUICK: Duration = Duration::from_millis(10);
/// Most messages at once.
const BURST_MAX: usize = 4096;

/// Places in the topic, each further than the next.
#[derive(Debug)]
pub struct Progress {
    /// Behind all that was fetched.
    pub fetched: Option<Cursor>,
    /// Behind what the reader was offered, and since when.
    offered: Option<(Cursor, Instant)>,
    /// Behind what it has taken, and since when it holds that.
    in_hand: Option<(Cursor, Instant)>,
    /// Behind what it has finished.
    finished: Option<Cursor>,
    /// Behind what the group knows to be finished.
    committed: Option<Cursor>,
    /// Behind the last offered message of each partition, until that is committed. A revoked partition is kept until then.
    pending: BTreeMap<PartitionIndex, Offset>,
    burst: usize,
    /// When the reader took something last.
    last_taken: Option<Instant>,
}

impl Progress {
    /// A reader that has been given nothing.
    pub(super) const fn new() -> Self {
        Self {
            fetched: None,
            offered: None,
            in_hand: None,
            finished: None,
            committed: None,
            pending: BTreeMap::new(),
            burst: 1,
            last_taken: None,
        }
    }

    /// How many messages the reader is offered next at most.
    pub const fn burst(&self) -> usize {
        self.burst
    }

    /// The same while it has these many to come. The last one goes alone: when that is taken, only that is in hand, however
    /// long nothing follows.
    pub fn burst_of(&self, count: usize) -> usize {
        self.burst.min(count.saturating_sub(1)).max(1)
    }

    /// The place behind everything offered before, to be moved on by the next burst.
    pub fn last_offered(&self) -> Option<Cursor> {
        let topic = self.fetched.as_ref()?.topic();
        let known = self.offered.as_ref().or(self.in_hand.as_ref());
        let known = known.map(|(place, _)| place).or(self.finished.as_ref());
        let known = known.filter(|known| known.topic() == topic);
        Some(known.map_or_else(|| Cursor::new(topic, []), Cursor::clone))
    }

    /// Everything before this place was fetched, by a poll that went on `after` another one.
    pub(super) fn fetch(&mut self, mut up_to: Cursor, after: Option<&Cursor>) {
        if self.fetched.as_ref().map(Cursor::topic) != Some(up_to.topic()) {
            // The previous topic is fully committed, or deleted.
            self.pending.clear();
        }
        // A coordinator of an earlier release may respond from before the requested position.
        let after = after.filter(|after| after.topic() == up_to.topic());
        for (index, next) in after.into_iter().flat_map(Cursor::positions) {
            if up_to.position(*index).is_some_and(|at| at < *next) {
                up_to.set(*index, *next);
            }
        }
        self.fetched = Some(up_to);
    }

    /// Moves past fetched positions that had no message for the reader.
    pub(super) fn pass_over(&mut self) {
        let up_to = self.last_offered().map(|it| self.with_fetched(it));
        match (&mut self.in_hand, up_to) {
            (Some((taken, _)), Some(up_to)) => *taken = up_to,
            (_, up_to) => self.finished = up_to,
        }
    }

    /// Returns `place` with the fetched position of every partition that the member still owns.
    pub(super) fn with_fetched(&self, mut place: Cursor) -> Cursor {
        for (index, next) in self.fetched.iter().flat_map(Cursor::positions) {
            place.set(*index, *next);
        }
        place
    }

    /// Moves `place` past a message that is about to be offered.
    pub(super) fn pass(&mut self, place: &mut Cursor, partition: u32, offset: u64) {
        if let Some(next) = Offset::new(offset.saturating_add(1)) {
            place.set(PartitionIndex(partition), next);
            self.pending.insert(PartitionIndex(partition), next);
        }
    }

    /// The reader is given everything before this place.
    pub fn offer(&mut self, up_to: Cursor, now: Instant) {
        self.offered = Some((up_to, now));
    }

    /// Takes back an offer that was never written.
    pub fn withdraw(&mut self) {
        self.offered = None;
    }

    /// It has taken everything offered.
    pub fn taken(&mut self, now: Instant) {
        let Some((taken, offered)) = self.offered.take() else {
            return;
        };
        if let Some(last) = self.last_taken.replace(now) {
            let time = now.duration_since(last);
            if now.duration_since(offered) >= QUICK {
                self.burst = 1;
            } else if time < QUICK {
                self.burst = (self.burst * 2).min(BURST_MAX);
            }
        }
        if let Some((finished, _)) = self.in_hand.replace((taken, now)) {
            self.finished = Some(finished);
        }
    }

    /// Records a delivery to an application that reports completion itself, by calling [`finish`](Self::finish).
    pub(super) fn deliver(&mut self, up_to: Cursor) {
        self.in_hand = Some((up_to, Instant::now()));
    }

    /// Since when the reader has held what it has not finished.
    pub fn in_hand_since(&self) -> Option<Instant> {
        self.in_hand.as_ref().map(|(_, since)| *since)
    }

    /// Everything taken is finished.
    pub fn finish(&mut self) {
        if let Some((taken, _)) = self.in_hand.take() {
            self.finished = Some(taken);
        }
    }

    /// What the group is to be told.
    pub fn news(&self) -> Option<&Cursor> {
        let finished = self.finished.as_ref();
        finished.filter(|_| self.finished != self.committed)
    }

    /// Records a commit, and drops the revoked partitions that it completes.
    pub fn committed(&mut self, what: Option<Cursor>) {
        let Some(what) = what else {
            return;
        };
        if self.fetched.as_ref().map(Cursor::topic) == Some(what.topic()) {
            let is_pending = |index, next| what.position(index).is_none_or(|at| at < next);
            self.pending.retain(|index, next| is_pending(*index, *next));
        }
        self.committed = Some(what);
        self.keep(&self.owned());
    }

    /// Returns the next poll's `after`. It names revoked partitions too, so that their new owners wait.
    pub(super) fn after(&self) -> Option<Cursor> {
        let after = self.last_offered().map(|it| self.with_fetched(it));
        let is_busy = self.offered.is_some() || self.in_hand.is_some();
        // With everything finished, the poll reads from the group's commits, which a reset may have moved.
        after.filter(|after| is_busy || Some(after) != self.finished.as_ref())
    }

    /// Drops all but the `owned` partitions, and those whose offered messages are not committed yet.
    pub(super) fn keep(&mut self, owned: &BTreeSet<PartitionIndex>) {
        let retain = |place: &mut Cursor, is_kept: &dyn Fn(&PartitionIndex) -> bool| {
            let kept = place.positions().iter().copied();
            *place = Cursor::new(place.topic(), kept.filter(|(index, _)| is_kept(index)));
        };
        if let Some(fetched) = &mut self.fetched {
            retain(fetched, &|index| owned.contains(index));
        }
        let given = [&mut self.offered, &mut self.in_hand].into_iter().flatten();
        let done = [&mut self.finished, &mut self.committed];
        for place in given
            .map(|(place, _)| place)
            .chain(done.into_iter().flatten())
        {
            retain(place, &|index| {
                owned.contains(index) || self.pending.contains_key(index)
            });
        }
    }

    /// Returns whether offered messages of a revoked partition are not committed yet.
    pub fn has_revoked(&self) -> bool {
        let owned = self.owned();
        self.pending.keys().any(|index| !owned.contains(index))
    }

    /// Leaves the unfinished messages of revoked partitions to their new owners.
    pub fn abandon_revoked(&mut self) {
        let owned = self.owned();
        self.pending.retain(|index, _| owned.contains(index));
        self.keep(&owned);
    }

    fn owned(&self) -> BTreeSet<PartitionIndex> {
        let positions = self.fetched.iter().flat_map(Cursor::positions);
        positions.map(|(index, _)| *index).collect()
    }

    /// The group goes on from its commits, whatever was fetched.
    pub(super) fn forget(&mut self) {
        *self = Self {
            burst: self.burst,
            last_taken: self.last_taken,
            ..Self::new()
        };
    }
}
