//! Selects records by their key.

use bytes::Bytes;
use model::Record;

/// A condition on the bytes of a record's key. A record without a key matches no filter.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyFilter {
    Exact(Bytes),
    Prefix(Bytes),
}

impl KeyFilter {
    /// Returns the key or the prefix, which is also the lowest key that matches.
    pub const fn bytes(&self) -> &Bytes {
        let (Self::Exact(bytes) | Self::Prefix(bytes)) = self;
        bytes
    }

    #[inline]
    pub fn matches(&self, record: &Record) -> bool {
        record.key.as_ref().is_some_and(|key| match self {
            Self::Exact(wanted) => key == wanted,
            Self::Prefix(prefix) => key.starts_with(prefix),
        })
    }
}
