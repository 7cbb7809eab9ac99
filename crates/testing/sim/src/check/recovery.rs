//! Checks a recovered store against the history of appends and acks.

use model::{Offset, PartitionId};
use seglog::{Bounds, Disk, ReadError};
use simdisk::SimDisk;
use wire::Batch;

use super::{OrViolate, S2, S3, S7, Violation, ensure};
use crate::engine::{self, Log};
use crate::history::{Entry, History, Outcome, PartitionExistence, PartitionHistory};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct StoreContents {
    pub(crate) partitions: Vec<PartitionContents>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PartitionContents {
    pub(crate) id: PartitionId,
    pub(crate) bounds: Bounds,
    pub(crate) batches: Vec<Batch>,
}

impl StoreContents {
    /// Reads every partition. Any read error is a violation, because no corruption was injected.
    pub(crate) fn read(log: &Log) -> Result<Self, Violation> {
        let ids = log.partitions();
        let partitions = ids.into_iter().map(|id| PartitionContents::read(log, id));
        Ok(Self {
            partitions: partitions.collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn bounds(&self) -> Vec<(PartitionId, Bounds)> {
        self.partitions
            .iter()
            .map(|found| (found.id, found.bounds))
            .collect()
    }

    fn get(&self, id: PartitionId) -> Option<&PartitionContents> {
        self.partitions.iter().find(|found| found.id == id)
    }
}

impl PartitionContents {
    pub(crate) fn read(log: &Log, id: PartitionId) -> Result<Self, Violation> {
        let bounds = log
            .bounds(id)
            .map_err(|error| unreadable(id, Offset::ZERO, &error))?;
        let mut batches: Vec<Batch> = Vec::new();
        let mut at = bounds.start;
        while at < bounds.end {
            let more = log
                .read(id, at, 2_000)
                .map_err(|error| unreadable(id, at, &error))?;
            let next = more.last().map_or(at, Batch::next_offset);
            ensure(next > at, S2, || {
                format!("{id}: reading at {at} of {bounds:?} gives {more:?}")
            })?;
            batches.extend(more);
            at = next;
        }
        Ok(Self {
            id,
            bounds,
            batches,
        })
    }
}

fn unreadable(id: PartitionId, at: Offset, error: &ReadError) -> Violation {
    Violation::new(S3, format!("{id} at {at} cannot be read: {error}"))
}

/// Checks S2. Created partitions exist and dropped partitions do not. Each partition holds a byte-exact prefix of its
/// appends, including all acked ones. Across partitions, no append survives if an earlier append was lost.
pub(crate) fn s2_recovery_is_a_prefix_with_every_ack(
    found: &StoreContents,
    history: &History,
) -> Result<(), Violation> {
    for partition in &history.partitions {
        let id = partition.id;
        let found = found.get(partition.id);
        let (is_possible, otherwise) = match found {
            Some(_) => (
                partition.presence != PartitionExistence::Gone,
                "was dropped, and exists again",
            ),
            None => (
                partition.presence != PartitionExistence::Present,
                "is missing after recovery",
            ),
        };
        ensure(is_possible, S2, || format!("partition {id} {otherwise}"))?;
        if let Some(found) = found {
            holds_a_prefix(found, partition)?;
        }
    }
    let known = |id| history.partitions.iter().any(|it| it.id == id);
    let invented = found.partitions.iter().find(|found| !known(found.id));
    ensure(invented.is_none(), S2, || {
        format!("partition {invented:?} was never created")
    })?;
    groups_come_in_order(found, history)
}

fn holds_a_prefix(
    found: &PartitionContents,
    partition: &PartitionHistory,
) -> Result<(), Violation> {
    let id = found.id;
    let bounds = found.bounds;
    let acked_end = partition.acked_end();
    ensure(bounds.end >= acked_end, S2, || {
        format!("{id} ends at {}, acked was up to {acked_end}", bounds.end)
    })?;
    let start = partition.start;
    let start_max = partition.start_max;
    ensure((start..=start_max).contains(&bounds.start), S2, || {
        format!(
            "{id} starts at {}, not within {start}..={start_max}",
            bounds.start
        )
    })?;
    let ends_with = |entry: &Entry| entry.end == bounds.end;
    let whole = bounds.end == Offset::ZERO || partition.entries.iter().any(ends_with);
    ensure(whole, S2, || {
        format!("{id} ends at {}, where no append ended", bounds.end)
    })?;
    holds_exactly(&found.batches, partition, bounds.start, bounds.end)
}

/// Checks S2: `batches`, read from `from` to `end`, equal the appended batches byte for byte.
pub(crate) fn holds_exactly(
    batches: &[Batch],
    partition: &PartitionHistory,
    from: Offset,
    end: Offset,
) -> Result<(), Violation> {
    let wanted = partition
        .entries
        .iter()
        .filter(|entry| entry.end > from && entry.base < end);
    let wanted: Vec<&Entry> = wanted.collect();
    let same = |(entry, batch): (&&Entry, &Batch)| entry.batch == *batch;
    let equal = wanted.len() == batches.len() && wanted.iter().zip(batches).all(same);
    ensure(equal, S2, || {
        let expected: Vec<_> = wanted.iter().map(|entry| (entry.id, entry.base)).collect();
        let given: Vec<_> = batches
            .iter()
            .map(|batch| batch.header().base_offset)
            .collect();
        format!(
            "{} from {from} to {end}: expected {expected:?}, read {given:?}",
            partition.id
        )
    })
}

/// Checks that the surviving unacked appends are a prefix in append order, since group commits are serial.
///
/// Skips a partition whose unacked appends are large enough to bypass the journal. They may have been written straight
/// to their segment, and are then ordered only within their partition.
fn groups_come_in_order(found: &StoreContents, history: &History) -> Result<(), Violation> {
    let mut open: Vec<(u64, bool)> = Vec::new();
    for partition in &history.partitions {
        let Some(found) = found.get(partition.id) else {
            continue;
        };
        let unacked = partition
            .entries
            .iter()
            .filter(|entry| !matches!(entry.outcome, Outcome::Acked | Outcome::Leaving));
        let bytes: usize = unacked.clone().map(|entry| entry.batch.bytes().len()).sum();
        if bytes < engine::IN_PLACE_FROM_BYTES {
            open.extend(unacked.map(|entry| (entry.id, entry.end <= found.bounds.end)));
        }
    }
    open.sort_unstable();
    let hole = open.windows(2).find(|pair| !pair[0].1 && pair[1].1);
    ensure(hole.is_none(), S2, || {
        format!("an append survived without the one before: {hole:?}")
    })
}

/// Checks S3: after a plain power cut the store opens and no read reports corruption.
pub(crate) fn s3_torn_tail_is_truncated(disk: &SimDisk) -> Result<(Log, StoreContents), Violation> {
    let log = engine::open(disk)
        .map_err(|error| Violation::new(S3, format!("the store does not open: {error}")))?;
    let found = StoreContents::read(&log)?;
    Ok((log, found))
}

/// Checks S7: with all index files deleted, the store opens and lookups by offset and time give the same results.
pub(crate) fn s7_indexes_are_derivable(
    disk: &SimDisk,
    expected: &StoreContents,
    by_time: &[Option<Offset>],
) -> Result<(), Violation> {
    let bare = engine::copy(disk);
    for (path, _) in bare.files() {
        if engine::is_index(&path) {
            bare.remove(&path).or_violate(S7)?;
        }
    }
    let log = engine::open(&bare)
        .map_err(|error| Violation::new(S7, format!("without indexes: {error}")))?;
    let found = StoreContents::read(&log).map_err(|v| Violation::new(S7, v.detail))?;
    ensure(found == *expected, S7, || {
        "reads differ without indexes".to_owned()
    })?;
    let times = find_times(&log, &found)?;
    ensure(times == by_time, S7, || {
        format!("look-ups by time: {by_time:?}, then {times:?}")
    })
}

/// Looks up the timestamp of every third batch, checks the offsets found and returns them.
pub(crate) fn find_times(
    log: &Log,
    found: &StoreContents,
) -> Result<Vec<Option<Offset>>, Violation> {
    let mut answers = Vec::new();
    for partition in &found.partitions {
        for batch in partition.batches.iter().step_by(3) {
            let time = batch.header().max_timestamp;
            let answer = log
                .find_time(partition.id, time)
                .map_err(|error| Violation::new(S7, format!("{time}: {error}")))?;
            let first = partition
                .batches
                .iter()
                .find(|b| b.header().max_timestamp >= time);
            let first = first.map(|b| b.header().base_offset.max(partition.bounds.start));
            let right = answer.map(|offset| offset.max(partition.bounds.start)) == first;
            ensure(right, S7, || {
                format!("{} at time {time}: {answer:?}", partition.id)
            })?;
            answers.push(answer);
        }
    }
    Ok(answers)
}
