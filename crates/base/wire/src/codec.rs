//! The codec of messages between nodes and of stored state.
//!
//! A crate declares a [`Format`] and lists the fields of its types with [`coded!`](crate::coded). These values are the
//! same in all formats:
//!
//! | value | bytes |
//! |---|---|
//! | integer | big-endian, `usize` as `u64`; but see [`Format::VARINTS`] |
//! | `bool` | 0 or 1 |
//! | byte array, id of 16 bytes | its bytes |
//! | bytes, text | length `u32`, the bytes; text is UTF-8 |
//! | list, set | count `u32`, the items |
//! | `Option` | 0, or 1 and the value |
//! | `Result` | 0 and the value, or 1 and the error |
//! | offset, timestamp in milliseconds | `u64` below 2⁶³ |
//! | struct, tuple | the fields in order |
//! | enum | tag `u8`, the fields of the variant |

mod reader;
mod table;
mod values;
mod writer;

use thiserror::Error;

pub use reader::Reader;
pub use writer::Writer;

/// A family of messages or records. The crate that declares a format may implement [`Coded`] in that format for any
/// type, including the types of other crates.
pub trait Format {
    const NAME: &str;
    /// If true, unsigned integers wider than a byte are LEB128 varints. Only the shortest encoding is valid.
    const VARINTS: bool = false;
    /// A longer `String` is truncated when written and rejected when read.
    const STRING_BYTES_MAX: usize = usize::MAX;
    /// A longer list is refused when read.
    const LIST_MAX: usize = usize::MAX;
    /// If true, decoding rejects a set whose elements are not in the order in which the encoder writes them. Each set
    /// then has only one valid encoding.
    const SORTED_SETS: bool = false;
}

/// A type that can be encoded in the format `F`. Every encoded value takes at least one byte.
pub trait Coded<F>: Sized {
    fn write(&self, to: &mut Writer<F>);
    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("{fault} (at byte {at})")]
pub struct DecodeError {
    /// The position at or just after the invalid bytes.
    pub at: usize,
    pub fault: DecodeFault,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum DecodeFault {
    #[error("the data ends too early")]
    Truncated,
    #[error("{0} bytes are left over")]
    TrailingBytes(usize),
    #[error("version {1} of {0} is not known here")]
    Version(&'static str, u8),
    #[error("{0} has no variant {1}")]
    Tag(&'static str, u8),
    #[error("invalid {0}")]
    Invalid(&'static str),
}
