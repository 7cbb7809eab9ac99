//! Records and their headers.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::{Offset, PartitionIndex, Timestamp};

/// A published message. Hark treats its key, value and headers as opaque bytes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Record {
    /// Selects the partition unless the publisher names one. Records with equal keys stay in order.
    pub key: Option<Bytes>,
    /// The payload. `None` is a tombstone for the key.
    pub value: Option<Bytes>,
    /// Headers keep their order, and names may repeat.
    pub headers: Vec<Header>,
    /// The creation time. With `None`, the accepting node uses its own clock.
    pub timestamp: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// UTF-8 by convention, but not all clients comply.
    pub name: Bytes,
    /// `None` and empty are different on the wire.
    pub value: Option<Bytes>,
}

/// A record with its partition and offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivered {
    pub partition: PartitionIndex,
    pub offset: Offset,
    /// The timestamp is always set.
    pub record: Record,
}

impl Record {
    /// Returns the approximate size in memory and on the wire, for limits and budgets.
    pub fn size(&self) -> usize {
        let of = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers: usize = self
            .headers
            .iter()
            .map(|h| h.name.len() + of(&h.value) + 4)
            .sum();
        of(&self.key) + of(&self.value) + headers + 16
    }
}
