//! Keys and certificates as OpenSSL, keytool and other tools write them. A test is skipped if its tool is missing.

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
