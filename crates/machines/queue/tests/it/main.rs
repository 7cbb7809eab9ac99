//! Tests of the queue through its public API: scripted scenarios, random histories, large queues and stored formats.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod batches;
mod closed;
mod history;
mod host;
mod members;
mod parking;
mod reading;
mod records;
mod scale;
mod scenarios;
mod script;
mod share;
mod spread;
