//! File writes that survive a full disk and a power cut.
//!
//! [`replace`] and [`create`] write small files atomically. Both go through the temporary file `NAME.new`, so a file
//! must have only one writer at a time. [`write_again`] makes a file from a previous process durable before it is
//! relied on.

mod rewrite;
mod small;
mod space;

pub use rewrite::write_again;
pub use small::{create, read_unless_empty, replace};
pub use space::{allocate, free, free_bytes, has_room, is_full, occupy};
