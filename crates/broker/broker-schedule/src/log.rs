//! Reads and writes a log of scheduled messages: a partition of `__scheduled` that this node leads, or the local log.

use std::ops::Range;
use std::sync::Arc;

use broker_api::error::{Outage, PublishError, StoreFailure};
use broker_api::{Acks, ScheduledMessage};
use broker_partitions::node::Node;
use broker_partitions::replica::{Replica, deposed};
use broker_publish::PublishService;
use broker_remote::message::scheduled::Position;
use broker_replication::Replication;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use model::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use seglog::{Health, ReadError, Store};
use tokio::sync::oneshot;
use wire::Batch;

use super::Scheduler;
use super::entry::{Entry, MessageRef, stored_size};

/// The id of the local log, which is the same in every data directory. It belongs to no topic.
pub const LOCAL_LOG: PartitionId = PartitionId {
    topic: TopicId::from_bytes(*b"hark-__scheduleL"),
    index: PartitionIndex(0),
};

const CHUNK_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Log {
    pub(super) node: Arc<Node>,
    replication: Arc<Replication>,
    publish: Arc<PublishService>,
    id: PartitionId,
    /// The replica, and the epoch in which this node leads it. `None` for the local log.
    leader: Option<(Arc<Replica>, LeaderEpoch)>,
}

/// Completes when a batch is committed, with the number of disks that have it.
pub(super) type Commit = BoxFuture<'static, Result<u16, PublishError>>;

/// Consecutive entries, each with its offset and stored size.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    pub(super) entries: Vec<(Offset, Entry, u64)>,
    pub(super) next: Offset,
    pub(super) bytes: u64,
}

/// A waiting message, as read from the log.
#[derive(Debug, Clone)]
pub(super) struct StoredMessage {
    pub(super) sequence: u64,
    pub(super) message: ScheduledMessage,
    size: u64,
}

impl Log {
    pub(super) fn new(scheduler: &Scheduler, replica: Option<Arc<Replica>>) -> Self {
        Self {
            node: scheduler.node.clone(),
            replication: scheduler.replication.clone(),
            publish: scheduler.publish.clone(),
            id: replica.as_ref().map_or(LOCAL_LOG, |replica| replica.id),
            leader: replica.map(|replica| (Arc::clone(&replica), replica.leader_epoch())),
        }
    }

    pub(super) const fn is_local(&self) -> bool {
        self.leader.is_none()
    }

    /// Returns false once this node has stopped leading the partition in the epoch in which it opened the log.
    pub(super) fn is_current(&self) -> bool {
        let leader = self.leader.as_ref();
        leader.is_none_or(|(replica, epoch)| replica.serves() && replica.leader_epoch() == *epoch)
    }

    pub(super) fn bounds(&self) -> Result<Range<Offset>, ReadError> {
        let bounds = self.node.store.bounds(self.id)?;
        Ok(bounds.start..bounds.end)
    }

    /// Returns the number of disks that have the committed part of the log.
    pub(super) fn committed_copies(&self) -> u16 {
        let leader = self.leader.as_ref();
        leader.map_or(1, |(replica, _)| replica.committed_copies())
    }

    /// Fails if a write is known to be unable to commit, so that the index stays in step with the log.
    pub(super) fn check_writable(&self) -> Result<(), PublishError> {
        if self.node.is_closed() || !self.is_current() {
            return Err(deposed());
        }
        match (self.node.store.health(), &self.leader) {
            (Health::Full, _) => Err(PublishError::Full),
            (Health::Failed(why), _) => Err(PublishError::store_failed(why)),
            (Health::Ok, None) => Ok(self.node.registration.check_not_replaced()?),
            (Health::Ok, Some((replica, _))) => self.publish.check_replicas(replica, Acks::All),
        }
    }

    /// Appends a batch, whose commit fails unless it starts at `at`. `memory` is dropped after the local write.
    pub(super) fn append(
        &self,
        batch: Batch,
        at: Offset,
        memory: impl Send + Sync + 'static,
    ) -> Result<Commit, PublishError> {
        let gone = |_| PublishError::Stopped(StoreFailure::Gone);
        let Some((replica, epoch)) = &self.leader else {
            let (reply, written) = oneshot::channel();
            let done = Box::new(move |result| drop((reply.send(result), memory)));
            let failed = |error| PublishError::from_append(error, LOCAL_LOG);
            let batch = batch.placed_at(at, LeaderEpoch(0));
            (self.node.store.append(self.id, batch, done)).map_err(failed)?;
            return Ok(Box::pin(async move {
                written.await.map_err(gone)?.map(|()| 1).map_err(failed)
            }));
        };
        let expected = (at, *epoch);
        let outcome = replica.append(&*self.node.store, batch, Acks::All, memory)?;
        Ok(Box::pin(async move {
            let receipt = outcome.await.map_err(gone)??;
            match (receipt.offset, receipt.leader_epoch) == expected {
                true => Ok(receipt.copies),
                false => Err(PublishError::OutcomeUnknown(Outage::LeaderChanged)),
            }
        }))
    }

    /// Reads the first entries of `offsets`, which must not be empty. Skips damage that no other replica can repair.
    pub(super) async fn read_chunk(&self, offsets: Range<Offset>) -> Result<Chunk, ReadError> {
        let (id, Range { start, end }) = (self.id, offsets);
        let chunk = self.read_repaired(move |store| read_chunk(store, id, start..end));
        match chunk.await {
            Err(ReadError::Damaged { at, resume_at }) if resume_at > start => {
                tracing::error!(%id, %at, %resume_at, "skipped damaged records in a log of scheduled messages");
                Ok(Chunk {
                    next: resume_at,
                    ..Chunk::default()
                })
            }
            chunk => chunk,
        }
    }

    /// Reads the messages at `offsets` in order, until they total `max_bytes`. Keeps only what `keep` returns.
    pub(super) async fn read_messages<T: Send + 'static>(
        &self,
        offsets: Vec<Offset>,
        max_bytes: u64,
        keep: fn(StoredMessage) -> T,
    ) -> Result<Vec<(Offset, T)>, ReadError> {
        let (id, offsets) = (self.id, Arc::new(offsets));
        let read = move |store: &dyn Store| {
            let (mut found, mut bytes, mut batch) = (Vec::new(), 0, Vec::new());
            for offset in offsets.iter() {
                if bytes >= max_bytes {
                    break;
                }
                let message = read_message(store, id, *offset, &mut batch)?;
                bytes += message.size;
                found.push((*offset, keep(message)));
            }
            Ok(found)
        };
        self.read_repaired(read).await
    }

    pub(super) async fn delete_before(&self, start: Offset) -> Result<(), String> {
        let (id, leader) = (self.id, self.leader.clone());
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

    async fn read_repaired<T: Send + 'static>(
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
}

impl StoredMessage {
    pub(super) const fn position(&self) -> Position {
        Position {
            deliver_at: self.message.deliver_at,
            sequence: self.sequence,
        }
    }

    pub(super) fn reference(&self) -> MessageRef {
        MessageRef {
            position: self.position(),
            id: self.message.id.clone(),
            size: self.size,
        }
    }
}

fn read_chunk(
    store: &dyn Store,
    id: PartitionId,
    offsets: Range<Offset>,
) -> Result<Chunk, ReadError> {
    let mut chunk = Chunk {
        next: offsets.end,
        ..Chunk::default()
    };
    let batches = store.read(id, offsets.start, CHUNK_BYTES)?;
    let is_wanted = |batch: &&Batch| batch.header().base_offset < offsets.end;
    for batch in batches.iter().take_while(is_wanted) {
        chunk.next = batch.header().last_offset.saturating_add(1);
        chunk.bytes += batch.bytes().len() as u64;
        for (offset, value) in values(batch)? {
            let entry = Entry::decode(&value).map_err(unreadable)?;
            chunk.entries.push((offset, entry, stored_size(&value)));
        }
    }
    Ok(chunk)
}

/// Reads one message. `batch` caches the values of the last batch, because neighbours are often due together.
fn read_message(
    store: &dyn Store,
    id: PartitionId,
    offset: Offset,
    batch: &mut Vec<(Offset, Bytes)>,
) -> Result<StoredMessage, ReadError> {
    let find = |batch: &[(Offset, Bytes)]| {
        let place = batch.binary_search_by_key(&offset, |(at, _)| *at).ok()?;
        batch.get(place).map(|(_, value)| value.clone())
    };
    if find(batch).is_none()
        && let Some(read) = store.read(id, offset, 1)?.first()
    {
        *batch = values(read)?;
    }
    let value = find(batch).unwrap_or_default();
    match Entry::decode(&value).map_err(unreadable)? {
        Entry::Add {
            sequence, message, ..
        } => Ok(StoredMessage {
            sequence,
            message,
            size: stored_size(&value),
        }),
        _ => Err(unreadable(format!("offset {offset} holds no message"))),
    }
}

fn values(batch: &Batch) -> Result<Vec<(Offset, Bytes)>, ReadError> {
    let records = compress::records(batch).map_err(unreadable)?;
    let values = records.map(|it| it.map(|(at, record)| (at, record.value.unwrap_or_default())));
    values.collect::<Result<_, _>>().map_err(unreadable)
}

fn unreadable(error: impl ToString) -> ReadError {
    ReadError::Io(error.to_string())
}
