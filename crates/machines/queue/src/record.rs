//! The stored form of a queue: a log of *writes*, each a list of changes.
//!
//! A write is either a snapshot, which replaces the state, or a delta on the previous write. A long write is split into
//! several records, and takes effect with its last record. The encoding is that of [`wire::codec`] with varints, after
//! a version byte. The `wire::coded!` table in this file gives the order of the fields.

mod runs;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::num::NonZeroU64;
use core::time::Duration;

use model::{Offset, PartitionId, PartitionIndex, TopicId, TopicName};
use wire::codec::{Coded, DecodeError, Format};
use wire::transaction::Transaction;

pub(crate) use self::runs::ChangeCollector;
use self::runs::{NumberRun, OpenedRun, RunMessage};
use crate::message::{Holder, Status};
use crate::open::BLOCK;
use crate::{
    KeyHash, Message, MessageNumber, MessageState, ParkedRange, Settings, ShareGateway,
    ShareGroupConfig, ShareStart, Totals,
};

const VERSION: u8 = 1;
/// The maximum number of changes in one record. It keeps a record below 1 MiB, even with the longest names and reasons.
const CHANGES_PER_RECORD_MAX: usize = 1024;

/// One log record of a queue's stored state. It holds a whole write, or one piece of a long write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// Numbers the queue's writes, so that a missing one is detected.
    pub(crate) write: u64,
    pub(crate) is_snapshot: bool,
    pub(crate) part: u32,
    pub(crate) is_last: bool,
    pub(crate) changes: Vec<Change>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    Definition(Arc<Definition>),
    Counters {
        next: MessageNumber,
        totals: Totals,
    },
    Opened(MessageNumber, Message),
    Status(MessageNumber, Status),
    Closed(MessageNumber),
    /// The leases of a closed message below this serial are invalid. With the serial 0, the change instead names the
    /// highest message whose entry was evicted (see `superseded.rs`).
    Superseded(MessageNumber, u32),
    /// Points a cursor at a topic, and clears its positions. `Position` changes then set them.
    Topic(Source, TopicId),
    Position(Source, PartitionIndex, Offset),
    /// Replaces or removes a parked range. This change and `Chosen` exist from command version 17 on.
    Parked(MessageNumber, Option<ParkedRange>),
    /// A copy in the failed topic was redriven or discarded.
    Chosen(PartitionId, Offset),
    /// Marks a message's ack as staged in a transaction. It follows the message's status, and exists from command
    /// version 18 on.
    Staged(MessageNumber, Transaction),
    /// The share group settings. This change and all that follow exist from command version 19 on.
    Sharing(Arc<ShareGroupConfig>),
    /// The start offset that a seek has set in a partition of a successor topic, which the queue has not reached yet.
    Floor(PartitionId, Offset),
    OpenedRun(OpenedRun),
    /// The status of a run, with the gateway of its holder. The encoding of a status does not include the gateway.
    StatusRun(NumberRun, Status, Option<ShareGateway>),
    ClosedRun(NumberRun),
    /// The limit on leases per partition. It follows `Sharing`, whose encoding does not include it.
    MaxLocks(u32),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) id: u64,
    pub(crate) topic: Option<TopicName>,
    pub(crate) settings: Settings,
}

/// The topics in which a queue has a cursor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Topic,
    FailedTopic,
}

impl Record {
    pub fn encode(&self) -> Vec<u8> {
        Writer::with_capacity(32 * self.changes.len())
            .u8(VERSION)
            .put(self)
            .finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Reader::new(bytes).version(VERSION)?.last()
    }

    /// Shortens the retry delays in a record that was written `age` ago.
    #[must_use]
    pub fn aged(mut self, age: Duration) -> Self {
        for change in &mut self.changes {
            if let Change::Status(_, status) | Change::StatusRun(_, status, _) = change
                && status.state == MessageState::Waiting
            {
                status.set_period(status.period().saturating_sub(age));
            }
        }
        self
    }

    /// Returns the user of each lease or run of leases in the record. The record's encoding does not include users.
    pub fn lease_users(&self) -> impl Iterator<Item = Option<&Arc<str>>> {
        self.changes.iter().filter_map(|change| match change {
            Change::Status(_, status) | Change::StatusRun(_, status, _) => {
                (status.state == MessageState::Leased).then(|| status.user())
            }
            _ => None,
        })
    }

    /// Restores the [users](Self::lease_users) of a decoded record.
    pub fn set_lease_users(&mut self, mut users: impl Iterator<Item = Option<Arc<str>>>) {
        for change in &mut self.changes {
            if let Change::Status(_, status) | Change::StatusRun(_, status, _) = change
                && status.state == MessageState::Leased
            {
                status.set_user(users.next().flatten());
            }
        }
    }

    pub(crate) fn split(write: u64, is_snapshot: bool, changes: Vec<Change>) -> Vec<Self> {
        let mut changes = changes.into_iter();
        let mut records = Vec::new();
        while changes.len() > 0 {
            let part = changes.by_ref().take(CHANGES_PER_RECORD_MAX).collect();
            records.push(Self {
                write,
                is_snapshot,
                part: records.len() as u32,
                is_last: changes.len() == 0,
                changes: part,
            });
        }
        records
    }
}

impl ShareGroupConfig {
    pub(crate) fn changes(&self) -> impl Iterator<Item = Change> {
        let limit = self.max_locks.map(Change::MaxLocks);
        core::iter::once(Change::Sharing(Arc::new(self.clone()))).chain(limit)
    }
}

impl Settings {
    pub fn encode(&self) -> Vec<u8> {
        Writer::default().u8(VERSION).put(self).finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Reader::new(bytes).version(VERSION)?.last()
    }
}

/// Decodes a record, restores a queue from it, and encodes it again. For fuzzing.
#[doc(hidden)]
pub fn reread(bytes: &[u8]) -> Option<Vec<u8>> {
    let record = Record::decode(bytes).ok()?;
    let mut loader = crate::Loader::default();
    loader.apply(record.clone());
    drop(
        loader
            .start(model::Instant::ZERO, 0)
            .map(|queue| queue.summary()),
    );
    Some(record.encode())
}

#[derive(Debug)]
struct RecordFormat;

impl Format for RecordFormat {
    const NAME: &str = "the records of queues";
    const VARINTS: bool = true;
}

type Reader<'a> = wire::codec::Reader<'a, RecordFormat>;
type Writer = wire::codec::Writer<RecordFormat>;

wire::coded! { RecordFormat:
    struct Record { write, is_snapshot, part, is_last, changes }
    enum Change {
        1 => Definition(definition),
        2 => Counters { next, totals },
        3 => Opened(number, message),
        4 => Status(number, status),
        5 => Closed(number),
        6 => Superseded(number, serial),
        7 => Topic(source, topic),
        8 => Position(source, partition, offset),
        9 => Parked(number, range),
        10 => Chosen(partition, offset),
        11 => Staged(number, transaction),
        12 => Sharing(sharing),
        13 => Floor(partition, offset),
        14 => OpenedRun(run),
        15 => StatusRun(run, status, gateway),
        16 => ClosedRun(run),
        17 => MaxLocks(max),
    }
    struct OpenedRun { first, partition, offset, messages }
    struct RunMessage { key, bytes, timestamp }
    struct NumberRun { first, count }
    struct ShareGroupConfig {
        owner, caps_failed, start, session_timeout, heartbeat_interval, allows_renewal, failed_topic, texts;
        max_locks: None
    }
    enum ShareStart { 0 => Earliest, 1 => Latest, 2 => Ago(age) }
    struct ParkedRange {
        key, partition, from, to, count, is_count_exact, next
        => |it| it.from < it.to && it.count < BLOCK
    }
    struct Definition { id, topic, settings }
    struct Settings {
        lease, max_attempts, retry, retry_max, key_order, failed_topic, paused, max_open
        => |it| it.check(None).is_ok()
    }
    struct Totals { acked, nacked, expired, failed, lost, in_failed_topic }
    struct MessageNumber { 0 }
    struct Message { partition, offset, key, bytes, timestamp }
    struct Status { state, attempts, serial, period_ms, holder, has_expired, reason }
    enum MessageState { 0 => Ready, 1 => Blocked, 2 => Leased, 3 => Waiting, 4 => Failed }
    struct Holder { consumer, take; gateway: None, user: None }
    struct ShareGateway { node, incarnation }
    enum Source { 0 => Topic, 1 => FailedTopic }
}

/// Encoded as milliseconds.
impl Coded<RecordFormat> for Duration {
    fn write(&self, to: &mut Writer) {
        to.put(&u64::try_from(self.as_millis()).unwrap_or(u64::MAX));
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.get().map(Self::from_millis)
    }
}

/// Encoded as 8 bytes.
impl Coded<RecordFormat> for KeyHash {
    fn write(&self, to: &mut Writer) {
        to.put(&self.0.get().to_be_bytes());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let hash = NonZeroU64::new(u64::from_be_bytes(from.get()?));
        hash.map(Self).ok_or_else(|| from.invalid("key hash"))
    }
}
