//! The marker that ends a transaction in a log. Readers skip it.
//!
//! The marker is a control batch without a producer, and has a single record. The key is two `u16` values, 0 and 102,
//! and the value is:
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0 | version | 1; later versions append fields |
//! | 1..9 | producer id | u64 |
//! | 9 | outcome | 0 abort, 1 commit |
//! | 10..18 | first offset | u64, the transaction's first batch; the marker's own offset if it has none |
//!
//! A marker ends all earlier batches of its producer. An abort marker aborts only the batches from its first offset on,
//! and any before that count as committed. So compaction may remove a commit marker if a later marker of the same
//! producer exists. Hark ignores Kafka's own markers, because clients may publish them.

use alloc::vec::Vec;

use bytes::{Buf, BufMut};
use model::{Offset, ProducerId, Record, Timestamp};

use crate::codec::{Coded, DecodeError, Format, Reader, Writer};
use crate::{Batch, BatchBuilder, Compression};

/// The version and type of the control record. The type number is higher than any that Kafka uses.
const KEY: [u8; 4] = [0, 0, 0, 102];
const VERSION: u8 = 1;
const VALUE_BYTES: usize = 18;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Abort,
    Commit,
}

/// The sequence number of a transaction within its transactional id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Serial(pub u64);

/// The identity of a transaction, as groups and queues record it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transaction {
    pub producer: ProducerId,
    pub serial: Serial,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    pub producer: ProducerId,
    pub outcome: Outcome,
    pub first: Offset,
}

impl Marker {
    pub fn to_batch(self) -> Option<Batch> {
        let mut value = Vec::with_capacity(VALUE_BYTES);
        value.put_u8(VERSION);
        value.put_u64(self.producer.0);
        value.put_u8(u8::from(self.outcome == Outcome::Commit));
        value.put_u64(self.first.get());
        let record = Record {
            key: Some(KEY.to_vec().into()),
            value: Some(value.into()),
            ..Record::default()
        };
        // Use timestamp 0, so that a search by time skips the batch.
        let mut builder = BatchBuilder::new(Timestamp::default());
        builder.push(&record).ok()?;
        builder.build().map(Batch::into_control)
    }

    /// Decodes a batch. Returns `None` if it is not a marker.
    pub fn read(batch: &Batch) -> Option<Self> {
        let header = batch.header();
        if !header.is_control || header.compression != Compression::None {
            return None;
        }
        let (_, record) = batch.records_in(batch.payload()).next()?.ok()?;
        let key = record.key?;
        let value = record.value?;
        let mut value = value.get(..VALUE_BYTES).filter(|_| *key == KEY)?;
        let version = value.get_u8();
        let producer = ProducerId(value.get_u64());
        let outcome = Outcome::of(value.get_u8() == 1);
        let first = Offset::new(value.get_u64())?;
        (version >= VERSION).then_some(Self {
            producer,
            outcome,
            first,
        })
    }
}

impl Transaction {
    /// Returns true if ending the transaction `ending` also ends this one: this is the same transaction, or an earlier
    /// one of the same producer.
    pub fn is_ended_by(self, ending: Self) -> bool {
        self.producer == ending.producer && self.serial <= ending.serial
    }
}

impl Outcome {
    pub const fn of(is_committed: bool) -> Self {
        if is_committed {
            Self::Commit
        } else {
            Self::Abort
        }
    }
}

impl<F: Format> Coded<F> for Outcome {
    fn write(&self, to: &mut Writer<F>) {
        to.put(&(*self == Self::Commit));
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        from.get().map(Self::of)
    }
}

impl<F: Format> Coded<F> for Serial {
    fn write(&self, to: &mut Writer<F>) {
        to.put(&self.0);
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        from.get().map(Self)
    }
}

impl<F: Format> Coded<F> for Transaction {
    fn write(&self, to: &mut Writer<F>) {
        to.put(&self.producer).put(&self.serial);
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        let (producer, serial) = from.get()?;
        Ok(Self { producer, serial })
    }
}
