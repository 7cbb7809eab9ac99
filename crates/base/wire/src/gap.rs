//! The control batch that replaces a range of offsets removed by compaction. Readers skip it.
//!
//! The batch has a single record without a value. The key is two `u16` values, 0 and 101. The batch's last offset delta
//! spans the whole range. It is the only kind of batch that covers more offsets than it has records.

use core::ops::Range;

use model::{LeaderEpoch, Offset, Record, Timestamp};

use crate::{Batch, BatchBuilder, BatchHeader, Compression};

/// The version and type of the control record. The type number is higher than any that Kafka uses.
const KEY: [u8; 4] = [0, 0, 0, 101];

/// A range of offsets whose records were removed by compaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompactedRange {
    pub offsets: Range<Offset>,
    /// The leader epoch in which all removed records were written.
    pub epoch: LeaderEpoch,
}

impl CompactedRange {
    pub const OFFSETS_MAX: u64 = 1 << 31;

    /// Encodes the gap as a control batch. Returns `None` if the range is empty or too long.
    pub fn to_batch(&self) -> Option<Batch> {
        let Range { start, end } = self.offsets;
        let more = end.get().checked_sub(start.get())?.checked_sub(1)?;
        let more = i32::try_from(more).ok()?;
        let record = Record {
            key: Some(KEY.to_vec().into()),
            ..Record::default()
        };
        // Use timestamp 0, so that a search by time skips the batch.
        let mut builder = BatchBuilder::new(Timestamp::default());
        builder.push(&record).ok()?;
        let batch = builder.build()?.into_control().spanning(more);
        Some(batch.placed_at(start, self.epoch))
    }

    /// Returns the gap that takes the place of a batch.
    pub fn replacing(header: &BatchHeader) -> Batch {
        let gap = Self {
            offsets: header.base_offset..header.next_offset(),
            epoch: header.leader_epoch,
        };
        gap.to_batch()
            .unwrap_or_else(|| unreachable!("a gap can span any batch"))
    }

    /// Decodes a batch. Returns `None` if it is not a gap.
    pub fn read(batch: &Batch) -> Option<Self> {
        let header = batch.header();
        if !header.is_control || header.compression != Compression::None {
            return None;
        }
        let (_, record) = batch.records_in(batch.payload()).next()?.ok()?;
        let is_gap = record.key.as_deref() == Some(&KEY);
        is_gap.then(|| Self {
            offsets: header.base_offset..header.next_offset(),
            epoch: header.leader_epoch,
        })
    }

    /// Trims a gap that straddles `from` so that it starts there, and returns other batches unchanged. Replicas compact
    /// independently, so one replica's log may end inside another's gap.
    pub fn rest(batch: Batch, from: Offset) -> Batch {
        if batch.header().base_offset >= from {
            return batch;
        }
        let gap = Self::read(&batch).filter(|gap| from < gap.offsets.end);
        let rest = gap.and_then(|gap| {
            let offsets = from..gap.offsets.end;
            Self { offsets, ..gap }.to_batch()
        });
        rest.unwrap_or(batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offset(value: u64) -> Offset {
        Offset::new(value).unwrap()
    }

    fn gap(from: u64, to: u64) -> CompactedRange {
        CompactedRange {
            offsets: offset(from)..offset(to),
            epoch: LeaderEpoch(7),
        }
    }

    const FIRST: &str = "\
        00000000000000050000003c00000007024158e22900200000000300000000000000000000000000000000ffffffffff\
        ffffffffffffffffff000000011400000008000000650100";

    #[test]
    fn a_gap_batch_round_trips() {
        for (from, to) in [
            (0, 1),
            (5, 9),
            (1 << 40, (1 << 40) + CompactedRange::OFFSETS_MAX),
        ] {
            let batch = gap(from, to).to_batch().unwrap();
            let parsed = Batch::parse(batch.bytes().clone()).unwrap();
            assert_eq!(parsed, batch);
            assert_eq!(CompactedRange::read(&parsed), Some(gap(from, to)));
            assert_eq!(parsed.header().last_offset, offset(to - 1));
        }
        // The encoding must match that of the first release with gaps.
        let bytes = gap(5, 9).to_batch().unwrap().bytes().clone();
        let hex: alloc::string::String = bytes
            .iter()
            .map(|byte| alloc::format!("{byte:02x}"))
            .collect();
        assert_eq!(hex, FIRST);
        assert_eq!(gap(5, 5).to_batch(), None);
        assert_eq!(gap(0, CompactedRange::OFFSETS_MAX + 1).to_batch(), None);
    }

    #[test]
    fn a_gap_is_trimmed_to_the_log_end() {
        let batch = gap(5, 9).to_batch().unwrap();
        for (from, left) in [(3, 5), (5, 5), (6, 6), (8, 8), (9, 5)] {
            let rest = CompactedRange::rest(batch.clone(), offset(from));
            assert_eq!(CompactedRange::read(&rest), Some(gap(left, 9)), "{from}");
        }
    }
}
