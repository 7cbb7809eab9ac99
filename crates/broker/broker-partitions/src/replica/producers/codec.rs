//! The encoding of a producer table, for the snapshot in `hark.db`.
//!
//! Integers are big-endian. A version byte (1) is followed by each producer, least recently used first:
//!
//! | bytes | field |
//! |---|---|
//! | 8 | producer id |
//! | 2 | epoch |
//! | 4 | next sequence |
//! | 1 | batches that follow, at most [`PRODUCER_BATCHES_REMEMBERED`] |
//! | each 24 | base sequence 4, record count 4, base offset 8, timestamp 8 |

use model::limits::{PRODUCER_BATCHES_REMEMBERED, PRODUCERS_PER_PARTITION_MAX};
use model::{Offset, ProducerId};
use wire::codec::{DecodeError, Format};

use super::{Entry, ProducerTable, Remembered};

const VERSION: u8 = 1;

#[derive(Debug)]
struct Saved;

impl Format for Saved {
    const NAME: &str = "the table of producers";
}

type Reader<'a> = wire::codec::Reader<'a, Saved>;
type Writer = wire::codec::Writer<Saved>;

impl ProducerTable {
    /// Encodes the committed state: each producer's last few batches below `committed_end`.
    pub fn encode(&self, committed_end: Offset) -> Vec<u8> {
        let mut out = Writer::default();
        out.u8(VERSION);
        for id in self.silent.values() {
            if let Some(entry) = self.producers.get(id) {
                entry.encode(*id, committed_end, &mut out);
            }
        }
        out.finish()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut from = Reader::new(bytes).version(VERSION).ok()?;
        let mut table = Self::default();
        while !from.remaining().is_empty() {
            if table.producers.len() >= PRODUCERS_PER_PARTITION_MAX {
                return None;
            }
            table.turn += 1;
            let id = from.get().ok()?;
            let entry = Entry::decode(&mut from, table.turn).ok()?;
            table.silent.insert(table.turn, id);
            if table.producers.insert(id, entry).is_some() {
                return None;
            }
        }
        Some(table)
    }
}

impl Entry {
    /// Omits uncommitted batches, so the encoded next sequence is that of the first omitted batch.
    fn encode(&self, id: ProducerId, committed_end: Offset, out: &mut Writer) {
        let is_committed = |batch: &&Remembered| batch.base_offset < committed_end;
        let durable = self.batches.iter().take_while(is_committed).count();
        let next = self.batches.get(durable);
        let next = next.map_or(self.next, |batch| batch.base_sequence);
        let skipped = durable.saturating_sub(PRODUCER_BATCHES_REMEMBERED);
        out.put(&id).put(&self.epoch).put(&next);
        // At most five, because older batches are skipped.
        out.u8((durable - skipped) as u8);
        out.items(self.batches.iter().take(durable).skip(skipped));
    }

    fn decode(from: &mut Reader<'_>, heard: u64) -> Result<Self, DecodeError> {
        let (epoch, next) = from.get()?;
        let count = usize::from(from.u8()?);
        from.check(count <= PRODUCER_BATCHES_REMEMBERED, "count of batches")?;
        Ok(Self {
            epoch,
            next,
            batches: from.items(count)?.into(),
            heard,
        })
    }
}

wire::coded! { Saved: struct Remembered { base_sequence, record_count, base_offset, timestamp } }
