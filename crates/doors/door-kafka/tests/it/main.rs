//! Tests the Kafka door with a real broker and a real log in a temporary directory.

#![expect(
    clippy::unwrap_used,
    reason = "a test fails by panicking, and its helpers are part of it"
)]

mod metadata;
mod server;
