//! Keys and certificates as OpenSSL, keytool and other tools write them. Tests whose tool is missing report that they were
//! skipped; with `HARK_TEST_ALL=1` they fail.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking, and its helpers are part of it"
)]

mod algorithms;
mod clients;
mod formats;
mod reload;
mod workspace;
