//! Merges the records of several partitions by timestamp, preserving the order within each partition.
//!
//! A partition that has been read to its end may still receive an earlier record, so the newest records are held back
//! briefly. Records that arrive even later, as after a network partition, are delivered out of order.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::Duration;

use broker_api::Delivered;
use model::{Offset, PartitionIndex, Timestamp};
use sorted::SortedMap;

use super::decode::DecodedRecords;

/// The replication delay up to which records are still delivered in order.
pub(super) const HOLD: Duration = Duration::from_millis(250);
/// A timestamp further in the future than this is treated as wrong, and does not delay delivery.
const AHEAD_MAX: Duration = Duration::from_secs(1);

/// A reader's position in one partition after a scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) partition: PartitionIndex,
    pub(super) next: Offset,
    /// True if the partition already has records at `next`.
    pub(super) has_more: bool,
}

/// The maximum number of records and bytes to read.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadLimit {
    pub(super) records: usize,
    pub(super) bytes: usize,
}

/// Records that were read and not yet delivered, by partition.
type Queues = SortedMap<PartitionIndex, VecDeque<Delivered>>;

/// Returns the partition to read more from, and how much to read. A partition needs a refill if its unread records
/// prevent the merge from delivering half of `max`.
///
/// Partitions are read in equal shares. If the partitions were written at different times, a merge could deliver only
/// the earliest partition's share, and would discard the other records that were read. So the share of the partition
/// with the earliest records is doubled repeatedly, until twice `max` has been read. This keeps the cost per record
/// independent of the number of partitions.
pub(super) fn next_refill(
    found: &DecodedRecords,
    unfinished: &[PartitionIndex],
    max: ReadLimit,
) -> Option<(PartitionIndex, ReadLimit)> {
    if unfinished.is_empty() {
        return None;
    }

    // The last timestamp and the number of records of each partition.
    let mut tails = SortedMap::<_, (Option<Timestamp>, usize)>::new();
    for run in found.records.chunk_by(|a, b| a.partition == b.partition) {
        let last = run.last()?;
        let tail = tails.entry(last.partition).or_default();
        *tail = (last.record.timestamp, tail.1 + run.len());
    }

    let tail_of = |partition: &PartitionIndex| {
        let (time, count) = tails.get(partition).copied().unwrap_or_default();
        (time, *partition, count)
    };
    let (time, partition, count) = unfinished.iter().map(tail_of).min()?;

    let due = (found.records.iter())
        .filter(|it| (it.record.timestamp, it.partition) <= (time, partition));
    let due_bytes: usize = due.clone().map(|it| it.record.size()).sum();
    let room = ReadLimit {
        records: (2 * max.records)
            .saturating_sub(found.records.len())
            .min(count.max(1)),
        bytes: max.bytes.saturating_mul(2).saturating_sub(found.bytes),
    };
    let is_poor = due.count() < max.records / 2 && due_bytes < max.bytes / 2;
    (is_poor && room.records > 0 && room.bytes > 0).then_some((partition, room))
}

/// Merges the records in `found` by timestamp, and keeps at most `max`. Rewinds `positions`, which is sorted by
/// partition, so that the other records are read again. Returns the time until the next held-back record is due.
pub(super) fn sort(
    found: &mut DecodedRecords,
    positions: &mut [Position],
    max: ReadLimit,
    now: Timestamp,
    hold: Duration,
) -> Option<Duration> {
    let mut queues = Queues::new();
    for record in found.records.drain(..) {
        let queue = queues.entry(record.partition).or_default();
        queue.push_back(record);
    }
    let held = release(&mut queues, positions, now, hold, &mut found.records, max);
    for position in &mut *positions {
        let next = queues.get(&position.partition).and_then(VecDeque::front);
        position.next = next.map_or(position.next, |next| next.offset);
    }
    found.gaps.retain(|gap| {
        let position = at(positions, gap.partition);
        position.is_some_and(|position| position.next >= gap.to)
    });
    found.bytes = found.records.iter().map(|found| found.record.size()).sum();
    held
}

fn release(
    queues: &mut Queues,
    positions: &[Position],
    now: Timestamp,
    hold: Duration,
    released: &mut Vec<Delivered>,
    max: ReadLimit,
) -> Option<Duration> {
    let time = |record: &Delivered| {
        let time = record.record.timestamp.unwrap_or(now);
        let is_mistaken = time > now.after(AHEAD_MAX);
        if is_mistaken { now.before(HOLD) } else { time }
    };
    let heads = queues.iter().filter_map(|(partition, queue)| {
        let first = queue.front()?;
        Some(Reverse((time(first), *partition)))
    });
    let mut heads: BinaryHeap<_> = heads.collect();

    let is_unread = |position: &&Position| !queues.contains_key(&position.partition);
    let mut has_ended = positions.iter().any(|position| is_unread(&position));
    // Stop when a partition has unread records, because they may be earlier. One record is always released, so that the
    // read advances even if the next records of all partitions do not fit in one scan.
    let mut is_next_unknown = positions.iter().filter(is_unread).any(|it| it.has_more);
    let mut bytes = 0;

    while (!is_next_unknown && bytes < max.bytes || released.is_empty())
        && released.len() < max.records
        && let Some(Reverse((due, partition))) = heads.pop()
    {
        let until = due.after(hold);
        let must_hold = has_ended && !hold.is_zero() && until > now;
        if must_hold {
            let millis = until.as_millis().saturating_sub(now.as_millis());
            return u64::try_from(millis).ok().map(Duration::from_millis);
        }

        let Some(queue) = queues.get_mut(&partition) else {
            continue;
        };
        bytes += queue.front().map_or(0, |it| it.record.size());
        released.extend(queue.pop_front());

        match queue.front() {
            Some(next) => heads.push(Reverse((time(next), partition))),
            None => {
                has_ended = true;
                is_next_unknown |= at(positions, partition).is_some_and(|it| it.has_more);
            }
        }
    }

    None
}

fn at(positions: &[Position], partition: PartitionIndex) -> Option<&Position> {
    let found = positions.binary_search_by_key(&partition, |position| position.partition);
    positions.get(found.ok()?)
}

#[cfg(test)]
mod tests {
    use model::Record;
    use proptest::prelude::*;

    use super::*;

    const NOW: i64 = 1_000_000;

    fn time(millis: i64) -> Timestamp {
        Timestamp::from_millis(millis).unwrap()
    }

    fn record(partition: u32, offset: u64, at: i64) -> Delivered {
        Delivered {
            partition: PartitionIndex(partition),
            offset: Offset::new(offset).unwrap(),
            record: Record {
                timestamp: Some(time(at)),
                ..Record::default()
            },
        }
    }

    fn amount(records: usize) -> ReadLimit {
        let bytes = usize::MAX;
        ReadLimit { records, bytes }
    }

    /// Reads the logs to their ends, `share` records of each at a time, and returns the delivered partitions and
    /// offsets.
    fn read_all(logs: &[Vec<i64>], share: usize, records_max: usize) -> Vec<(u32, u64)> {
        let mut next = vec![0; logs.len()];
        let mut delivered = Vec::new();
        loop {
            let mut found = DecodedRecords::default();
            let mut positions = Vec::new();
            for ((partition, log), from) in (0..).zip(logs).zip(&next) {
                let read = log.iter().enumerate().skip(*from).take(share);
                let records = read.map(|(at, time)| record(partition, at as u64, *time));
                found.records.extend(records);
                let to = (from + share).min(log.len());
                positions.push(Position {
                    partition: PartitionIndex(partition),
                    next: Offset::new(to as u64).unwrap(),
                    has_more: to < log.len(),
                });
            }
            let held = sort(
                &mut found,
                &mut positions,
                amount(records_max),
                time(NOW),
                HOLD,
            );
            assert!(found.records.len() <= records_max);
            let of = |record: &Delivered| (record.partition.0, record.offset.get());
            delivered.extend(found.records.iter().map(of));
            if found.records.is_empty() {
                assert_eq!(
                    held.is_some(),
                    delivered.len() < logs.iter().map(Vec::len).sum()
                );
                return delivered;
            }
            for (next, position) in next.iter_mut().zip(&positions) {
                *next = position.next.get() as usize;
            }
        }
    }

    proptest! {
        #[test]
        fn sorted_logs_are_merged_by_timestamp(
            mut logs in prop::collection::vec(prop::collection::vec(0..NOW - 250, 0..12), 1..5),
            share in 1..5_usize,
            records_max in 1..9_usize,
        ) {
            logs.iter_mut().for_each(|log| log.sort_unstable());
            let mut expected = Vec::new();
            for (partition, log) in (0_u32..).zip(&logs) {
                expected.extend((0_u64..).zip(log).map(|(at, time)| (*time, partition, at)));
            }
            expected.sort_unstable();
            let expected: Vec<_> = expected.into_iter().map(|(_, log, at)| (log, at)).collect();
            prop_assert_eq!(read_all(&logs, share, records_max), expected);
        }

        #[test]
        fn each_log_keeps_its_order_regardless_of_timestamps(
            logs in prop::collection::vec(prop::collection::vec(0..2 * NOW, 0..12), 1..5),
            share in 1..5_usize,
        ) {
            let delivered = read_all(&logs, share, 100);
            for log in 0..logs.len() as u32 {
                let offsets = delivered.iter().filter(|(of, _)| *of == log).map(|(_, at)| *at);
                prop_assert!(offsets.eq(0..delivered.iter().filter(|(of, _)| *of == log).count() as u64));
            }
        }
    }

    #[test]
    fn recent_records_are_held_while_earlier_ones_may_arrive() {
        let logs = [vec![NOW - 300, NOW - 100], vec![NOW - 400]];
        assert_eq!(read_all(&logs, 9, 9), [(1, 0), (0, 0)]);
        // Records do not wait for a log that already has later ones.
        let logs = [vec![NOW - 100, NOW - 90], vec![NOW - 95]];
        let mut found = DecodedRecords {
            records: vec![record(0, 0, NOW - 100), record(1, 0, NOW - 95)],
            ..DecodedRecords::default()
        };
        let mut positions = [0, 1].map(|log| Position {
            partition: PartitionIndex(log),
            next: Offset::new(1).unwrap(),
            has_more: logs[log as usize].len() > 1,
        });
        let held = sort(&mut found, &mut positions, amount(9), time(NOW), HOLD);
        assert_eq!(found.records, [record(0, 0, NOW - 100)]);
        assert_eq!(held, None);
        assert_eq!(positions.map(|it| it.next.get()), [1, 0]);
    }

    #[test]
    fn the_cost_of_a_record_does_not_grow_with_the_number_of_logs() {
        const LOGS: u32 = 50;
        const LENGTH: u64 = 1_000;
        const SHARE: usize = 8;
        let max = amount(SHARE * LOGS as usize);
        // The time between the starts of two logs: interleaved, overlapping, and one after the other.
        for stagger in [0, 100, LENGTH] {
            let read = |found: &mut DecodedRecords, at: &mut Position, count: usize| {
                let log = at.partition.0;
                let from = at.next.get();
                let to = LENGTH.min(from + count as u64);
                let time = |offset| (u64::from(log) * stagger + offset) as i64;
                (found.records).extend((from..to).map(|it| record(log, it, time(it))));
                at.next = Offset::new(to).unwrap();
                at.has_more = to < LENGTH;
            };
            let mut positions = Vec::from_iter((0..LOGS).map(|log| Position {
                partition: PartitionIndex(log),
                next: Offset::ZERO,
                has_more: true,
            }));
            let mut cost = 0;
            let mut delivered = Vec::new();
            while delivered.len() < LOGS as usize * LENGTH as usize {
                let mut found = DecodedRecords::default();
                for position in &mut positions {
                    read(&mut found, position, SHARE);
                }
                loop {
                    let unfinished = positions.iter().filter(|it| it.has_more);
                    let unfinished = Vec::from_iter(unfinished.map(|it| it.partition));
                    let Some((log, more)) = next_refill(&found, &unfinished, max) else {
                        break;
                    };
                    read(&mut found, &mut positions[log.0 as usize], more.records);
                }
                cost += found.records.len();
                sort(&mut found, &mut positions, max, time(NOW), Duration::ZERO);
                delivered.extend(found.records.iter().map(|it| it.record.timestamp));
            }
            assert!(delivered.is_sorted());
            assert!(
                cost <= 4 * delivered.len(),
                "{cost} records with a stagger of {stagger}"
            );
        }
    }

    #[test]
    fn a_timestamp_far_in_the_future_delays_nothing() {
        let logs = [vec![100 * NOW, NOW - 900], vec![NOW - 1000, NOW - 800]];
        assert_eq!(read_all(&logs, 9, 9), [(1, 0), (1, 1), (0, 0), (0, 1)]);
    }
}
