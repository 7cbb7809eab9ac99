//! Tests of the coordinator through its public API: scripted scenarios and random histories.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod assignor;
mod deliveries;
mod history;
mod limits;
mod records;
mod scenarios;
mod script;
