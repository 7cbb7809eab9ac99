//! One pass over the partitions of a read, which passes their next batches to a [`ScanOutput`].
//!
//! Batches of a local partition come from the tail cache or the store. Batches of a remote partition come from its
//! leader's last response.

mod placeholders;
mod skipping;

use std::sync::Arc;

use broker_api::error::{FetchError, StoreFailure};
use broker_api::{
    DuplicatePolicy, FetchedPartition, Gap, GapReason, Isolation, ReadAllowance, UNRESOLVED_START,
    is_unresolved,
};
use broker_partitions::node::Node;
use broker_partitions::replica::Replica;
use broker_partitions::replica::tail::DecodedBatch;
use broker_partitions::topic::Topic;
use broker_partitions::topic::lookup::read_failed;
use broker_partitions::waiters::Waiter;
use model::{NodeId, Offset, PartitionIndex};
use seglog::ReadError;
use sorted::{Order as _, SortedMap};
use wire::cursor::Cursor;
use wire::cursor::placeholder::time_of_past_end;
use wire::{Batch, BatchHeader, CompactedRange, EpochStart};

pub(super) use self::placeholders::resolved;
use super::ahead::PrefetchReader;
use super::output::{BatchSource, ScanOutput};

/// The maximum bytes of markers and aborted batches that one pass skips. The pass then ends, so that other readers can
/// use the disk.
const SKIPPED_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadPurpose {
    /// A client that resumes by cursor. It skips control batches, skips duplicates as its [`DuplicatePolicy`] says, and
    /// sees missing records as gaps.
    Cursor,
    /// Like `Cursor`, for a group member that reads only some of the partitions.
    Group,
    /// A client that tracks its own offsets. It gets all batches except those that transactions hide, and missing
    /// records are reported to it as errors.
    Exact,
    /// Like `Exact`, for another node. That node gets a gap batch in place of each aborted batch, so that it can
    /// advance. The read ends if this node stops leading one of the partitions.
    Peer,
    /// Like `Exact`, for a read by offset across a topic and its predecessors. It skips control batches and duplicates
    /// as `Group` does.
    Chain,
}

/// A reader's positions in a topic, and the output collected up to them.
#[derive(Debug)]
pub struct Scan<O> {
    pub topic: Arc<Topic>,
    /// Sorted by partition, except for exact reads of stored batches.
    pub positions: Vec<(PartitionIndex, Offset)>,
    pub output: O,
    pub(super) purpose: ReadPurpose,
    pub(super) isolation: Isolation,
    pub(super) duplicates: DuplicatePolicy,
    /// The positions at which the output begins. The reader has already received all records before them, so their
    /// duplicates can be skipped. Empty in leader mode.
    received: Vec<(PartitionIndex, Offset)>,
    pub(super) max_bytes: ReadAllowance,
    /// True if the scan reads local follower replicas up to their high watermark, instead of fetching from the leaders.
    pub(super) reads_followers: bool,
    /// The origin logs that are fetched from other nodes, because the local disk is full.
    pub(super) sources: Vec<(PartitionIndex, NodeId)>,
    /// Partitions with damage that no other replica could repair.
    pub(super) beyond_repair: Vec<PartitionIndex>,
    /// The leaders' responses since the last pass.
    fetched: SortedMap<PartitionIndex, FetchedPartition>,
    /// The bytes that the current pass has skipped.
    skipped: usize,
    /// True if the last pass ended in a run of skipped batches. The next pass then need not wait for new batches.
    pub(super) ended_in_skipped: bool,
}

/// The result of a pass. Anything but `All` requires another pass.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ScanOutcome {
    All,
    NeedsStore,
    Damaged(Vec<(PartitionIndex, Offset)>),
}

/// The offsets of one partition that a pass has yet to read.
#[derive(Debug)]
pub struct ScanRange<'a> {
    /// The partition's index in [`Scan::positions`].
    pub(super) slot: usize,
    pub(super) partition: PartitionIndex,
    pub(super) next: Offset,
    /// The visible end when the pass reached the partition.
    pub(super) end: Offset,
    pub(super) isolation: Isolation,
    /// The local replica, or `None` for a remote partition. A remote leader has already filtered out the batches that
    /// it withholds.
    replica: Option<&'a Replica>,
    purpose: ReadPurpose,
    duplicates: DuplicatePolicy,
    topic: &'a Topic,
    received: &'a [(PartitionIndex, Offset)],
    positions: &'a [(PartitionIndex, Offset)],
    /// The bytes that the pass has skipped, in all partitions.
    skipped: usize,
    node: &'a Node,
}

enum ScanInterruption {
    NeedsStore,
    Damaged(Offset),
    Failed(FetchError),
}

impl ReadPurpose {
    pub(super) const fn is_exact(self) -> bool {
        matches!(self, Self::Exact | Self::Peer | Self::Chain)
    }
}

impl<O: ScanOutput> Scan<O> {
    pub fn new(
        topic: Arc<Topic>,
        positions: Vec<(PartitionIndex, Offset)>,
        purpose: ReadPurpose,
        max_bytes: ReadAllowance,
        output: O,
    ) -> Self {
        Self {
            reads_followers: !topic.needs_leaders(),
            topic,
            positions,
            output,
            purpose,
            isolation: Isolation::Committed,
            duplicates: match purpose {
                ReadPurpose::Group | ReadPurpose::Chain => DuplicatePolicy::Primary,
                ReadPurpose::Cursor | ReadPurpose::Exact | ReadPurpose::Peer => {
                    DuplicatePolicy::All
                }
            },
            received: Vec::new(),
            max_bytes,
            sources: Vec::new(),
            beyond_repair: Vec::new(),
            fetched: SortedMap::new(),
            skipped: 0,
            ended_in_skipped: false,
        }
    }

    /// Reads the partitions that have new records. Blocks only if `reader` has a store.
    pub(super) fn run(
        &mut self,
        reader: &mut PrefetchReader<'_>,
        node: &Node,
    ) -> Result<ScanOutcome, FetchError> {
        let before = self.positions.clone();
        let ready = self.ready();
        let mut damaged = Vec::new();
        self.skipped = 0;
        self.ended_in_skipped = false;
        if self.output.is_empty() && self.topic.duplicates().is_some() {
            self.received.clone_from(&before);
        }

        for served in 0_usize.. {
            let (slot, (partition, next)) = if let Some(&next) = ready.get(served) {
                self.output
                    .begin(ready.len() - served, self.max_bytes.bytes());
                next
            } else if damaged.is_empty()
                && let Some(slot) = O::refill(self)
                && let Some(&position) = self.positions.get(slot)
            {
                (slot, position)
            } else {
                break;
            };

            match self.read_partition(slot, partition, next, reader, node) {
                Ok(()) => {}
                Err(ScanInterruption::Failed(error)) => self.output.fail(slot, error)?,
                Err(ScanInterruption::Damaged(at)) => damaged.push((partition, at)),
                Err(ScanInterruption::NeedsStore) => {
                    O::abort(self, before);
                    return Ok(ScanOutcome::NeedsStore);
                }
            }
        }

        if !damaged.is_empty() {
            O::abort(self, before);
            return Ok(ScanOutcome::Damaged(damaged));
        }

        O::complete(self, &|| node.time());
        self.ended_in_skipped &= self.output.held().is_none();
        self.fetched.clear();
        Ok(ScanOutcome::All)
    }

    pub(super) fn receive(&mut self, parts: Vec<FetchedPartition>) {
        for part in parts {
            self.output.note_bounds(&part);
            self.fetched.insert(part.index, part);
        }
        self.resolve_from_fetched();
    }

    /// Returns true if a pass would find anything. Costs a few atomic loads per partition.
    pub(super) fn has_updates(&self) -> bool {
        self.positions
            .iter()
            .any(|&(index, next)| self.has_updates_at(index, next))
    }

    pub(super) fn has_updates_at(&self, index: PartitionIndex, next: Offset) -> bool {
        match (self.local(index), self.fetched.get(&index)) {
            (Some(replica), _) if self.may_lag(&replica, next) => {
                is_unresolved(next) || next < replica.visible_end(self.isolation)
            }
            (Some(replica), _) => next != replica.visible_end(self.isolation),
            (None, part) => part.is_some_and(|part| {
                next < part.end || is_unresolved(next) || part.batches.is_err()
            }),
        }
    }

    /// Returns true if a valid position may lie beyond a replica's end. The reader may have reached it on another node, or
    /// taken it from a receipt that did not wait for the followers.
    fn may_lag(&self, replica: &Replica, position: Offset) -> bool {
        if position <= replica.synced_end() {
            return true;
        }
        // A `ReadPurpose::Chain` reader in leader mode must get an error if its position is out of range. An in-sync
        // follower has every valid position on disk, so a later position is invalid, and not a sign of lag.
        let is_exact = self.purpose == ReadPurpose::Chain && self.topic.needs_leaders();
        self.reads_followers && !is_exact
    }

    pub(super) fn local(&self, index: PartitionIndex) -> Option<Arc<Replica>> {
        if self.has_source(index) {
            None
        } else if self.reads_followers {
            self.topic.in_sync_replica(index)
        } else {
            self.topic.complete_replica(index)
        }
    }

    /// Returns true if the partition must be fetched from another node.
    pub(super) fn is_remote(&self, index: PartitionIndex) -> bool {
        self.has_source(index) || !self.topic.is_local(index) && self.local(index).is_none()
    }

    fn has_source(&self, index: PartitionIndex) -> bool {
        self.sources.iter().any(|(it, _)| *it == index)
    }

    /// Returns the partitions that must be fetched from other nodes, sorted.
    pub(super) fn remote_partitions(&self) -> Vec<PartitionIndex> {
        let indexes = self.positions.iter().map(|(index, _)| *index);
        let remote = indexes.filter(|index| self.is_remote(*index));
        let mut remote: Vec<_> = remote
            .filter(|index| index.0 < self.topic.partition_count())
            .collect();
        remote.order();
        remote.dedup();
        remote
    }

    pub(super) fn waiter(&self) -> Waiter {
        let indexes = self.positions.iter().map(|(index, _)| *index);
        if indexes.clone().eq(self.topic.indexes()) {
            Waiter::in_topics([&self.topic.waiters])
        } else {
            self.topic.waiters.wait_for(indexes)
        }
    }

    /// Returns the maximum response size, given that the first batch is always returned whole.
    pub(super) fn response_bytes_max(&self) -> usize {
        self.max_bytes.bytes().max(self.topic.max_message_bytes())
    }

    /// Returns the cursor for the next read. Partitions that were not read keep their positions from `before`.
    pub(super) fn cursor(&self, before: Option<&Cursor>) -> Cursor {
        let before = before.map(Cursor::positions).unwrap_or_default();
        let positions = before.iter().chain(&self.positions).copied();
        // A partition that is absent from a cursor is read from its start.
        Cursor::new(
            self.topic.id,
            positions.filter(|(_, at)| *at != UNRESOLVED_START),
        )
    }

    /// Returns the positions that have new records, with their indexes, in serving order.
    fn ready(&self) -> Vec<(usize, (PartitionIndex, Offset))> {
        let slots = self.positions.iter().copied().enumerate();
        let mut ready: Vec<_> = slots
            .filter(|&(_, (index, next))| self.has_updates_at(index, next))
            .collect();
        if !self.purpose.is_exact() {
            let first = self.topic.first_to_read(ready.len());
            ready.rotate_left(first);
        }
        if O::POLICY.fills_in_order && !self.fetched.is_empty() {
            // Serve fetched partitions first: a local one could fill the response and waste the fetched data.
            let local = ready.extract_if(.., |(_, (index, _))| !self.fetched.contains_key(index));
            let local = Vec::from_iter(local);
            ready.extend(local);
        }
        ready
    }

    fn read_partition(
        &mut self,
        slot: usize,
        partition: PartitionIndex,
        next: Offset,
        reader: &mut PrefetchReader<'_>,
        node: &Node,
    ) -> Result<(), ScanInterruption> {
        // Skip a position that is still a past-end placeholder, until the read loop resolves it. That happens if this
        // node has become the leader since the read resolved its positions.
        if time_of_past_end(next).is_some() {
            return Ok(());
        }

        let local = self.local(partition);
        let fetched = self.fetched.get(&partition);
        let bounds = local
            .as_ref()
            .map(|it| (it.start(), it.visible_end(self.isolation)));
        let Some((start, end)) = bounds.or_else(|| fetched.map(|it| (it.start, it.end))) else {
            return Ok(());
        };
        let mut span = ScanRange {
            slot,
            partition,
            next: resolved(next, start, end),
            end,
            isolation: self.isolation,
            replica: local.as_deref(),
            purpose: self.purpose,
            duplicates: self.duplicates,
            topic: &self.topic,
            received: &self.received,
            positions: &self.positions,
            skipped: self.skipped,
            node,
        };
        span.skip_predecessors(start);

        // A remote leader reports an error if the position is beyond its log.
        let may_lag = local.as_ref().map_or_else(
            || fetched.is_some_and(|it| it.batches.is_ok()),
            |it| self.may_lag(it, span.next),
        );
        let output = &mut self.output;
        let wanted = span.next;
        if output.wanted(&span).is_none() || may_lag && wanted > end {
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
            (Some(local), _) => span.read_local(output, local, reader, may_repair),
            (None, Some(part)) if output.wanted(&span).is_some() => span.read_fetched(output, part),
            (None, _) => Ok(()),
        };
        let next = span.next;
        let skipped = span.skipped;
        debug_assert!(next >= wanted.min(end), "a cursor moved back");
        let is_cut_short = match local {
            Some(_) => skipped >= SKIPPED_BYTES_MAX,
            None => skipped > self.skipped && output.is_empty(),
        };
        self.ended_in_skipped |= wanted < next && next < end && is_cut_short;
        self.skipped = skipped;
        if let Some(position) = self.positions.get_mut(slot) {
            position.1 = next;
        }
        result
    }
}

impl ScanRange<'_> {
    /// If a batch marks a range of lost records that the reader has not passed yet, returns the end of that range.
    /// Always returns `None` for exact reads, which get no gaps.
    pub(super) fn lost_before(&mut self, batch: &Batch) -> Option<Offset> {
        if !batch.header().is_control || self.purpose.is_exact() {
            return None;
        }
        let end = EpochStart::read(batch)?.lost_end?;
        self.skip_predecessors(end);
        (self.next < end).then_some(end)
    }

    /// Skips the offsets that belong to the topic's predecessors, but not beyond `until`. A position among those offsets means
    /// that nothing has been read from this log yet.
    fn skip_predecessors(&mut self, until: Offset) {
        if self.next < until {
            let log = self.topic.partition_id(self.partition);
            self.next = self.node.catalog().span(log).raise(self.next).min(until);
        }
    }

    /// Returns the gap that replaces an aborted batch in a response to another node, so that the node can advance past it.
    pub(super) fn gap_for_peer(&mut self, header: &BatchHeader) -> Option<Batch> {
        let is_filtered =
            self.purpose == ReadPurpose::Peer && self.isolation == Isolation::Committed;
        (is_filtered && self.replica?.withholds(header)).then(|| {
            self.skipped += header.size;
            CompactedRange::replacing(header)
        })
    }

    pub(super) fn pass(&mut self, last: Offset) {
        self.next = self.next.max(last.saturating_add(1));
    }

    pub(super) const fn gap(&mut self, to: Offset, reason: GapReason) -> Gap {
        let partition = self.partition;
        let from = std::mem::replace(&mut self.next, to);
        Gap {
            partition,
            from,
            to,
            reason,
        }
    }

    fn read_local<O: ScanOutput>(
        &mut self,
        output: &mut O,
        replica: &Replica,
        reader: &mut PrefetchReader<'_>,
        may_repair: bool,
    ) -> Result<(), ScanInterruption> {
        let _pin = replica.pin_outcomes();
        while self.next < self.end
            && let Some(bytes) = output.wanted(self)
        {
            let before = self.next;
            let tail = replica.cache.tail.from(self.next);
            let must_be_ready = O::POLICY.decompresses && reader.store.is_none();
            if must_be_ready && !tail.iter().all(|it| it.is_ready()) {
                return Err(ScanInterruption::NeedsStore);
            }

            if !tail.is_empty() {
                output.take(self, &tail, BatchSource::TailCache);
            } else if !output.resume(self, replica) {
                let source = BatchSource::Store(replica, replica.cache.partial.version());
                let read = reader.read(replica, self.next, bytes, &O::POLICY);
                match read.ok_or(ScanInterruption::NeedsStore)? {
                    Ok(batches) => {
                        let batches: Vec<_> = batches.into_iter().map(DecodedBatch::once).collect();
                        output.take(self, &batches, source);
                    }
                    Err(ReadError::Damaged { at, .. }) if may_repair => {
                        return Err(ScanInterruption::Damaged(at));
                    }
                    Err(error) => self.skip_missing(output, self.store_error(error, replica))?,
                }
            }

            if self.next == before || self.skipped >= SKIPPED_BYTES_MAX {
                break;
            }
        }
        Ok(())
    }

    fn read_fetched(
        &mut self,
        output: &mut impl ScanOutput,
        part: &FetchedPartition,
    ) -> Result<(), ScanInterruption> {
        let batches = match &part.batches {
            Ok(batches) => batches.iter(),
            Err(error) => return self.skip_missing(output, error.clone()),
        };
        let ahead = batches.filter(|batch| batch.header().last_offset >= self.next);
        let ahead: Vec<_> = ahead.cloned().map(DecodedBatch::once).collect();
        output.take(self, &ahead, BatchSource::Leader);
        Ok(())
    }

    fn store_error(&self, error: ReadError, replica: &Replica) -> FetchError {
        if let ReadError::OutOfRange { bounds, .. } = &error {
            replica.moved_start(bounds.start);
            if self.next >= bounds.start {
                // The position is within the log's bounds, so a missing batch is a storage error, not an invalid
                // request.
                return FetchError::Io(StoreFailure::MissingBatch(self.next));
            }
        }
        read_failed(error, self.topic, replica)
    }

    /// Skips deleted or damaged records as a gap, unless the read is exact. Other errors stop reading the partition.
    fn skip_missing(
        &mut self,
        output: &mut impl ScanOutput,
        error: FetchError,
    ) -> Result<(), ScanInterruption> {
        match error {
            _ if self.purpose.is_exact() => return Err(ScanInterruption::Failed(error)),
            FetchError::OutOfRange { start, .. } if self.next < start => {
                output.gap(self, start, GapReason::Deleted);
            }
            FetchError::Damaged { at, resume_at, .. } if self.next < resume_at => {
                let topic = &self.topic.name;
                let index = self.partition;
                tracing::error!(%topic, %index, %at, %resume_at, "damaged records");
                output.gap(self, resume_at, GapReason::Damaged);
            }
            error => return Err(ScanInterruption::Failed(error)),
        }
        Ok(())
    }
}
