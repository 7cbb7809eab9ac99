//! The encoding of a producer table, for the snapshot in `hark.db`.
//!
//! Integers are big-endian. A version byte (1) is followed by each producer, in any order:
//!
//! | bytes | field |
//! |---|---|
//! | 8 | producer id |
//! | 2 | epoch |
//! | 4 | next sequence |
//! | 1 | batches that follow, at most [`PRODUCER_BATCHES_REMEMBERED`] |
//! | each 24 | base sequence 4, record count 4, base offset 8, timestamp 8 |

use model::Offset;
use model::limits::{PRODUCER_BATCHES_REMEMBERED, PRODUCERS_PER_PARTITION_MAX};
use sorted::Order as _;
use wire::codec::{DecodeError, Format};

use super::{Entry, ProducerTable, RememberedBatch};

const VERSION: u8 = 1;

#[derive(Debug)]
struct SnapshotFormat;

impl Format for SnapshotFormat {
    const NAME: &str = "the table of producers";
}

type Reader<'a> = wire::codec::Reader<'a, SnapshotFormat>;
type Writer = wire::codec::Writer<SnapshotFormat>;

impl ProducerTable {
    /// Encodes the committed state: each producer's last few batches below `committed_end`.
    pub fn encode(&self, committed_end: Offset) -> Vec<u8> {
        let mut out = Writer::default();
        out.u8(VERSION);
        let start = self.start_of_latest(PRODUCERS_PER_PARTITION_MAX);
        for entry in self.entries.iter().filter(|it| it.last_offset() >= start) {
            entry.encode(committed_end, &mut out);
        }
        out.finish()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut from = Reader::new(bytes).version(VERSION).ok()?;
        let mut entries = Vec::new();
        while !from.remaining().is_empty() {
            if entries.len() >= PRODUCERS_PER_PARTITION_MAX {
                return None;
            }
            entries.push(Entry::decode(&mut from).ok()?);
        }
        entries.order_by_key(|it| it.id);
        entries.shrink_to_fit();
        entries.is_sorted_by(|a, b| a.id < b.id).then(|| Self {
            heap_bytes: entries.iter().map(Entry::heap_bytes).sum(),
            entries,
            ..Self::default()
        })
    }
}

impl Entry {
    /// Omits uncommitted batches, so the encoded next sequence is that of the first omitted batch.
    fn encode(&self, committed_end: Offset, out: &mut Writer) {
        let is_committed = |batch: &&RememberedBatch| batch.base_offset < committed_end;
        let durable = self.batches.iter().take_while(is_committed).count();
        let next = self.batches.get(durable);
        let next = next.map_or(self.next, |batch| batch.base_sequence);
        let skipped = durable.saturating_sub(PRODUCER_BATCHES_REMEMBERED);
        out.put(&self.id).put(&self.epoch).put(&next);
        // At most five, because older batches are skipped.
        out.u8((durable - skipped) as u8);
        out.items(self.batches.iter().take(durable).skip(skipped));
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let id = from.get()?;
        let (epoch, next) = from.get()?;
        let count = usize::from(from.u8()?);
        from.check(count <= PRODUCER_BATCHES_REMEMBERED, "count of batches")?;
        Ok(Self {
            id,
            epoch,
            next,
            first: None,
            batches: from.items(count)?.as_slice().into(),
        })
    }
}

wire::coded! { SnapshotFormat: struct RememberedBatch { base_sequence, record_count, base_offset, timestamp } }
