//! Reads and writes a log of scheduled messages: a partition of `__scheduled` that this node leads, or the local log.

use std::sync::Arc;

use broker_api::error::PublishError;
use broker_api::{Acks, ScheduledMessage};
use broker_coordinator::StateLog;
use broker_partitions::log_reader::{batch_at, unreadable};
use broker_partitions::node::Node;
use broker_partitions::replica::deposed;
use broker_publish::PublishService;
use bytes::Bytes;
use model::{Offset, PartitionId, PartitionIndex, Record, TopicId};
use seglog::{Health, ReadError, Store};
use wire::Batch;

use super::Scheduler;
use super::entry::{Entry, StoredMessageRef, stored_size};
use crate::rpc::SchedulePosition;

/// The id of the local log, which is the same in every data directory. It belongs to no topic.
pub const LOCAL_LOG: PartitionId = PartitionId {
    topic: TopicId::from_bytes(*b"hark-__scheduleL"),
    index: PartitionIndex(0),
};

#[derive(Debug)]
pub(super) struct Log {
    pub(super) node: Arc<Node>,
    publish: Arc<PublishService>,
    pub(super) stored: StateLog,
}

/// A waiting message, as read from the log.
#[derive(Debug, Clone)]
pub(super) struct StoredMessage {
    pub(super) sequence: u64,
    pub(super) message: ScheduledMessage,
    size: u64,
}

impl Log {
    pub(super) fn new(scheduler: &Scheduler, stored: StateLog) -> Self {
        Self {
            node: scheduler.node.clone(),
            publish: scheduler.publish.clone(),
            stored,
        }
    }

    pub(super) fn is_local(&self) -> bool {
        self.stored.replica().is_none()
    }

    /// Fails early if a write is already known to be unable to commit, so that the index does not get ahead of the log.
    ///
    /// This checks the store's health, not the node's, so the log may use the disk headroom that is kept for internal
    /// state. [`Scheduler`] refuses new messages as soon as only that headroom is left.
    pub(super) fn check_writable(&self) -> Result<(), PublishError> {
        if self.node.is_closed() || !self.stored.is_current() {
            return Err(deposed());
        }
        match (self.node.store.health(), self.stored.replica()) {
            (Health::Full, _) => Err(PublishError::Full),
            (Health::Failed(why), _) => Err(PublishError::store_failed(why)),
            (Health::Ok, None) => Ok(self.node.registration.check_not_replaced()?),
            (Health::Ok, Some(replica)) => self.publish.check_replicas(replica, Acks::All),
        }
    }

    /// Reads the messages at `offsets` in order, until they total `max_bytes`. Keeps only what `keep` returns.
    pub(super) async fn read_messages<T: Send + 'static>(
        &self,
        offsets: Vec<Offset>,
        max_bytes: u64,
        keep: fn(StoredMessage) -> T,
    ) -> Result<Vec<(Offset, T)>, ReadError> {
        let id = self.stored.id();
        let offsets = Arc::new(offsets);
        let read = move |store: &dyn Store| {
            let mut found = Vec::new();
            let mut bytes = 0;
            let mut batch = Vec::new();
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
        self.stored.read(read).await
    }
}

impl StoredMessage {
    pub(super) const fn position(&self) -> SchedulePosition {
        SchedulePosition::of(&self.message, self.sequence)
    }

    pub(super) fn reference(&self) -> StoredMessageRef {
        StoredMessageRef {
            position: self.position(),
            id: self.message.id.clone(),
            size: self.size,
        }
    }
}

/// Decodes a record of the log. Returns its entry and stored size.
pub(super) fn decode(record: Record) -> Result<(Entry, u64), String> {
    let value = record.value.unwrap_or_default();
    let entry = Entry::decode(&value).map_err(|error| error.to_string())?;
    Ok((entry, stored_size(&value)))
}

/// Reads one message. `batch` caches the values of the last batch read, because adjacent messages are often due
/// together.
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
        && let Some(read) = batch_at(store, id, offset)?
    {
        *batch = values(&read)?;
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
