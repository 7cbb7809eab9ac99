//! The work of `hark pub` and `hark sub` for each record. The commands are in `pubsub`, which is not optimised.
//!
//! [`publish`] parses the input and sends it. [`printer`] formats received records, up to a [`quota`] or to
//! [`end_offsets`].

pub mod end_offsets;
pub mod existing;
pub mod printer;
pub mod publish;
pub mod quota;
pub mod requests;
pub mod sealing;
