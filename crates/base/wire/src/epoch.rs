//! The control batch that marks a jump in a log's offsets, to the start of a new `model::OriginEpoch`. Readers skip it.
//!
//! The batch has a single record. Its key is two `u16` values, 0 and 100, and its value is:
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0 | version | 1, or 2 with a lost end; later versions append fields |
//! | 1..9 | previous end | u64, the previous log end offset; no records exist between it and this batch |
//! | 9..17 | lost end | u64; the offsets from the previous end to this one had records, which were lost |

use alloc::vec::Vec;

use bytes::{Buf, BufMut};
use model::{Offset, Record, Timestamp};

use crate::{Batch, BatchBuilder};

/// The version and type of the control record. The type number is higher than any that Kafka uses.
const KEY: [u8; 4] = [0, 0, 0, 100];
const VERSION: u8 = 1;
const VERSION_OF_LOSSES: u8 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochStart {
    pub previous_end: Offset,
    /// If the log's node has lost records after `previous_end`, the end offset of those records.
    pub lost_end: Option<Offset>,
}

impl EpochStart {
    pub fn into_batch(self, now: Timestamp) -> Option<Batch> {
        let mut value = Vec::new();
        value.put_u8(self.lost_end.map_or(VERSION, |_| VERSION_OF_LOSSES));
        value.put_u64(self.previous_end.get());
        if let Some(end) = self.lost_end {
            value.put_u64(end.get());
        }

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
        let mut value = record
            .value
            .filter(|_| record.key.as_deref() == Some(&KEY))?;

        let version = value.try_get_u8().ok().filter(|it| *it >= VERSION)?;
        let previous_end = Offset::new(value.try_get_u64().ok()?)?;
        let lost_end = value.try_get_u64().ok().and_then(Offset::new);
        Some(Self {
            previous_end,
            lost_end: lost_end.filter(|_| version >= VERSION_OF_LOSSES),
        })
    }
}
