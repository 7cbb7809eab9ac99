//! How an epoch of an origin log begins: with a control batch, which readers pass over.
//!
//! Its one record has the key 0, 100 (two u16) and this value:
//!
//! | bytes | field | |
//! |---|---|---|
//! | 0 | version | 1; later ones append fields |
//! | 1..9 | previous end | u64, where the log ended before: nothing was written between there and this batch |

use alloc::vec::Vec;

use bytes::{Buf, BufMut};
use model::{Offset, Record, Timestamp};

use crate::{Batch, BatchBuilder};

/// Version and type of the record, as Kafka's control records have them; none of its types is so high.
const KEY: [u8; 4] = [0, 0, 0, 100];
const VERSION: u8 = 1;
const VALUE_BYTES: usize = 9;

/// What the first batch of an epoch says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochStart {
    /// Where the log ended before.
    pub previous_end: Offset,
}

impl EpochStart {
    /// The batch that says so.
    #[must_use]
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

    /// What a batch says, if it begins an epoch.
    #[must_use]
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
