//! Copies one partition or origin log, from where an earlier run has left it.

use std::sync::Arc;
use std::time::Duration;

use archive::contents::{Log, SavedTopic};
use archive::{BatchPage, Chunk, CopiedLog, Read, Request, Response};
use model::{Mode, OFFSETS_PER_EPOCH, Offset, PartitionId, PartitionIndex, Timestamp, TopicName};
use terminal::exit::{Failure, FailureContext as _};
use terminal::output::note;
use wire::Batch;

use super::{FILE_BYTES, Run, Stop};
use crate::calls::{call, unexpected};

/// The age at which a compacted log is copied again. Compaction keeps tombstones for at least a week, and a backup that
/// missed one would bring the deleted key back.
const COMPACTED_AGE_MAX: Duration = Duration::from_secs(3 * 24 * 3600);

/// The offsets that derive from the time begin above this one, which no partition reaches by counting.
const RESTART_OFFSET_MIN: u64 = 1 << 40;

/// A log as the cluster has described it.
pub(super) struct Plan {
    topic: TopicName,
    id: PartitionId,
    log: Log,
    at: Timestamp,
    is_compacted: bool,
    /// The ends of all origin logs of a gossip link; `None` in leader mode.
    ends: Option<Arc<[Offset]>>,
}

/// The batches that are not in a file yet.
#[derive(Default)]
struct Pending {
    batches: Vec<Batch>,
    bytes: usize,
}

pub(super) fn plans(topic: &SavedTopic, at: Timestamp) -> Vec<Plan> {
    let mut plans = Vec::new();
    for link in &topic.links {
        let ends = (link.mode == Mode::Gossip).then(|| link.logs.iter().map(|it| it.end).collect());
        plans.extend((0..).zip(&link.logs).map(|(index, log)| Plan {
            topic: topic.name.clone(),
            id: PartitionId {
                topic: link.id,
                index: PartitionIndex(index),
            },
            log: log.clone(),
            at,
            is_compacted: topic.is_compacted,
            ends: ends.clone(),
        }));
    }
    plans
}

impl Run {
    /// Returns the files of the log, and its extent in them.
    pub(super) async fn copy_log(&self, plan: Plan) -> Result<(CopiedLog, Log), Stop> {
        let _turn = self
            .logs_at_once
            .acquire()
            .await
            .while_doing("copy a log")?;
        let mut copied = match self.earlier_copy(&plan).await? {
            Some(earlier) => earlier,
            None => plan.nothing_copied(),
        };
        let (mut start, mut end) = (plan.log.start, plan.log.end);
        let (mut next, mut pending) = (copied.next.max(start), Pending::default());
        while next < end {
            let mut page = self.read(&plan, next).await?;
            let overlaps = |it: &Batch| {
                it.header().base_offset < next.min(pending.end().unwrap_or(copied.next))
            };
            if page.batches.first().is_some_and(overlaps) {
                // Compaction has joined batches that the backup has in part.
                (copied, pending, next) = (plan.nothing_copied(), Pending::default(), start);
                continue;
            }
            if page.next <= next {
                break;
            }
            if page.is_damaged {
                let (topic, index, to) = (&plan.topic, plan.id.index, page.next);
                note(&format!(
                    "hark: warning: no replica can read offsets {next} to {to} of '{topic}', partition {index}; the backup lacks them"
                ));
            }
            // The record that has replaced a compacted one may lie beyond the planned end.
            if plan.is_compacted && records_in(&page.batches) < page.next.since(next) {
                end = end.max(page.end);
            }
            if page.start > next {
                start = page.start;
            }
            page.batches.retain(|it| it.header().base_offset < end);
            pending.bytes += page
                .batches
                .iter()
                .map(|it| it.bytes().len())
                .sum::<usize>();
            pending.batches.extend(page.batches);
            next = page.next.min(end).max(pending.end().unwrap_or_default());
            if pending.bytes >= FILE_BYTES {
                self.write(&mut copied, std::mem::take(&mut pending), next)
                    .await?;
            }
        }
        self.write(&mut copied, pending, next).await?;
        copied.chunks.retain(|it| it.end > start);
        let end = copied.next.max(start);
        Ok((
            copied,
            Log {
                start,
                end,
                holders: Vec::new(),
            },
        ))
    }

    /// Returns what earlier runs have copied, unless it must be copied again. Fails if the cluster has lost some of it.
    async fn earlier_copy(&self, plan: &Plan) -> Result<Option<CopiedLog>, Stop> {
        let changed = self.changed.borrow().get(&plan.id).cloned();
        let Some(earlier) = changed.or_else(|| self.earlier.get(&plan.id).cloned()) else {
            return Ok(None);
        };
        if !self.is_continued(plan, &earlier).await? {
            return Err(Stop::Failed(Failure::refused(format!(
                "the cluster has lost records of partition {} that only the backup still has; restore them, use another \
                 directory, or drop them with --full",
                plan.id.index
            ))));
        }
        // The nodes that have the end of an origin log may be away.
        let is_whole = plan.log.end >= earlier.next;
        if is_whole && plan.is_compacted && plan.at > earlier.since.after(COMPACTED_AGE_MAX) {
            return Ok(None);
        }
        let needed = earlier.chunks.iter().filter(|it| it.end > plan.log.start);
        let files = Vec::from_iter(needed.map(|it| it.file));
        let has_files = files.is_empty()
            || self
                .directory
                .run(move |it| Ok(files.iter().all(|file| it.has(file))))
                .await?;
        Ok(has_files.then_some(earlier))
    }

    /// Returns false if the log has another history than the one that was copied.
    async fn is_continued(&self, plan: &Plan, earlier: &CopiedLog) -> Result<bool, Stop> {
        let Some((base, checksum)) = earlier.last.filter(|_| !earlier.chunks.is_empty()) else {
            return Ok(true);
        };
        let (start, is_origin_log) = (plan.log.start.get(), plan.ends.is_some());
        if plan.log.end < earlier.next {
            // The offsets of an origin log are never reused, so the backup keeps its end until the nodes return.
            return Ok(is_origin_log);
        }
        if base < plan.log.start {
            // A partition that has lost its only replica restarts at an offset that derives from the time.
            let has_restarted =
                start >= RESTART_OFFSET_MIN && start.is_multiple_of(OFFSETS_PER_EPOCH);
            return Ok(is_origin_log || !has_restarted || plan.log.start <= earlier.next);
        }
        let page = self.read(plan, base).await?;
        let there = page
            .batches
            .first()
            .filter(|it| it.header().base_offset == base);
        let is_removed =
            page.start > base || page.is_damaged || plan.is_compacted && page.next > base;
        // A batch that two origin logs have is read in only one of them, which may change.
        Ok(there.is_some_and(|it| checksum_of(it) == checksum) || is_removed || is_origin_log)
    }

    async fn read(&self, plan: &Plan, from: Offset) -> Result<BatchPage, Stop> {
        let ends = plan.ends.as_deref().unwrap_or_default().to_vec();
        let read = Read {
            log: plan.id,
            from,
            holders: plan.log.holders.clone(),
            ends,
        };
        match call(&self.client, &Request::Read(read)).await? {
            Response::Batches(page) => Ok(page),
            _ => Err(unexpected().into()),
        }
    }

    /// Adds a file with the pending batches, after which the log continues at `next`.
    async fn write(
        &self,
        copied: &mut CopiedLog,
        pending: Pending,
        next: Offset,
    ) -> Result<(), Stop> {
        copied.next = next;
        let (Some(end), Some(last)) = (pending.end(), pending.batches.last()) else {
            return Ok(());
        };
        copied.last = Some((last.header().base_offset, checksum_of(last)));
        let records = records_in(&pending.batches);
        let file = self
            .directory
            .run(move |it| it.add(&pending.batches))
            .await?;
        copied.chunks.push(Chunk { file, end, records });
        self.changed.borrow_mut().insert(copied.id, copied.clone());
        self.meter.add_bytes(file.bytes);
        Ok(())
    }
}

impl Plan {
    const fn nothing_copied(&self) -> CopiedLog {
        CopiedLog {
            id: self.id,
            since: self.at,
            next: Offset::ZERO,
            last: None,
            chunks: Vec::new(),
        }
    }
}

impl Pending {
    fn end(&self) -> Option<Offset> {
        Some(self.batches.last()?.next_offset())
    }
}

fn records_in(batches: &[Batch]) -> u64 {
    batches
        .iter()
        .map(|it| u64::from(it.header().record_count))
        .sum()
}

fn checksum_of(batch: &Batch) -> u32 {
    crc32c::crc32c(batch.bytes())
}
