//! Positions of very many partitions in few bytes: version 2 of a cursor.
//!
//! | field | |
//! |---|---|
//! | runs | varint, how many runs of partitions without a number left out between |
//! | each run | varint, how many numbers were left out before it; varint, how many partitions beyond the first |
//! | the offset of each | zigzag varint, what it has more than the one before, which is 0 at first; after a 0 a varint, how many more partitions have the same offset |
//!
//! Partitions of a topic mostly have about as many records each, so the differences are short.

use alloc::vec::Vec;

use model::limits::PARTITIONS_PER_TOPIC_MAX;
use model::{Offset, PartitionIndex};

use crate::reader::{ReadFault, Reader};
use crate::varint;

/// The fewest bytes of a run.
const RUN_BYTES_MIN: usize = 2;

pub(super) fn put(out: &mut Vec<u8>, positions: &[(PartitionIndex, Offset)]) {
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
    let (mut offset, mut repeats) = (0_u64, 0_u64);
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

/// Never more than a topic can have, however few bytes say so.
fn read_indexes(reader: &mut Reader<'_>) -> Result<Vec<PartitionIndex>, ReadFault> {
    let runs = reader.unsigned()?;
    if runs > (reader.remaining() / RUN_BYTES_MIN) as u64 {
        return Err(ReadFault::Length);
    }
    let (mut indexes, mut next) = (Vec::new(), 0_u64);
    for _ in 0..runs {
        let first = next.checked_add(reader.unsigned()?);
        let first = first.ok_or(ReadFault::Varint)?;
        let last = first.checked_add(reader.unsigned()?);
        let last = last.filter(|last| *last < PARTITIONS_PER_TOPIC_MAX.into());
        // Below the limit, so the narrowing is exact.
        let run = first..=last.ok_or(ReadFault::Varint)?;
        indexes.extend(run.map(|index| PartitionIndex(index as u32)));
        next = last.map_or(next, |last| last + 1);
    }
    Ok(indexes)
}
