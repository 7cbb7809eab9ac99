//! What a coordinator stores: the records of its partition of the internal topic `__groups`.
//!
//! The log is rewritten when it has grown: everything that is known goes to its end, and then
//! all before that is deleted. A crash in between leaves a log that says the same things twice.

use std::sync::Arc;

use ::groups::StateRecord;
use model::limits::BATCH_BYTES_DEFAULT;
use model::{LeaderEpoch, Offset, PartitionId, Record, Timestamp};
use seglog::{ReadError, Store};
use tokio::sync::oneshot;
use wire::{Batch, BatchBuilder, BatchError};

use super::growth::Growth;
use crate::api::Acks;
use crate::replica::{AppendOutcome, Replica};

/// The name that people see in messages.
pub(crate) const GROUPS_TOPIC: &str = "__groups";

/// How much is read at once when a log is read back.
const READ_BYTES: usize = 1 << 20;

/// What was read of a log.
#[derive(Debug)]
pub(super) struct ReadBack {
    /// How many bytes the records take.
    pub(super) bytes: u64,
    /// Where some were damaged, and passed over.
    pub(super) damaged: Vec<Offset>,
}

/// Reads the records of a log back, in their order.
pub(super) fn read_back(
    store: &dyn Store,
    id: PartitionId,
    mut take: impl FnMut(StateRecord),
) -> Result<ReadBack, String> {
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
                tracing::error!(%id, %at, %resume_at, "commits of groups are damaged and passed over");
                damaged.push(at);
                next = resume_at;
            }
            Err(error) => return Err(error.to_string()),
        }
    }
    Ok(ReadBack { bytes, damaged })
}

fn read_batch(
    batch: &Batch,
    start: Offset,
    take: &mut impl FnMut(StateRecord),
) -> Result<(), String> {
    let records = compress::records(batch).map_err(|error| error.to_string())?;
    for item in records {
        let (offset, record) = item.map_err(|error| error.to_string())?;
        if offset < start {
            continue;
        }
        let key = record.key.unwrap_or_default();
        let decoded = StateRecord::decode(&key, record.value.as_deref());
        take(decoded.map_err(|error| error.to_string())?);
    }
    Ok(())
}

/// The log, for appending.
#[derive(Debug)]
pub(super) struct Log {
    /// None if nothing is kept.
    replica: Option<Arc<Replica>>,
    pub(super) growth: Growth,
}

/// A batch on its way to the disk, or what was wrong with it.
#[derive(Debug)]
pub(crate) enum Pending {
    Accepted(oneshot::Receiver<AppendOutcome>),
    Refused(String),
}

impl Pending {
    /// Waits until the batch is on disk, or will never be.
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
            growth: Growth::new(bytes),
        }
    }

    /// A log that forgets everything at once.
    pub(super) fn of_nothing() -> Self {
        Self {
            replica: None,
            growth: Growth::new(0),
        }
    }

    pub(crate) fn partition(&self) -> Option<PartitionId> {
        self.replica.as_ref().map(|replica| replica.id)
    }

    /// Whether this node leads the partition in this epoch, and may serve it.
    pub(super) fn is_led_in(&self, epoch: LeaderEpoch) -> bool {
        let replica = self.replica.as_ref();
        replica.is_none_or(|it| it.serves() && it.leader_epoch() == epoch)
    }

    /// One past the last durable record.
    pub(crate) fn end(&self) -> Offset {
        let end = self.replica.as_ref().map(|replica| replica.end());
        end.unwrap_or_default()
    }

    pub(crate) fn moved_start(&self, start: Offset) {
        if let Some(partition) = &self.replica {
            partition.moved_start(start);
        }
    }

    /// Appends records, in as many batches as they need.
    pub(crate) fn append(
        &self,
        store: &dyn Store,
        now: Timestamp,
        records: impl Iterator<Item = StateRecord>,
    ) -> Vec<Pending> {
        let Some(replica) = &self.replica else {
            return Vec::new();
        };
        let batches = match batches(now, records) {
            Ok(batches) => batches,
            Err(error) => return vec![Pending::Refused(error.to_string())],
        };
        let mut pending = Vec::with_capacity(batches.len());
        for batch in batches {
            self.growth.add(batch.bytes().len() as u64);
            // Small and few: they do not count against the budget of publishers.
            match replica.append(store, batch, Acks::All, ()) {
                Ok(outcome) => pending.push(Pending::Accepted(outcome)),
                Err(error) => {
                    pending.push(Pending::Refused(error.to_string()));
                    break;
                }
            }
        }
        pending
    }
}

pub(super) fn batches(
    now: Timestamp,
    records: impl Iterator<Item = StateRecord>,
) -> Result<Vec<Batch>, BatchError> {
    let mut built = Vec::new();
    let mut builder = BatchBuilder::new(now);
    for record in records {
        if builder.size() > BATCH_BYTES_DEFAULT {
            built.extend(std::mem::replace(&mut builder, BatchBuilder::new(now)).build());
        }
        builder.push(&Record {
            key: Some(record.key()),
            value: record.value(),
            ..Record::default()
        })?;
    }
    built.extend(builder.build());
    Ok(built)
}
