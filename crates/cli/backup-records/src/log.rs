//! Copies one log (a partition, or an origin log of a gossip topic) into a backup. It continues where an earlier run of
//! `hark backup` stopped.
//!
//! The *cut* is the state of all logs at one moment at which no transaction was committing. A run leaves out the
//! transactions that were open at the cut or began later, so that the backup has each one completely or not at all.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use archive::contents::{SavedLog, SavedTopic};
use archive::{BatchPage, ChunkFile, CopiedLog, LogCut, ReadLogRequest, Request, Response};
use futures_util::future::LocalBoxFuture;
use hark_client::CallError;
use model::{
    ErrorCode, Mode, OFFSETS_PER_EPOCH, Offset, PartitionId, PartitionIndex, Timestamp, TopicName,
};
use sorted::{SortedMap, SortedSet};
use terminal::exit::{Exit, Failure, FailureContext as _};
use tokio::sync::Semaphore;
use wire::{Batch, BatchHeader};

use crate::FILE_BYTES;
use crate::calls::{BackupClient, unexpected};
use crate::directory::Directory;
use crate::meter::ProgressMeter;

/// The age at which the backup of a compacted log is discarded, and the log is copied from its start.
///
/// Compaction removes a tombstone after a week at the earliest. If the backup kept a key's old value and missed its
/// tombstone, a restore would bring the deleted key back.
const COMPACTED_AGE_MAX: Duration = Duration::from_secs(3 * 24 * 3600);

/// A partition that has lost its only replica restarts at an offset that is derived from the time. Such offsets begin
/// above this value, which no partition reaches by appending.
const RESTART_OFFSET_MIN: u64 = 1 << 40;

/// The state that all log copies of one backup run share.
#[derive(Debug)]
pub struct LogCopier {
    pub client: BackupClient,
    pub directory: Directory,
    pub meter: ProgressMeter,
    /// The logs of the last finished run.
    pub earlier: SortedMap<PartitionId, CopiedLog>,
    /// The logs that have new files since the last finished run, from this run or from interrupted ones.
    pub changed: RefCell<SortedMap<PartitionId, CopiedLog>>,
    pub logs_at_once: Semaphore,
    /// True if the run had to copy records from after its cut, because compaction had removed the older values of their
    /// keys. The backup may then hold only a part of a transaction.
    pub is_past_cut: Cell<bool>,
    /// The ways in which the backup is incomplete or inconsistent.
    pub problems: RefCell<SortedSet<String>>,
}

/// The reason why a part of the cluster was not copied completely.
#[derive(Debug)]
pub enum CopyError {
    Deleted,
    /// The part cannot be read now. The backup run continues without it.
    Unavailable(Failure),
    /// The error ends the whole backup run.
    Failed(Failure),
}

/// The cut of each log, which decides which transactions a backup run includes.
#[derive(Debug)]
pub struct TransactionCutoff(pub SortedMap<PartitionId, LogCut>);

/// A log to copy, with the offset range that the cluster has reported for it.
#[derive(Debug)]
pub struct LogPlan {
    topic: TopicName,
    id: PartitionId,
    log: SavedLog,
    at: Timestamp,
    is_compacted: bool,
    /// In gossip mode, the end offsets of all origin logs of the same topic id, including this one. `None` in leader
    /// mode.
    ends: Option<Arc<[Offset]>>,
    cut: Option<LogCut>,
}

/// The progress of copying one log.
struct LogCopy {
    log: CopiedLog,
    pending: PendingBatches,
    /// The offset up to which the log has been written to backup files.
    written: Offset,
    /// True once a batch was left out because its transaction had not committed at the cut. The next run continues at
    /// that batch, and replaces the files that this run writes after it.
    is_provisional: bool,
}

/// The batches that are not in a file yet.
#[derive(Default)]
struct PendingBatches {
    batches: Vec<Batch>,
    bytes: usize,
}

pub fn plans(topic: &SavedTopic, at: Timestamp, cut: Option<&TransactionCutoff>) -> Vec<LogPlan> {
    let mut plans = Vec::new();
    for link in &topic.links {
        let ends = (link.mode == Mode::Gossip).then(|| link.logs.iter().map(|it| it.end).collect());
        let id = |index| PartitionId {
            topic: link.id,
            index: PartitionIndex(index),
        };
        plans.extend((0..).map(id).zip(&link.logs).map(|(id, log)| {
            LogPlan {
                topic: topic.name.clone(),
                id,
                log: log.clone(),
                at,
                is_compacted: topic.is_compacted,
                ends: ends.clone(),
                cut: cut
                    .filter(|_| ends.is_none() && log.holders.is_empty())
                    .map(|it| it.of(id)),
            }
        }));
    }
    plans
}

impl LogCopier {
    /// Notes a way in which the backup is incomplete or inconsistent.
    pub fn report(&self, problem: impl Into<String>) {
        self.problems.borrow_mut().insert(problem.into());
    }

    /// Copies a log. Returns its backup files, and the range of offsets that they hold.
    pub fn copy_log<'a>(
        &'a self,
        plan: &'a LogPlan,
    ) -> LocalBoxFuture<'a, Result<(CopiedLog, SavedLog), CopyError>> {
        Box::pin(self.copy(plan))
    }

    async fn copy(&self, plan: &LogPlan) -> Result<(CopiedLog, SavedLog), CopyError> {
        let _turn = self
            .logs_at_once
            .acquire()
            .await
            .while_doing("copy a log")?;

        let earlier = self.earlier_copy(plan).await?;
        let mut copying = LogCopy::after(earlier.unwrap_or_else(|| plan.nothing_copied()));
        let mut start = plan.log.start;
        let mut end = plan.log.end;
        let mut next = copying.written.max(start);
        let mut superseding = Offset::ZERO;

        while next < end {
            let (mut page, superseding_end) = self.read(plan, next).await?;
            let overlaps = |it: &Batch| {
                it.header().base_offset < next.min(copying.pending.end().unwrap_or(copying.written))
            };
            if page.batches.first().is_some_and(overlaps) {
                // Compaction has merged batches that are only partly in the backup, so copy the log again from its
                // start.
                copying = LogCopy::after(plan.nothing_copied());
                next = start;
                continue;
            }
            if page.next <= next {
                break;
            }

            if page.is_damaged {
                let topic = &plan.topic;
                let index = plan.id.index;
                let to = page.next;
                self.report(format!(
                    "no replica can read offsets {next} to {to} of '{topic}', partition {index}; the backup lacks them"
                ));
            }

            // If compaction has removed records from this page, the newer records of their keys may lie beyond the
            // planned end, and beyond the cut. Copy those too, or the backup would have no value for these keys.
            if plan.is_compacted && records_in(&page.batches) < page.next.since(next) {
                superseding = superseding.max(superseding_end.unwrap_or_default());
                end = end.max(superseding_end.unwrap_or(page.end));
            }
            if page.start > next {
                start = page.start;
            }

            page.batches.retain(|it| it.header().base_offset < end);
            let is_excluded = |it: &BatchHeader| {
                it.base_offset >= superseding
                    && plan.cut.as_ref().is_some_and(|cut| cut.excludes(it))
            };
            let read_until = page.batches.last().map(Batch::next_offset);
            self.add(&mut copying, page.batches, is_excluded).await?;
            next = page.next.min(end).max(read_until.unwrap_or_default());

            if copying.pending.bytes >= FILE_BYTES {
                self.write(&mut copying, next).await?;
            }
        }

        self.write(&mut copying, next).await?;
        if plan
            .cut
            .as_ref()
            .is_some_and(|it| superseding > it.stable_end())
        {
            self.is_past_cut.set(true);
        }

        copying.log.chunks.retain(|it| it.end > start);
        let saved = SavedLog {
            start,
            end: next.max(start),
            holders: Vec::new(),
        };
        Ok((copying.log, saved))
    }

    async fn add(
        &self,
        copying: &mut LogCopy,
        batches: Vec<Batch>,
        is_excluded: impl Fn(&BatchHeader) -> bool,
    ) -> Result<(), CopyError> {
        for batch in batches {
            let header = batch.header();
            if !is_excluded(&header) {
                copying.pending.bytes += header.size;
                copying.pending.batches.push(batch);
            } else if !copying.is_provisional {
                self.write(copying, header.base_offset).await?;
                copying.is_provisional = true;
            }
        }
        Ok(())
    }

    /// Returns the part of the log that earlier runs have copied, or `None` if the log must be copied from its start.
    /// Fails if the cluster has lost some of the copied records.
    async fn earlier_copy(&self, plan: &LogPlan) -> Result<Option<CopiedLog>, CopyError> {
        let changed = self.changed.borrow().get(&plan.id).cloned();
        let Some(mut earlier) = changed.or_else(|| self.earlier.get(&plan.id).cloned()) else {
            return Ok(None);
        };
        earlier.chunks.retain(|it| it.end <= earlier.next);
        if !self.is_continued(plan, &earlier).await? {
            return Err(CopyError::Unavailable(Failure::refused(
                "the cluster has lost records that only the backup still has; restore them, use another directory, or \
                 drop them with --full",
            )));
        }
        // An origin log can be shorter than its earlier copy while the nodes that have its last records are unreachable.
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

    /// Returns false if the log has diverged from the earlier copy, so that the copy cannot be continued.
    async fn is_continued(&self, plan: &LogPlan, earlier: &CopiedLog) -> Result<bool, CopyError> {
        let Some((base, checksum)) = earlier.last.filter(|_| !earlier.chunks.is_empty()) else {
            return Ok(true);
        };

        let start = plan.log.start.get();
        let is_origin_log = plan.ends.is_some();
        if plan.log.end < earlier.next {
            // The offsets of an origin log are never reused, so a shorter origin log has not diverged. The backup keeps
            // its additional records until the nodes that have them return.
            return Ok(is_origin_log);
        }

        if base < plan.log.start {
            // A partition that has lost its only replica restarts at an offset that derives from the time.
            let has_restarted =
                start >= RESTART_OFFSET_MIN && start.is_multiple_of(OFFSETS_PER_EPOCH);
            return Ok(is_origin_log || !has_restarted || plan.log.start <= earlier.next);
        }

        let (page, _) = self.read(plan, base).await?;
        let there = page
            .batches
            .first()
            .filter(|it| it.header().base_offset == base);
        let is_removed =
            page.start > base || page.is_damaged || plan.is_compacted && page.next > base;
        // A mismatch does not prove that an origin log has diverged. A retried batch can be in two origin logs. The
        // cluster returns it for only one of them, and that choice may change between runs.
        Ok(there.is_some_and(|it| checksum_of(it) == checksum) || is_removed || is_origin_log)
    }

    /// Reads the page of batches that starts at `from`. Also returns the `superseding_end` of
    /// [`Response::BatchesPastOpen`]: each record that compaction has removed has a newer one before that offset.
    async fn read(
        &self,
        plan: &LogPlan,
        from: Offset,
    ) -> Result<(BatchPage, Option<Offset>), CopyError> {
        let ends = plan.ends.as_deref().unwrap_or_default().to_vec();
        let read = ReadLogRequest {
            log: plan.id,
            from,
            holders: plan.log.holders.clone(),
            ends,
        };
        let request = match plan.cut {
            Some(_) => Request::ReadPastOpen(read),
            None => Request::Read(read),
        };
        match self.client.call(&request).await? {
            Response::Batches(page) => Ok((page, None)),
            Response::BatchesPastOpen {
                page,
                superseding_end,
            } => Ok((page, superseding_end)),
            _ => Err(unexpected().into()),
        }
    }

    /// Writes the pending batches to a new file, if there are any, and records that the log is copied up to `next`.
    async fn write(&self, copying: &mut LogCopy, next: Offset) -> Result<(), CopyError> {
        let copied = &mut copying.log;
        let pending = std::mem::take(&mut copying.pending);
        copying.written = next;
        if !copying.is_provisional {
            let last = pending
                .batches
                .last()
                .map(|it| (it.header().base_offset, checksum_of(it)));
            copied.next = next;
            copied.last = last.or(copied.last);
        }
        let Some(end) = pending.end() else {
            return Ok(());
        };
        let records = records_in(&pending.batches);
        let file = self
            .directory
            .run(move |it| it.add(&pending.batches))
            .await?;
        copied.chunks.push(ChunkFile { file, end, records });
        self.changed.borrow_mut().insert(copied.id, copied.clone());
        self.meter.add_bytes(file.bytes);
        Ok(())
    }
}

impl TransactionCutoff {
    /// Returns the cut of one log. A log that was created after the cut gets an empty one, which includes none of its
    /// transactions.
    fn of(&self, log: PartitionId) -> LogCut {
        let start = Offset::ZERO;
        let end = Offset::ZERO;
        let open = Vec::new();
        self.0.get(&log).cloned().unwrap_or(LogCut {
            log,
            start,
            end,
            open,
        })
    }
}

impl From<Failure> for CopyError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<CallError> for CopyError {
    fn from(error: CallError) -> Self {
        if error.code() == Some(ErrorCode::UnknownTopic) {
            return Self::Deleted;
        }
        match Failure::from(error) {
            failure if failure.exit == Exit::Denied => Self::Failed(failure),
            failure => Self::Unavailable(failure),
        }
    }
}

impl LogPlan {
    pub const fn id(&self) -> PartitionId {
        self.id
    }

    pub const fn end(&self) -> Offset {
        self.log.end
    }

    pub const fn nothing_copied(&self) -> CopiedLog {
        CopiedLog {
            id: self.id,
            since: self.at,
            next: Offset::ZERO,
            last: None,
            chunks: Vec::new(),
        }
    }
}

impl LogCopy {
    fn after(log: CopiedLog) -> Self {
        Self {
            written: log.next,
            log,
            pending: PendingBatches::default(),
            is_provisional: false,
        }
    }
}

impl PendingBatches {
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
