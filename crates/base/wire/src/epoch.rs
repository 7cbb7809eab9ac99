//! The control batch that starts an epoch of an origin log. Readers skip it.
//!
//! Its single record has the key 0, 100 (two u16) and this value:
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0 | version | 1; later versions append fields |
//! | 1..9 | previous end | u64, the previous log end offset; no records exist between it and this batch |

use alloc::vec::Vec;

use bytes::{Buf, BufMut};
use model::{Offset, Record, Timestamp};

use crate::{Batch, BatchBuilder};

/// The version and type of the control record. The type is above all of Kafka's.
const KEY: [u8; 4] = [0, 0, 0, 100];
const VERSION: u8 = 1;
const VALUE_BYTES: usize = 9;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochStart {
    pub previous_end: Offset,
}

impl EpochStart {
    pub fn into_batch(self, now: Timestamp) -> Option<Batch> {
        let mut value = Vec::with_capacity(VALUE_BYTES);
        value.put_u8(VERSION);
        value.put_u64(self.previous_end.get());
        let record = Record {
            key: Some(KEY.to_vec().into()),
            value: Some(value.into()),
            ..Record::default()
        };
        let mut builder = BatchBuilder::new(now);
        builder.push(&record).ok()?;
        builder.build().map(Batch::into_control)
    }

    /// Decodes a batch. Returns `None` if it does not start an epoch.
    pub fn read(batch: &Batch) -> Option<Self> {
        let header = batch.header();
        if !header.is_control || header.compression != crate::Compression::None {
            return None;
        }
        let (_, record) = batch.records_in(batch.payload()).next()?.ok()?;
        let (key, value) = (record.key?, record.value?);
        let mut value = value.get(..VALUE_BYTES).filter(|_| *key == KEY)?;
        let version = value.get_u8();
        let previous_end = Offset::new(value.get_u64())?;
        (version >= VERSION).then_some(Self { previous_end })
    }
}
