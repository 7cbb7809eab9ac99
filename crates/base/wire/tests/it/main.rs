//! Format tests: golden bytes, invalid input, round trips and arbitrary input.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test that panics has failed, which is what it should do"
)]

mod batch;
mod build;
mod cursor;
mod epoch;
mod files;
mod hostile;
mod records;
mod sample;
mod signature;
