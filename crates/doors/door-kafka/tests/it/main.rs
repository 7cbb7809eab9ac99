//! Tests the Kafka door with a real broker and a real log in a temporary directory.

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
mod new_group_protocol;
mod produce;
mod sasl;
mod scram_credentials;
mod server;
