//! Splits a batch that is too large for one transfer, so that other messages pass between its fragments.
//!
//! The receiver collects the fragments in memory, and tells the sender where to continue. So a transfer resumes after a
//! broken connection. The batch's checksum rejects fragments that do not belong together.

use std::time::Duration;

use bytes::Bytes;
use model::limits::FRAGMENTED_BYTES_MAX;
use model::{Instant, Offset, PartitionId};
use sorted::SortedMap;
use wire::Batch;

/// A partial batch that has received no new fragment for this long may be evicted to make room for another.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// A byte range of one batch: the log's first batch at or after the offset `from`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchFragment {
    pub from: Offset,
    pub batch_bytes: u32,
    pub position: u32,
    pub bytes: Bytes,
}

impl BatchFragment {
    /// Returns the next fragment of a batch. The rest of the batch is divided evenly, so that the last fragment is not
    /// tiny.
    pub(crate) fn of(batch: &Batch, from: Offset, position: u32, bytes_max: usize) -> Self {
        let all = batch.bytes();
        let start = all.len().min(position as usize);
        let left = all.len() - start;
        let length = left.div_ceil(left.div_ceil(bytes_max.max(1)).max(1));
        Self {
            from,
            batch_bytes: u32::try_from(all.len()).unwrap_or(u32::MAX),
            position,
            bytes: all.slice(start..start + length),
        }
    }
}

#[derive(Debug, PartialEq)]
pub(crate) enum ReassemblyOutcome {
    Whole(Batch),
    /// The batch is still incomplete. Holds the byte position at which the next fragment must start.
    UpTo(u32),
    SendWhole,
}

/// The partial batches on a receiver, one for each log at most.
#[derive(Debug, Default)]
pub(crate) struct Reassembly(SortedMap<PartitionId, IncompleteBatch>);

#[derive(Debug)]
struct IncompleteBatch {
    from: Offset,
    batch_bytes: u32,
    bytes: Vec<u8>,
    touched: Instant,
}

impl Reassembly {
    pub(crate) fn position(&self, log: PartitionId, from: Offset) -> u32 {
        let partial = self.0.get(&log).filter(|it| it.from == from);
        partial.map_or(0, IncompleteBatch::position)
    }

    pub(crate) fn add(
        &mut self,
        now: Instant,
        log: PartitionId,
        next: &BatchFragment,
    ) -> ReassemblyOutcome {
        let is_same =
            |it: &IncompleteBatch| (it.from, it.batch_bytes) == (next.from, next.batch_bytes);
        let known = self.0.remove(&log).filter(is_same);
        let Some(mut partial) = known.or_else(|| self.begin(now, next)) else {
            return ReassemblyOutcome::SendWhole;
        };
        let left = (partial.batch_bytes - partial.position()) as usize;
        if next.position == partial.position() && next.bytes.len() <= left {
            partial.bytes.extend_from_slice(&next.bytes);
            partial.touched = now;
        }
        let position = partial.position();
        if position < partial.batch_bytes {
            self.0.insert(log, partial);
            return ReassemblyOutcome::UpTo(position);
        }
        // The fragments may not form a valid batch, because compaction may have rewritten it during the transfer.
        Batch::parse(partial.bytes.into())
            .map_or(ReassemblyOutcome::SendWhole, ReassemblyOutcome::Whole)
    }

    fn begin(&mut self, now: Instant, first: &BatchFragment) -> Option<IncompleteBatch> {
        let needed = first.batch_bytes as usize;
        if !self.has_room(needed) {
            self.0.retain(|_, it| now.since(it.touched) < IDLE_MAX);
        }
        self.has_room(needed).then(|| IncompleteBatch {
            from: first.from,
            batch_bytes: first.batch_bytes,
            bytes: Vec::with_capacity(needed),
            touched: now,
        })
    }

    fn has_room(&self, needed: usize) -> bool {
        let reserved: usize = self.0.values().map(|it| it.batch_bytes as usize).sum();
        reserved + needed <= FRAGMENTED_BYTES_MAX
    }
}

impl IncompleteBatch {
    fn position(&self) -> u32 {
        u32::try_from(self.bytes.len()).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use broker_partitions::replica::testing::{batch_of, offset, partition};

    use super::*;

    #[test]
    fn the_receiver_decides_where_a_transfer_continues() {
        let batch = batch_of(1, 10_000);
        let log = partition(1, 0);
        let mut receiver = Reassembly::default();
        let mut send = |from: u64, position: u32| {
            let fragment = BatchFragment::of(&batch, offset(from), position, 4_000);
            assert!((3_000..=4_000).contains(&fragment.bytes.len()) || position == 9_999);
            receiver.add(Instant::ZERO, log, &fragment)
        };
        assert_eq!(send(5, 9_999), ReassemblyOutcome::UpTo(0));
        let ReassemblyOutcome::UpTo(first) = send(5, 0) else {
            panic!()
        };
        assert_eq!(send(5, 0), ReassemblyOutcome::UpTo(first), "a repeat");
        assert_eq!(send(6, first), ReassemblyOutcome::UpTo(0), "another batch");
        assert_eq!(send(6, 0), ReassemblyOutcome::UpTo(first));
        let ReassemblyOutcome::UpTo(second) = send(6, first) else {
            panic!()
        };
        assert_eq!(send(6, second), ReassemblyOutcome::Whole(batch.clone()));
    }

    #[test]
    fn partial_batches_have_a_budget() {
        let mut receiver = Reassembly::default();
        let mut begin = |seconds: u64, index: u32| {
            let fragment = BatchFragment {
                from: Offset::ZERO,
                batch_bytes: u32::try_from(FRAGMENTED_BYTES_MAX / 2).unwrap(),
                position: 0,
                bytes: Bytes::from_static(b"x"),
            };
            let now = Instant::ZERO.after(Duration::from_secs(seconds));
            receiver.add(now, partition(1, index), &fragment) != ReassemblyOutcome::SendWhole
        };
        let accepted = [(0, 0), (30, 1), (59, 2), (60, 2), (60, 3)].map(|(at, log)| begin(at, log));
        assert_eq!(accepted, [true, true, false, true, false]);
    }
}
