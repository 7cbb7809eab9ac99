//! Version 2 of the cursor format, a compact encoding for very many partitions.
//!
//! | field | |
//! |---|---|
//! | runs | varint, the number of runs of consecutive partition indexes |
//! | each run | varint, the number of indexes skipped before the run; varint, the run's length minus 1 |
//! | each offset | zigzag varint, the delta from the previous offset (initially 0); a zero delta is followed by a varint, the number of further partitions with the same offset |
//!
//! The partitions of a topic usually have similar end offsets, so the deltas are short.

use alloc::vec::Vec;

use model::limits::PARTITIONS_PER_TOPIC_MAX;
use model::{Offset, PartitionIndex};

use crate::reader::{ReadFault, Reader};
use crate::varint;

const RUN_BYTES_MIN: usize = 2;

pub(super) fn put(out: &mut Vec<u8>, positions: &[(PartitionIndex, Offset)]) {
    // The partitions are written as runs of consecutive indexes.
    let is_next = |(a, _): &(PartitionIndex, Offset), (b, _): &(PartitionIndex, Offset)| {
        u64::from(b.0) == u64::from(a.0) + 1
    };
    varint::put(out, positions.chunk_by(is_next).count() as u64);
    let mut expected = 0;
    for run in positions.chunk_by(is_next) {
        let first = run.first().map_or(expected, |(index, _)| index.0.into());
        varint::put(out, first - expected);
        varint::put(out, run.len() as u64 - 1);
        expected = first + run.len() as u64;
    }

    // Each offset is written as the difference from the previous one. A difference of 0 is followed by a repeat count.
    let mut before = 0;
    for same in positions.chunk_by(|(_, a), (_, b)| a == b) {
        let mut more = same.len() as u64 - 1;
        let offset = same.first().map_or(before, |(_, offset)| offset.get());
        if offset != before {
            varint::put_signed(out, offset.wrapping_sub(before).cast_signed());
            before = offset;
            if more == 0 {
                continue;
            }
            more -= 1;
        }
        varint::put_signed(out, 0);
        varint::put(out, more);
    }
}

pub(super) fn read(reader: &mut Reader<'_>) -> Result<Vec<(PartitionIndex, Offset)>, ReadFault> {
    let indexes = read_indexes(reader)?;
    let mut positions = Vec::with_capacity(indexes.len());
    let mut offset = 0_u64;
    let mut repeats = 0_u64;
    for index in indexes {
        if repeats > 0 {
            repeats -= 1;
        } else {
            match reader.varlong()? {
                0 => repeats = reader.unsigned()?,
                more => offset = offset.wrapping_add_signed(more),
            }
        }
        positions.push((index, Offset::new(offset).ok_or(ReadFault::Varint)?));
    }
    match repeats {
        0 => Ok(positions),
        _ => Err(ReadFault::Length),
    }
}

/// Decodes the runs. A short input can describe huge runs, so they are checked against the partition limit before they
/// are expanded.
fn read_indexes(reader: &mut Reader<'_>) -> Result<Vec<PartitionIndex>, ReadFault> {
    let runs = reader.unsigned()?;
    if runs > (reader.remaining() / RUN_BYTES_MIN) as u64 {
        return Err(ReadFault::Length);
    }
    let mut indexes = Vec::new();
    let mut next = 0_u64;
    for _ in 0..runs {
        let first = next.checked_add(reader.unsigned()?);
        let first = first.ok_or(ReadFault::Varint)?;
        let last = first.checked_add(reader.unsigned()?);
        let last = last.filter(|last| *last < PARTITIONS_PER_TOPIC_MAX.into());
        // The indexes are below the partition limit, so the casts are exact.
        let run = first..=last.ok_or(ReadFault::Varint)?;
        indexes.extend(run.map(|index| PartitionIndex(index as u32)));
        next = last.map_or(next, |last| last + 1);
    }
    Ok(indexes)
}
