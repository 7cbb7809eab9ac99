//! Batches, ids and a replica without a store, for tests.

#![expect(clippy::unwrap_used, reason = "only tests call this")]

use model::{PartitionIndex, ProducerEpoch, ProducerId, Record, Sequence, Timestamp, TopicId};
use tokio::runtime::Handle;
use wire::BatchBuilder;
use wire::batch::Producer;

use super::ids::{MessageIdPool, MessageIdTable};
use super::partial::PartialBatchCache;
use super::tail::TailCache;
use super::*;

#[derive(Debug)]
struct StoppedClock;

impl model::Clock for StoppedClock {
    fn now(&self) -> Instant {
        Instant::ZERO
    }

    fn wall(&self) -> Timestamp {
        Timestamp::default()
    }
}

pub const fn offset(value: u64) -> Offset {
    Offset::new(value).unwrap()
}

pub const fn partition(topic: u8, index: u32) -> PartitionId {
    PartitionId {
        topic: TopicId::from_bytes([topic; 16]),
        index: PartitionIndex(index),
    }
}

pub fn builder_of(records: usize, value_bytes: usize) -> BatchBuilder {
    let mut builder = BatchBuilder::new(Timestamp::default());
    let record = Record {
        value: Some(vec![0; value_bytes].into()),
        ..Record::default()
    };
    (0..records).for_each(|_| builder.push(&record).unwrap());
    builder
}

pub fn batch_of(records: usize, value_bytes: usize) -> Batch {
    builder_of(records, value_bytes).build().unwrap()
}

/// Returns the header of a batch of an idempotent producer, in its first epoch.
pub fn produced(id: u64, sequence: u32, records: usize) -> wire::BatchHeader {
    let producer = Producer {
        id: ProducerId(id),
        epoch: ProducerEpoch(0),
        base_sequence: Sequence::ZERO.wrapping_add(sequence),
    };
    batch_of(records, 0).produced_by(producer).header()
}

/// Returns a replica on node 0 whose log ends at `end`.
pub fn replica(id: PartitionId, mode: Mode, end: Offset) -> Replica {
    let held = RecoveredState {
        bounds: Bounds {
            start: Offset::ZERO,
            end,
        },
        bytes: 0,
        producers: None,
        ids: MessageIdTable::new(MessageIdPool::new(Arc::new(StoppedClock), 0), ""),
        id_window_start: None,
        skipped: Default::default(),
        marks: Default::default(),
    };

    let context = ReplicaContext {
        me: NodeId(0),
        mode,
        waiters: Arc::new(Waiters::new(Handle::current(), Arc::default())),
        counts: Arc::default(),
        topic_counts: Arc::default(),
        headroom: None,
        bytes_max: Arc::new(u64::MAX.into()),
        producer_memory: memory::FairPool::new(1 << 20).holder(""),
        written: Arc::default(),
        unsettled: Arc::default(),
        spent_epochs: Arc::default(),
        grown: None,
        closed: Arc::default(),
        follows_others: false,
        rollback: None,
    };

    let cache = ReplicaCaches {
        tail: TailCache::new(Arc::default()),
        partial: PartialBatchCache::new(Arc::default()),
    };
    Replica::new(id, held, cache, context)
}
