//! Checks N1 and N2 on a second gossip topic, whose publishers write a few keys with their own timestamps.
//!
//! Keys are looked up at random moments, so that each node indexes the origin logs in a different order. Half of the
//! seeds compact the topic.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use broker::{Acks, Broker, Delivered, Publish, ReadStart, Reconfiguration};
use bytes::Bytes;
use model::{Offset, PartitionIndex, Record, Timestamp};
use parking_lot::Mutex;
use simcluster::Machine;
use sorted::SortedMap;
use tokio::task::JoinHandle;
use wire::Cursor;

use super::super::check::{G6, HARNESS, N1, N2};
use super::super::publishers::Topic;
use super::super::readers::{POLL_WAIT, poll_of};
use super::super::segmented;
use super::super::world::World;
use crate::check::{OrViolate, Violation, ensure};

const KEYS: u64 = 12;
/// Large enough that segments roll, so that compaction has work.
const VALUE_BYTES: usize = 1_500;
/// The age of the timestamps that publishers set. They are so old that no node mistakes them for a reading of another
/// node's clock. There are only `TIMESTAMPS` distinct ones, so ties are common.
const TIMESTAMP_AGE: Duration = Duration::from_secs(3600);
const TIMESTAMPS: u64 = 40;
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// The topic, and what its clients know. Clones share state.
#[derive(Debug, Clone)]
pub(super) struct KeyValueWorkload {
    topic: Topic,
    oldest_timestamp: Timestamp,
    /// The last record of each key in each origin log, as far as receipts and reads have shown.
    last_records: Arc<Mutex<LastRecords>>,
    acknowledged: Arc<AtomicU64>,
    /// For each reader that began with a snapshot, the last value that it has received for each key.
    tables: [Arc<Mutex<Table>>; 3],
}

type LastRecords = SortedMap<(Bytes, PartitionIndex), (Offset, Value)>;
type Table = SortedMap<Bytes, Value>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Value {
    /// `None` for a tombstone.
    number: Option<u64>,
    timestamp: Timestamp,
}

impl World {
    pub(super) async fn create_values(&self) -> Result<KeyValueWorkload, Violation> {
        let topic = self.create_topic(segmented(self.new_topic("v", 1))).await?;
        self.subscribe_all_nodes(&topic).await?;
        if self.chance(50) {
            let changes = Reconfiguration {
                is_compacted: Some(true),
                ..Reconfiguration::default()
            };
            let (_, broker) = self.broker_on(0).ok_or("no node 0").or_violate(HARNESS)?;
            let changed = broker.reconfigure(&topic.name, changes).await;
            changed.or_violate(HARNESS)?;
        }
        Ok(KeyValueWorkload {
            topic,
            oldest_timestamp: self.wall().before(TIMESTAMP_AGE),
            last_records: Arc::default(),
            acknowledged: Arc::default(),
            tables: Default::default(),
        })
    }

    /// Spawns a publisher for each node.
    pub(super) fn value_publishers(&self, values: &KeyValueWorkload) -> Vec<JoinHandle<()>> {
        let publish = |machine| tokio::spawn(self.clone().publish_values(values.clone(), machine));
        (0..self.machine_count()).map(publish).collect()
    }

    pub(super) fn value_readers(&self, values: &KeyValueWorkload) -> Vec<JoinHandle<()>> {
        let mut readers = vec![tokio::spawn(self.clone().look_up_values(values.clone()))];
        for table in &values.tables {
            let following = self.clone().follow_values(values.clone(), table.clone());
            readers.push(tokio::spawn(following));
        }
        readers
    }

    /// Waits until the nodes have the same records, and checks their answers. Call after stopping the publishers.
    pub(super) async fn check_values(&self, values: &KeyValueWorkload) -> Result<(), Violation> {
        let until = self.now().after(AGREEMENT_TIMEOUT);
        let mut brokers = Vec::new();
        for machine in 0..self.machine_count() {
            let serving = self.broker_on(machine).ok_or("a node does not serve");
            brokers.push(serving.or_violate(HARNESS)?.1);
        }
        loop {
            self.pass(POLL_WAIT).await?;
            let mut ends = Vec::new();
            let mut fewest = u64::MAX;
            for broker in &brokers {
                let (end, count) = values.read_all(broker).await?;
                ends.push(end);
                fewest = fewest.min(count);
            }
            if ends.iter().all(|a| ends.iter().all(|b| a.has_reached(b))) {
                let acknowledged = values.acknowledged.load(SeqCst);
                self.lock().report.compacted = acknowledged.saturating_sub(fewest);
                break;
            }
            ensure(self.now() < until, G6, || {
                format!("the nodes' logs end at {ends:?}")
            })?;
        }

        let expected = values.expected();
        for (machine, broker) in brokers.iter().enumerate() {
            for (key, value) in &expected {
                let found = broker.last_of_key(&values.topic.name, key).await;
                let found = found.or_violate(N1)?.record.map(|it| Value::of(&it.record));
                ensure(found == Some(*value), N1, || {
                    format!("node {machine} has {found:?} for {key:?}, instead of {value:?}")
                })?;
            }
        }

        for table in &values.tables {
            while *table.lock() != expected {
                ensure(self.now() < until, N2, || {
                    format!("a reader has {:?}, instead of {expected:?}", table.lock())
                })?;
                self.pass(POLL_WAIT).await?;
            }
        }
        Ok(())
    }

    async fn publish_values(self, values: KeyValueWorkload, machine: Machine) {
        loop {
            self.think(250).await;
            let Some((life, broker)) = self.broker_on(machine) else {
                continue;
            };
            let mut record = self.draw_record(&values);
            let publish = Publish::new(&values.topic.name, vec![record.clone()]);
            let answer = life.request(broker.publish(publish, Acks::Usual)).await;
            let Some(receipt) = answer.and_then(|it| it.ok()?.pop()) else {
                continue;
            };
            values.acknowledged.fetch_add(1, SeqCst);
            record.timestamp = Some(receipt.timestamp);
            values.note(&Delivered {
                partition: receipt.partition,
                offset: receipt.offset,
                record,
            });
        }
    }

    fn draw_record(&self, values: &KeyValueWorkload) -> Record {
        let mut value = self.next_batch().to_be_bytes().to_vec();
        value.resize(VALUE_BYTES, 0);
        let time = Duration::from_millis(self.below(TIMESTAMPS));
        Record {
            key: Some(self.draw_key()),
            value: self.chance(90).then(|| value.into()),
            timestamp: self.chance(85).then(|| values.oldest_timestamp.after(time)),
            ..Record::default()
        }
    }

    fn draw_key(&self) -> Bytes {
        format!("key-{}", self.below(KEYS)).into()
    }

    async fn look_up_values(self, values: KeyValueWorkload) {
        loop {
            self.think(300).await;
            let key = self.draw_key();
            let look_up = async |it: Broker| it.last_of_key(&values.topic.name, &key).await;
            if let Some(Ok(lookup)) = self.request(look_up).await
                && let Some(found) = lookup.record
            {
                values.note(&found);
            }
        }
    }

    /// Begins a snapshot at a random moment, and follows the topic through random nodes, forever.
    async fn follow_values(self, values: KeyValueWorkload, table: Arc<Mutex<Table>>) {
        let name = &values.topic.name;
        let mut cursor = loop {
            self.think(8_000).await;
            let begin = async |it: Broker| it.begin_snapshot(name).await;
            if let Some(Ok(cursor)) = self.request(begin).await {
                break cursor;
            }
        };
        loop {
            self.think(60).await;
            let records_max = 1 + self.below(20) as usize;
            let start = ReadStart::Cursor(cursor.clone());
            let poll = poll_of(name, start, records_max, POLL_WAIT);
            let Some(Ok(polled)) = self.request(async |it| it.poll(poll).await).await else {
                continue;
            };
            for Delivered { record, .. } in &polled.records {
                let key = record.key.clone().unwrap_or_default();
                table.lock().insert(key, Value::of(record));
            }
            cursor = polled.cursor;
        }
    }
}

impl KeyValueWorkload {
    fn note(&self, found: &Delivered) {
        let key = found.record.key.clone().unwrap_or_default();
        let new = (found.offset, Value::of(&found.record));
        let mut last_records = self.last_records.lock();
        let last = last_records.entry((key, found.partition)).or_insert(new);
        if last.0 < found.offset {
            *last = new;
        }
    }

    /// Reads and notes all records on one node, including those whose receipts were lost. Returns the cursor at the end
    /// of the topic, and the number of records.
    async fn read_all(&self, broker: &Broker) -> Result<(Cursor, u64), Violation> {
        let mut count = 0;
        let mut start = ReadStart::Earliest;
        loop {
            let poll = poll_of(&self.topic.name, start, 1_000, Duration::ZERO);
            let polled = broker.poll(poll).await.or_violate(N1)?;
            if polled.records.is_empty() {
                return Ok((polled.cursor, count));
            }
            count += polled.records.len() as u64;
            polled.records.iter().for_each(|it| self.note(it));
            start = ReadStart::Cursor(polled.cursor);
        }
    }

    /// Returns the expected value of each key. Among the key's last records in the origin logs, the latest timestamp
    /// wins. Ties go to the higher offset, and then to the higher log index.
    fn expected(&self) -> Table {
        let mut best = SortedMap::new();
        for ((key, log), (offset, value)) in &*self.last_records.lock() {
            let rank = (value.timestamp, *offset, *log);
            let known = best.entry(key.clone()).or_insert((rank, *value));
            if known.0 < rank {
                *known = (rank, *value);
            }
        }
        let values = best.into_iter().map(|(key, (_, value))| (key, value));
        values.collect()
    }
}

impl Value {
    fn of(record: &Record) -> Self {
        let number = record.value.as_ref().and_then(|it| it.first_chunk());
        Self {
            number: number.map(|it| u64::from_be_bytes(*it)),
            timestamp: record.timestamp.unwrap_or_default(),
        }
    }
}
