//! The record in `__progress` that lists the ranges of messages that a queue has finished beyond its *marks*, which are
//! its gossiped offsets. The key is the queue's name followed by the byte 1.
//!
//! The value is the byte 3 followed by a list of ranges, in the encoding of [`wire::codec`] with varints. Each range
//! has its log, the number of times that the queue's mark in that log was reset, its first offset and its end offset.
//! Ranges only grow, so they merge by union.

use std::ops::Range;

use bytes::Bytes;
use catalog::EdgeRights;
use groups::GroupName;
use model::{Offset, PartitionId, Record};
use sorted::Order as _;
use wire::codec::{Format, Reader, Writer};

use super::{Change, GroupOffsets, Progress};

const VERSION: u8 = 3;
/// The number of ranges kept for a queue. Beyond it, the shortest ranges are dropped, and their messages may be
/// delivered again.
const RANGES_MAX: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FinishedRange {
    log: PartitionId,
    resets: u32,
    from: Offset,
    to: Offset,
}

#[derive(Debug)]
struct RangesFormat;

impl Format for RangesFormat {
    const NAME: &str = "the finished ranges of queues";
    const VARINTS: bool = true;
}

wire::coded! { RangesFormat:
    struct FinishedRange { log, resets, from, to }
}

impl Progress {
    pub(crate) fn finished_ranges(&self, name: &GroupName) -> Vec<(PartitionId, Range<Offset>)> {
        let Some(ranges) = self.ranges.lock().get(name).cloned() else {
            return Vec::new();
        };
        let groups = self.groups.lock();
        let resets = |it: &FinishedRange| Some(groups.get(name)?.get(&it.log)?.resets);
        let valid = ranges
            .into_iter()
            .filter(|it| resets(it) == Some(it.resets));
        valid.map(|it| (it.log, it.from..it.to)).collect()
    }

    pub(crate) fn finish_ranges(
        &self,
        name: &GroupName,
        ranges: Vec<(PartitionId, Range<Offset>)>,
    ) {
        let marks = self.groups.lock().get(name).cloned().unwrap_or_default();
        let range = |(log, offsets): (PartitionId, Range<Offset>)| {
            let resets = marks.get(&log)?.resets;
            let from = offsets.start;
            let to = offsets.end;
            Some(FinishedRange {
                log,
                resets,
                from,
                to,
            })
        };
        if self.add_ranges(name, ranges.into_iter().filter_map(range).collect(), &marks) {
            self.write_soon(name, Change::Advance);
        }
    }

    pub(super) fn ranges_record(&self, name: &GroupName) -> Option<Record> {
        Some(Record {
            key: Some(format!("{name}\u{1}").into()),
            value: Some(encode(self.ranges.lock().get(name)?)),
            ..Record::default()
        })
    }

    /// Merges the ranges in a record. Returns `None` for any other record.
    pub(super) fn learn_ranges(
        &self,
        record: &Record,
        confined: Option<EdgeRights<'_>>,
    ) -> Option<()> {
        let key = str::from_utf8(record.key.as_deref()?).ok()?;
        let name = key.strip_suffix('\u{1}')?.parse().ok()?;
        let marks = self.groups.lock().get(&name).cloned().unwrap_or_default();
        let mut ranges = decode(record.value.as_deref()?)?;
        ranges.retain(|it| confined.is_none_or(|edge| edge.check_topic_id(it.log.topic).is_ok()));
        self.add_ranges(&name, ranges, &marks);
        Some(())
    }

    /// Merges ranges into those of a queue. Returns true if that changed them.
    fn add_ranges(
        &self,
        name: &GroupName,
        mut ranges: Vec<FinishedRange>,
        marks: &GroupOffsets,
    ) -> bool {
        let mut all = self.ranges.lock();
        let before = all.remove(name).unwrap_or_default();
        ranges.extend(&before);
        ranges.retain(|it| {
            marks
                .get(&it.log)
                .is_none_or(|mark| (mark.resets, mark.offset) < (it.resets, Some(it.to)))
        });
        let ranges = merged(ranges);
        let is_changed = !ranges.is_empty() && ranges != before;
        if !ranges.is_empty() {
            all.insert(name.clone(), ranges);
        }
        is_changed
    }
}

fn merged(mut ranges: Vec<FinishedRange>) -> Vec<FinishedRange> {
    ranges.order();
    ranges.dedup_by(|next, last| {
        let continues = (next.log, next.resets) == (last.log, last.resets) && next.from <= last.to;
        if continues {
            last.to = last.to.max(next.to);
        }
        continues
    });
    if ranges.len() > RANGES_MAX {
        ranges.order_by(|a, b| b.to.since(b.from).cmp(&a.to.since(a.from)));
        ranges.truncate(RANGES_MAX);
        ranges.order();
    }
    ranges.shrink_to_fit();
    ranges
}

pub(super) fn encode(ranges: &Vec<FinishedRange>) -> Bytes {
    Writer::<RangesFormat>::default()
        .u8(VERSION)
        .put(ranges)
        .finish()
        .into()
}

pub(super) fn decode(bytes: &[u8]) -> Option<Vec<FinishedRange>> {
    Reader::<RangesFormat>::new(bytes)
        .version(VERSION)
        .ok()?
        .last()
        .ok()
}

#[cfg(test)]
mod tests {
    use model::{PartitionIndex, TopicId};

    use super::*;

    fn range(resets: u32, offsets: Range<u64>) -> FinishedRange {
        FinishedRange {
            log: PartitionId {
                topic: TopicId::from_bytes([7; 16]),
                index: PartitionIndex(2),
            },
            resets,
            from: Offset::new(offsets.start).unwrap(),
            to: Offset::new(offsets.end).unwrap(),
        }
    }

    #[test]
    fn stored_bytes_keep_their_meaning() {
        let bytes = [&[3, 1][..], &[7; 16], &[2, 1, 5, 0xac, 2]].concat();
        assert_eq!(decode(&bytes), Some(vec![range(1, 5..300)]));
        assert_eq!(encode(&vec![range(1, 5..300)]), bytes);
    }

    #[test]
    fn ranges_merge_unless_a_reset_or_a_gap_lies_between_them() {
        let all = vec![
            range(0, 5..9),
            range(1, 9..12),
            range(0, 1..5),
            range(0, 10..11),
        ];
        assert_eq!(
            merged(all),
            [range(0, 1..9), range(0, 10..11), range(1, 9..12)]
        );
    }

    #[test]
    fn beyond_the_limit_the_longest_ranges_stay() {
        let short = (0..10 * RANGES_MAX as u64).map(|it| range(0, 2 * it..2 * it + 1));
        let kept = merged(short.chain([range(0, 90_000..90_500)]).collect());
        assert_eq!(
            (kept.len(), kept.last()),
            (RANGES_MAX, Some(&range(0, 90_000..90_500)))
        );
    }
}
