//! Replays, appends to and trims the log of one coordinator.

use std::ops::Range;
use std::sync::Arc;

use broker_api::error::{PublishError, StoreFailure};
use broker_partitions::blocking::unblock;
use broker_partitions::log_reader::{BatchVisibility, LogReader, unreadable};
use broker_partitions::node::Node;
use broker_partitions::replica::{AppendOutcome, Replica};
use broker_replication::Replication;
use model::limits::BATCH_BYTES_DEFAULT;
use model::{LeaderEpoch, Offset, PartitionId, PartitionIndex, Record, Timestamp};
use seglog::{AppendError, ReadError, Store};
use tokio::sync::oneshot;
use wire::{Batch, BatchBuilder, BatchError};

use crate::LOCAL_PARTITION;

/// The log of a coordinator. It is either a partition of a state topic, opened for one leader epoch of this node, or
/// the node's local log.
#[derive(Debug)]
pub struct StateLog {
    node: Arc<Node>,
    replication: Arc<Replication>,
    id: PartitionId,
    /// The replica, and the epoch in which this node leads it. `None` for the local log.
    leader: Option<(Arc<Replica>, LeaderEpoch)>,
}

/// Consecutive records of a log.
#[derive(Debug, Default)]
pub struct LogChunk {
    pub records: Vec<(Offset, Record)>,
    pub next: Offset,
    /// The stored size.
    pub bytes: u64,
}

/// The state that results from replaying a whole log.
#[derive(Debug)]
pub struct ReplayedState<S> {
    pub state: S,
    pub offsets: Range<Offset>,
    pub bytes: u64,
}

/// An append in flight. Dropping it does not cancel the append.
#[derive(Debug)]
pub struct PendingAppend(AppendCompletion);

#[derive(Debug)]
enum AppendCompletion {
    Local(PartitionId, oneshot::Receiver<Result<(), AppendError>>),
    Replicated(oneshot::Receiver<AppendOutcome>),
}

impl StateLog {
    pub(crate) fn replicated(
        node: Arc<Node>,
        replication: Arc<Replication>,
        replica: Arc<Replica>,
    ) -> Self {
        let id = replica.id;
        let epoch = replica.leader_epoch();
        Self {
            leader: Some((replica, epoch)),
            ..Self::local(node, replication, id)
        }
    }

    pub(crate) const fn local(
        node: Arc<Node>,
        replication: Arc<Replication>,
        id: PartitionId,
    ) -> Self {
        Self {
            node,
            replication,
            id,
            leader: None,
        }
    }

    pub const fn id(&self) -> PartitionId {
        self.id
    }

    /// Returns the index under which the [host](crate::CoordinatorHost) knows this log.
    pub const fn index(&self) -> PartitionIndex {
        match self.leader {
            Some(_) => self.id.index,
            None => LOCAL_PARTITION,
        }
    }

    /// Returns the replica that stores the log, or `None` for the local log.
    pub fn replica(&self) -> Option<&Replica> {
        self.leader.as_ref().map(|(replica, _)| &**replica)
    }

    /// Returns false once this node has stopped leading the partition in the epoch in which it opened the log.
    pub fn is_current(&self) -> bool {
        let leader = self.leader.as_ref();
        leader.is_none_or(|(replica, epoch)| replica.serves() && replica.leader_epoch() == *epoch)
    }

    /// Returns the leader epoch in which this node opened the log; `None` for the local log.
    pub fn epoch(&self) -> Option<LeaderEpoch> {
        self.leader.as_ref().map(|(_, epoch)| *epoch)
    }

    /// Returns true if no other node has become the leader. If the log has other replicas, asks the cluster to confirm
    /// this.
    pub async fn is_confirmed(&self) -> bool {
        match &self.leader {
            Some((replica, epoch)) if replica.is_replicated() => {
                self.node.is_epoch_now(self.id, *epoch).await
            }
            _ => self.is_current(),
        }
    }

    /// Applies all records of the log to `state`, without blocking the async worker threads.
    pub async fn replay<S: Send + 'static>(
        &self,
        mut state: S,
        apply: fn(&mut S, Offset, Record) -> Result<(), String>,
    ) -> Result<ReplayedState<S>, String> {
        let bounds = self.node.store.bounds(self.id);
        let bounds = bounds.map_err(|error| error.to_string())?;
        let mut next = bounds.start;
        let mut bytes = 0;
        while next < bounds.end {
            let chunk = self.read_chunk(next..bounds.end).await;
            let chunk = chunk.map_err(|error| error.to_string())?;
            next = chunk.next;
            bytes += chunk.bytes;
            let applied = unblock(move || {
                let mut records = chunk.records.into_iter();
                let applied = records.try_for_each(|(at, record)| apply(&mut state, at, record));
                applied.map(|()| state)
            });
            state = applied.await.map_err(|error| error.to_string())??;
        }
        Ok(ReplayedState {
            state,
            offsets: bounds.start..bounds.end,
            bytes,
        })
    }

    /// Reads the first records in `offsets`. Skips damaged records that cannot be repaired from another replica.
    pub async fn read_chunk(&self, offsets: Range<Offset>) -> Result<LogChunk, ReadError> {
        let id = self.id;
        let chunk = self.read(move |store| LogChunk::read(store, id, offsets.clone()));
        match chunk.await {
            Err(ReadError::Damaged { at, resume_at }) => {
                tracing::error!(%id, %at, %resume_at, "skipped damaged records in the log of a coordinator");
                Ok(LogChunk {
                    next: resume_at,
                    ..LogChunk::default()
                })
            }
            chunk => chunk,
        }
    }

    /// Runs a blocking read. If it finds damaged records, repairs them from another replica and retries.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl Fn(&dyn Store) -> Result<T, ReadError> + Clone + Send + 'static,
    ) -> Result<T, ReadError> {
        let mut repaired = None;
        loop {
            let result = self.node.on_disk(read.clone()).await.map_err(unreadable)?;
            let Err(ReadError::Damaged { at, .. }) = result else {
                return result;
            };
            if repaired.replace(at) == Some(at) || !self.replication.repair(self.id, at).await {
                return result;
            }
        }
    }

    /// Appends a batch. If `at` is given, the append is refused unless the batch would start at that offset. A local
    /// log requires `at`. `memory` is dropped after the local write.
    pub fn append(
        &self,
        batch: Batch,
        at: Option<Offset>,
        memory: impl Send + Sync + 'static,
    ) -> Result<PendingAppend, PublishError> {
        let store = &*self.node.store;
        let Some((replica, epoch)) = &self.leader else {
            let (reply, written) = oneshot::channel();
            let done = Box::new(move |result| drop((reply.send(result), memory)));
            let batch = batch.placed_at(at.unwrap_or_default(), LeaderEpoch(0));
            let accepted = store.append(self.id, batch, done);
            accepted.map_err(|error| PublishError::from_append(error, self.id))?;
            return Ok(PendingAppend(AppendCompletion::Local(self.id, written)));
        };
        let outcome = replica.append_state(store, batch, *epoch, at, memory)?;
        Ok(PendingAppend(AppendCompletion::Replicated(outcome)))
    }

    pub async fn delete_before(&self, start: Offset) -> Result<(), String> {
        let id = self.id;
        let leader = self.leader.clone();
        let delete = move |store: &dyn Store| {
            let deleted = store.delete_before(id, start);
            deleted.map(|bounds| {
                if let Some((replica, _)) = leader {
                    replica.shrunk(store, bounds.start);
                }
            })
        };
        self.node.try_on_disk(delete).await
    }
}

impl LogChunk {
    /// Reads about a megabyte from the start of `offsets`. Blocks on the disk.
    pub fn read(
        store: &dyn Store,
        log: PartitionId,
        offsets: Range<Offset>,
    ) -> Result<Self, ReadError> {
        let start = offsets.start;
        let mut chunk = Self::default();
        let mut batches =
            LogReader::new(store, log, offsets, BatchVisibility::Published).limit_reads(1);
        for batch in batches.by_ref() {
            let batch = batch?;
            chunk.bytes += batch.bytes().len() as u64;
            for item in compress::records(&batch).map_err(unreadable)? {
                let (offset, record) = item.map_err(unreadable)?;
                if offset >= start {
                    chunk.records.push((offset, record));
                }
            }
        }
        chunk.next = batches.position();
        Ok(chunk)
    }
}

impl PendingAppend {
    /// Waits for the commit, and returns the number of disks that have the batch.
    pub async fn committed(self) -> Result<u16, PublishError> {
        let gone = |_| PublishError::Stopped(StoreFailure::Gone);
        match self.0 {
            AppendCompletion::Local(id, written) => match written.await.map_err(gone)? {
                Ok(()) => Ok(1),
                Err(error) => Err(PublishError::from_append(error, id)),
            },
            AppendCompletion::Replicated(outcome) => Ok(outcome.await.map_err(gone)??.copies),
        }
    }
}

/// Packs records into batches of about the default size.
pub fn batches(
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
