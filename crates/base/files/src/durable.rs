//! Files that a full disk and a power cut leave whole.
//!
//! [`replace`] and [`create`] are for small files: what has the name is always complete. They write to `NAME.new` first,
//! so a file has one writer at a time. [`write_again`] is for a file
//! that another process has left behind, before anything is built on it.

mod again;
mod small;
mod space;

pub use again::write_again;
pub use small::{create, read_unless_empty, replace};
pub use space::{allocate, free, free_bytes, has_room, is_full, occupy};
