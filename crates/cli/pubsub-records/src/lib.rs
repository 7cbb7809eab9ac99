//! The per-record work of `hark pub` and `hark sub`. The commands themselves are in the crate `pubsub`, which is not
//! optimised.
//!
//! [`publish`] parses the input and sends it. [`printer`] formats received records, up to a [`quota`] or to
//! [`end_offsets`].
//!
//! For `hark pub`, `publish/detect.rs` recognises the input's format and line ends. Lines, JSON values or the rows of
//! `csv.rs` become messages, and `fields.rs` takes keys and ids from them. `chunk.rs` groups the messages, and maps
//! them back to line numbers.

pub mod end_offsets;
pub mod existing;
pub mod printer;
pub mod publish;
pub mod quota;
pub mod requests;
pub mod sealing;
