//! Tests the Kafka door with a real broker and a real log, over connections in memory and on [paused
//! time](test_broker). Only the test of TLS uses a socket and the real clock.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking, and its helpers are part of it"
)]

mod acls;
mod admin;
mod connection;
mod fetch;
mod groups;
mod list_offsets;
mod logins;
mod metadata;
mod oauthbearer;
mod produce;
mod sasl;
mod scram_credentials;
mod server;
mod share;
