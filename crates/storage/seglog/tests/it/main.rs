//! The conformance suite for all storage engines, and engine-specific tests.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod conformance;
mod engines;
mod fixture;
mod full_disk;
mod sqlite;
