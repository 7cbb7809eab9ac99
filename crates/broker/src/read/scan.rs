//! One pass over the partitions of a read: finds their next batches and hands them to an [`Output`].
//!
//! Batches of a local partition come from memory or from the store. Those of a remote one come from the last answer of
//! its leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Offset, PartitionIndex, Timestamp};
use seglog::{ReadError, Reader};
use wire::Batch;
use wire::cursor::Cursor;

use super::output::{Output, Source};
use crate::api::{BEGIN_TO_COME, END_TO_COME, FetchedPartition, Gap, GapReason, Share, is_to_come};
use crate::error::{FetchError, StoreFailure};
use crate::replica::Replica;
use crate::replica::fresh::Decoded;
use crate::topic::Topic;
use crate::topic::lookup::read_failed;
use crate::waiters::Waiter;

/// Who reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A client that continues by cursor. It skips control batches and duplicates; missing records are gaps.
    Cursor,
    /// The same for a member of a group, whose other members read the other partitions.
    Group,
    /// A client that keeps its own offsets. It gets every batch; missing records are errors.
    Exact,
    /// The same for another node, as long as this node leads all the partitions.
    Peer,
}

/// Positions in a topic, and what was read up to them.
pub(crate) struct Scan<O> {
    pub(crate) topic: Arc<Topic>,
    /// Sorted by partition, except for exact reads of stored batches.
    pub(crate) positions: Vec<(PartitionIndex, Offset)>,
    pub(crate) output: O,
    pub(super) purpose: Purpose,
    pub(super) max_bytes: Share,
    /// Whether local copies are read as far as they are known to be committed, instead of their leaders.
    pub(super) reads_copies: bool,
    /// Partitions with damage that no other copy could repair.
    pub(super) beyond_repair: Vec<PartitionIndex>,
    /// What leaders have sent since the last pass.
    fetched: BTreeMap<PartitionIndex, FetchedPartition>,
}

/// How far a pass got. Unless it is `All`, another pass must follow.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Scanned {
    All,
    NeedsStore,
    Damaged(Vec<(PartitionIndex, Offset)>),
}

/// The offsets of one partition that a pass has yet to read.
pub(crate) struct Span<'a> {
    /// Index into the positions.
    pub(super) slot: usize,
    pub(super) partition: PartitionIndex,
    pub(super) next: Offset,
    /// The committed end when the pass reached the partition.
    pub(super) end: Offset,
    purpose: Purpose,
    topic: &'a Topic,
    positions: &'a [(PartitionIndex, Offset)],
}

/// Why a partition was not read to the end of its share.
enum Stop {
    NeedsStore,
    Damaged(Offset),
    Failed(FetchError),
}

impl Purpose {
    pub(super) const fn is_exact(self) -> bool {
        matches!(self, Self::Exact | Self::Peer)
    }
}

impl<O: Output> Scan<O> {
    pub(crate) fn new(
        topic: Arc<Topic>,
        positions: Vec<(PartitionIndex, Offset)>,
        purpose: Purpose,
        max_bytes: Share,
        output: O,
    ) -> Self {
        Self {
            reads_copies: !topic.needs_leaders(),
            topic,
            positions,
            output,
            purpose,
            max_bytes,
            beyond_repair: Vec::new(),
            fetched: BTreeMap::new(),
        }
    }

    /// Reads the partitions that have news. Blocks only if it is given the store.
    pub(super) fn run(
        &mut self,
        store: Option<&dyn Reader>,
        now: &dyn Fn() -> Timestamp,
    ) -> Result<Scanned, FetchError> {
        let _reading = self.max_bytes.reading();
        let (before, ready) = (self.positions.clone(), self.ready());
        let mut damaged = Vec::new();
        for (served, &(slot, position)) in ready.iter().enumerate() {
            self.output
                .begin(ready.len() - served, self.max_bytes.bytes());
            match self.read_partition(slot, position, store) {
                Ok(()) => {}
                Err(Stop::Failed(error)) => self.output.fail(slot, error)?,
                Err(Stop::Damaged(at)) => damaged.push((position.0, at)),
                Err(Stop::NeedsStore) => {
                    O::abort(self, before);
                    return Ok(Scanned::NeedsStore);
                }
            }
        }
        if !damaged.is_empty() {
            O::abort(self, before);
            return Ok(Scanned::Damaged(damaged));
        }
        O::complete(self, now);
        self.fetched.clear();
        Ok(Scanned::All)
    }

    /// Keeps a leader's answer for the next pass.
    pub(super) fn receive(&mut self, parts: Vec<FetchedPartition>) {
        for part in parts {
            self.output.note_bounds(&part);
            self.fetched.insert(part.index, part);
        }
        for (index, next) in self.positions.iter_mut().filter(|(_, at)| is_to_come(*at)) {
            if let Some(part) = self.fetched.get(index) {
                // The leader has waited at its end, so its first batch begins there.
                let first = part.batches.iter().flatten().next();
                let end = first.map_or(part.end, |batch| batch.header().base_offset);
                *next = resolved(*next, part.start, end);
            }
        }
    }

    /// Whether a pass would find anything. Costs a few loads for each partition.
    pub(super) fn has_news(&self) -> bool {
        self.positions.iter().any(|at| self.has_news_at(*at))
    }

    pub(super) fn has_news_at(&self, (index, next): (PartitionIndex, Offset)) -> bool {
        match (self.local(index), self.fetched.get(&index)) {
            // A copy may lack records that the reader has had from another node.
            (Some(copy), _) if self.reads_copies => is_to_come(next) || next < copy.end(),
            (Some(replica), _) => next != replica.end(),
            (None, part) => part.is_some_and(|part| next != part.end || part.batches.is_err()),
        }
    }

    pub(super) fn local(&self, index: PartitionIndex) -> Option<Arc<Replica>> {
        match self.reads_copies {
            true => self.topic.copy(index),
            false => self.topic.led(index),
        }
    }

    /// The partitions that must be fetched from their leaders, sorted.
    pub(super) fn remote_partitions(&self) -> Vec<PartitionIndex> {
        let indexes = self.positions.iter().map(|(index, _)| *index);
        let remote =
            indexes.filter(|index| !self.topic.is_local(*index) && self.local(*index).is_none());
        let mut remote: Vec<_> = remote
            .filter(|index| index.0 < self.topic.partition_count())
            .collect();
        remote.sort_unstable();
        remote.dedup();
        remote
    }

    pub(super) fn waiter(&self) -> Waiter {
        let indexes = self.positions.iter().map(|(index, _)| *index);
        match indexes.clone().eq(self.topic.indexes()) {
            true => self.topic.waiters.wait_for_any(),
            false => self.topic.waiters.wait_for(indexes),
        }
    }

    /// The first batch comes whole, however large it is.
    pub(super) fn answer_bytes_max(&self) -> usize {
        self.max_bytes.bytes().max(self.topic.max_message_bytes())
    }

    /// Where the next read continues. Partitions that were not read keep their positions from `before`.
    pub(super) fn cursor(&self, before: Option<&Cursor>) -> Cursor {
        let before = before.map(Cursor::positions).unwrap_or_default();
        let positions = before.iter().chain(&self.positions).copied();
        // A partition that a cursor does not name is read from its start.
        Cursor::new(
            self.topic.id,
            positions.filter(|(_, at)| *at != BEGIN_TO_COME),
        )
    }

    /// The positions with news and their slots, in the order in which they are served.
    fn ready(&self) -> Vec<(usize, (PartitionIndex, Offset))> {
        let slots = self.positions.iter().copied().enumerate();
        let mut ready: Vec<_> = slots.filter(|(_, at)| self.has_news_at(*at)).collect();
        if !self.purpose.is_exact() {
            let first = self.topic.first_to_read(ready.len());
            ready.rotate_left(first);
        }
        if !O::DECODES {
            // One partition can fill the answer, and what has crossed the network would be dropped.
            ready.sort_by_key(|(_, (index, _))| !self.fetched.contains_key(index));
        }
        ready
    }

    fn read_partition(
        &mut self,
        slot: usize,
        (partition, next): (PartitionIndex, Offset),
        store: Option<&dyn Reader>,
    ) -> Result<(), Stop> {
        let (local, fetched) = (self.local(partition), self.fetched.get(&partition));
        let bounds = local.as_ref().map(|it| (it.start(), it.end()));
        let Some((start, end)) = bounds.or_else(|| fetched.map(|it| (it.start, it.end))) else {
            return Ok(());
        };
        let mut span = Span {
            slot,
            partition,
            next: resolved(next, start, end),
            end,
            purpose: self.purpose,
            topic: &self.topic,
            positions: &self.positions,
        };
        let (output, wanted) = (&mut self.output, span.next);
        if output.wanted(&span).is_none() || self.reads_copies && local.is_some() && wanted > end {
            return Ok(());
        }
        if !(start..=end).contains(&wanted) {
            span.skip_missing(
                output,
                FetchError::OutOfRange {
                    partition,
                    wanted,
                    start,
                    end,
                },
            )?;
        }
        let may_repair = !self.beyond_repair.contains(&partition);
        let result = match (&local, fetched) {
            (Some(local), _) => span.read_local(output, local, store, may_repair),
            (None, Some(part)) if output.wanted(&span).is_some() => span.read_fetched(output, part),
            (None, _) => Ok(()),
        };
        let next = span.next;
        if let Some(position) = self.positions.get_mut(slot) {
            position.1 = next;
        }
        result
    }
}

impl Span<'_> {
    /// Skips a batch that the reader does not get: a control batch, or one that it reads in another log of a gossiped
    /// topic.
    pub(super) fn skips(&mut self, batch: &Batch) -> bool {
        let header = batch.header();
        let at = (self.partition, header.base_offset);
        let duplicates = self.topic.duplicates();
        let skips = match self.purpose {
            Purpose::Exact | Purpose::Peer => false,
            _ if header.is_control => true,
            // A batch that was begun is read to its end.
            _ if self.next > header.base_offset => false,
            Purpose::Group => duplicates.is_some_and(|it| it.is_second(at)),
            Purpose::Cursor => duplicates.is_some_and(|it| it.is_passed(at, self.positions)),
        };
        if skips {
            self.pass(header.last_offset);
        }
        skips
    }

    /// Advances past this offset.
    pub(super) fn pass(&mut self, last: Offset) {
        self.next = self.next.max(last.saturating_add(1));
    }

    /// Advances to `to` over missing records.
    pub(super) const fn gap(&mut self, to: Offset, reason: GapReason) -> Gap {
        let (partition, from) = (self.partition, std::mem::replace(&mut self.next, to));
        Gap {
            partition,
            from,
            to,
            reason,
        }
    }

    fn read_local<O: Output>(
        &mut self,
        output: &mut O,
        replica: &Replica,
        store: Option<&dyn Reader>,
        may_repair: bool,
    ) -> Result<(), Stop> {
        while self.next < self.end
            && let Some(bytes) = output.wanted(self)
        {
            let (before, fresh) = (self.next, replica.cache.fresh.from(self.next));
            if O::DECODES && store.is_none() && !fresh.iter().all(|it| it.is_soon_ready()) {
                return Err(Stop::NeedsStore);
            }
            if !fresh.is_empty() {
                output.take(self, &fresh, Source::Fresh);
            } else if !output.resume(self, replica) {
                let source = Source::Store(replica, replica.cache.unfinished.version());
                match store
                    .ok_or(Stop::NeedsStore)?
                    .read(replica.id, self.next, bytes)
                {
                    Ok(batches) => {
                        let batches: Vec<_> = batches.into_iter().map(Decoded::once).collect();
                        output.take(self, &batches, source);
                    }
                    Err(ReadError::Damaged { at, .. }) if may_repair => {
                        return Err(Stop::Damaged(at));
                    }
                    Err(error) => self.skip_missing(output, self.store_error(error, replica))?,
                }
            }
            if self.next == before {
                break;
            }
        }
        Ok(())
    }

    fn read_fetched(
        &mut self,
        output: &mut impl Output,
        part: &FetchedPartition,
    ) -> Result<(), Stop> {
        let batches = match &part.batches {
            Ok(batches) => batches.iter(),
            Err(error) => return self.skip_missing(output, error.clone()),
        };
        let ahead = batches.filter(|batch| batch.header().last_offset >= self.next);
        let ahead: Vec<_> = ahead.cloned().map(Decoded::once).collect();
        output.take(self, &ahead, Source::Leader);
        Ok(())
    }

    fn store_error(&self, error: ReadError, replica: &Replica) -> FetchError {
        if let ReadError::OutOfRange { bounds, .. } = &error {
            replica.moved_start(bounds.start);
            if self.next >= bounds.start {
                // The reader is within the committed records, so the fault is not its own.
                return FetchError::Io(StoreFailure::MissingBatch(self.next));
            }
        }
        read_failed(error, self.topic, replica)
    }

    /// Continues after deleted or damaged records, unless the read is exact. Other errors end the partition's turn.
    fn skip_missing(&mut self, output: &mut impl Output, error: FetchError) -> Result<(), Stop> {
        match error {
            _ if self.purpose.is_exact() => return Err(Stop::Failed(error)),
            FetchError::OutOfRange { start, .. } if self.next < start => {
                output.gap(self, start, GapReason::Deleted);
            }
            FetchError::Damaged { at, resume_at, .. } if self.next < resume_at => {
                let (topic, index) = (&self.topic.name, self.partition);
                tracing::error!(%topic, %index, %at, %resume_at, "damaged records");
                output.gap(self, resume_at, GapReason::Damaged);
            }
            error => return Err(Stop::Failed(error)),
        }
        Ok(())
    }
}

/// The offset that a position stands for in a partition with these bounds.
pub(super) const fn resolved(position: Offset, start: Offset, end: Offset) -> Offset {
    match position {
        BEGIN_TO_COME => start,
        END_TO_COME => end,
        known => known,
    }
}
