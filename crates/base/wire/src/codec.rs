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

/// A family of messages or records. The crate that declares it may implement [`Coded`] for any type, also for those of
/// other crates.
pub trait Format {
    /// What errors call it.
    const NAME: &str;
    /// Whether unsigned integers wider than a byte take seven bits a byte, the lowest first, with the high bit set if
    /// more follow. Only the shortest form is valid.
    const VARINTS: bool = false;
    /// A longer `String` is cut when written and refused when read.
    const STRING_BYTES_MAX: usize = usize::MAX;
    /// A longer list is refused when read.
    const LIST_MAX: usize = usize::MAX;
}

/// A type with an encoding of at least one byte in the format `F`.
pub trait Coded<F>: Sized {
    /// Appends the value.
    fn write(&self, to: &mut Writer<F>);
    /// Reads what [`Coded::write`] wrote.
    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError>;
}

/// The bytes are not a valid encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("{fault} (at byte {at})")]
pub struct DecodeError {
    /// The fault is at this position, or right before it.
    pub at: usize,
    /// What is wrong.
    pub fault: Fault,
}

/// What is wrong with an encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Fault {
    /// The bytes end before the value does.
    #[error("the data ends too early")]
    Truncated,
    /// This many bytes follow the value.
    #[error("{0} bytes are left over")]
    TrailingBytes(usize),
    /// An unknown version of the named format.
    #[error("version {1} of {0} is not known here")]
    Version(&'static str, u8),
    /// An unknown variant of the named enum.
    #[error("{0} has no variant {1}")]
    Tag(&'static str, u8),
    /// A value that the named type does not allow.
    #[error("invalid {0}")]
    Invalid(&'static str),
}
