//! A coordinator's log: its partition of the internal topic `__groups`.
//!
//! A log that has grown too large is rewritten: the whole live state is appended, and all earlier records are
//! deleted. A crash between the two steps leaves only harmless duplicates.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker_api::Acks;
use broker_partitions::replica::{AppendOutcome, Replica};
use groups::{CoordinatorLoader, StateRecord};
use model::limits::BATCH_BYTES_DEFAULT;
use model::{Instant, LeaderEpoch, Offset, PartitionId, Record, Timestamp};
use seglog::{ReadError, Store};
use tokio::sync::{Notify, oneshot};
use wire::{Batch, BatchBuilder, BatchError};

use super::growth::LogGrowth;
use super::queues::{QueueLoaders, is_queue_record};

pub(crate) const GROUPS_TOPIC: &str = "__groups";

const READ_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct ReplaySummary {
    pub(super) bytes: u64,
    /// The start offsets of damaged ranges, which were skipped.
    pub(super) damaged: Vec<Offset>,
}

/// The groups and the queues of a log that is being replayed.
#[derive(Debug, Default)]
pub(super) struct Loaders {
    pub(super) groups: CoordinatorLoader,
    pub(super) queues: QueueLoaders,
}

impl Loaders {
    pub(super) fn apply(&mut self, record: &Record) -> Result<(), String> {
        match is_queue_record(record) {
            true => self.queues.apply(record),
            false => decode(record).map(|it| self.groups.apply(it)),
        }
    }
}

pub(super) fn replay_log(
    store: &dyn Store,
    id: PartitionId,
    mut take: impl FnMut(Record) -> Result<(), String>,
) -> Result<ReplaySummary, String> {
    let mut damaged = Vec::new();
    let bounds = store.bounds(id).map_err(|error| error.to_string())?;
    let (mut next, mut bytes) = (bounds.start, 0);
    while next < bounds.end {
        match store.read(id, next, READ_BYTES) {
            Ok(batches) => {
                for batch in &batches {
                    bytes += batch.bytes().len() as u64;
                    read_batch(batch, bounds.start, &mut take)?;
                }
                let last = batches.last().map(|batch| batch.header().last_offset);
                next = last.map_or(bounds.end, |last| last.saturating_add(1));
            }
            Err(ReadError::Damaged { at, resume_at }) if resume_at > next => {
                tracing::error!(%id, %at, %resume_at, "skipped damaged records in the groups log");
                damaged.push(at);
                next = resume_at;
            }
            Err(error) => return Err(error.to_string()),
        }
    }
    Ok(ReplaySummary { bytes, damaged })
}

fn read_batch(
    batch: &Batch,
    start: Offset,
    take: &mut impl FnMut(Record) -> Result<(), String>,
) -> Result<(), String> {
    let records = compress::records(batch).map_err(|error| error.to_string())?;
    for item in records {
        let (offset, record) = item.map_err(|error| error.to_string())?;
        if offset < start {
            continue;
        }
        take(record)?;
    }
    Ok(())
}

#[derive(Debug)]
pub(super) struct Log {
    /// `None` for the fallback coordinator, which persists nothing.
    replica: Option<Arc<Replica>>,
    pub(super) growth: LogGrowth,
    /// Wakes the coordinator's task when the writes of queues have made a rewrite due.
    pub(super) rewrite_due: Notify,
    is_failing: AtomicBool,
}

/// An append that is in flight, or was rejected.
#[derive(Debug)]
pub(crate) enum PendingBatch {
    Accepted(oneshot::Receiver<AppendOutcome>),
    Refused(String),
}

impl PendingBatch {
    pub(crate) async fn committed(self) -> Result<(), String> {
        match self {
            Self::Accepted(outcome) => match outcome.await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => Err("the store is gone".to_owned()),
            },
            Self::Refused(why) => Err(why),
        }
    }
}

impl Log {
    pub(crate) fn new(replica: Arc<Replica>, bytes: u64) -> Self {
        Self {
            replica: Some(replica),
            growth: LogGrowth::new(bytes),
            rewrite_due: Notify::new(),
            is_failing: AtomicBool::new(false),
        }
    }

    pub(super) fn discarding() -> Self {
        Self {
            replica: None,
            growth: LogGrowth::new(0),
            rewrite_due: Notify::new(),
            is_failing: AtomicBool::new(false),
        }
    }

    /// Waits for a write, and returns whether it was committed. Logs only the first of consecutive failures.
    pub(super) async fn is_committed(&self, batches: Vec<PendingBatch>) -> bool {
        let outcome = committed(batches).await;
        let was_failing = self.is_failing.swap(outcome.is_err(), Ordering::Relaxed);
        if let (Err(why), false) = (&outcome, was_failing) {
            tracing::warn!(why, "could not persist the state of a group or queue");
        }
        outcome.is_ok()
    }

    pub(crate) fn partition(&self) -> Option<PartitionId> {
        self.replica.as_ref().map(|replica| replica.id)
    }

    pub(super) fn is_led_in(&self, epoch: LeaderEpoch) -> bool {
        let replica = self.replica.as_ref();
        replica.is_none_or(|it| it.serves() && it.leader_epoch() == epoch)
    }

    /// Returns the offset after the last committed record.
    pub(crate) fn end(&self) -> Offset {
        let end = self.replica.as_ref().map(|replica| replica.end());
        end.unwrap_or_default()
    }

    pub(super) fn request_rewrite_if_due(&self, now: Instant) {
        if self.growth.wants_rewrite(now) {
            self.rewrite_due.notify_one();
        }
    }

    pub(crate) fn moved_start(&self, start: Offset) {
        if let Some(partition) = &self.replica {
            partition.moved_start(start);
        }
    }

    pub(crate) fn append(
        &self,
        store: &dyn Store,
        now: Timestamp,
        records: impl Iterator<Item = Record>,
    ) -> Vec<PendingBatch> {
        let Some(replica) = &self.replica else {
            return Vec::new();
        };
        let batches = match batches(now, records) {
            Ok(batches) => batches,
            Err(error) => return vec![PendingBatch::Refused(error.to_string())],
        };
        let mut pending = Vec::with_capacity(batches.len());
        for batch in batches {
            self.growth.add(batch.bytes().len() as u64);
            // These batches are small and few, so they bypass the memory budget for publishes.
            match replica.append(store, batch, Acks::All, ()) {
                Ok(outcome) => pending.push(PendingBatch::Accepted(outcome)),
                Err(error) => {
                    pending.push(PendingBatch::Refused(error.to_string()));
                    break;
                }
            }
        }
        pending
    }
}

pub(super) fn batches(
    now: Timestamp,
    records: impl Iterator<Item = Record>,
) -> Result<Vec<Batch>, BatchError> {
    let mut built = Vec::new();
    let mut builder = BatchBuilder::new(now);
    for record in records {
        if builder.size() > BATCH_BYTES_DEFAULT {
            built.extend(std::mem::replace(&mut builder, BatchBuilder::new(now)).build());
        }
        builder.push(&record)?;
    }
    built.extend(builder.build());
    Ok(built)
}

pub(super) async fn committed(batches: Vec<PendingBatch>) -> Result<(), String> {
    let mut result = Ok(());
    for batch in batches {
        let committed = batch.committed().await;
        result = result.and(committed);
    }
    result
}

pub(super) fn encode(record: &StateRecord) -> Record {
    Record {
        key: Some(record.key()),
        value: record.value(),
        ..Record::default()
    }
}

pub(super) fn decode(record: &Record) -> Result<StateRecord, String> {
    let key = record.key.as_deref().unwrap_or_default();
    StateRecord::decode(key, record.value.as_deref()).map_err(|error| error.to_string())
}
