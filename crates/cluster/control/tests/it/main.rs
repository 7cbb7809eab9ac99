//! Multi-node tests in one process, with an in-memory network and paused time.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod chaos;
mod determinism;
mod duplicates;
mod edges;
mod engine;
mod helpers;
mod hostile;
mod identity;
mod latency;
mod leadership;
mod learners;
mod pair;
mod recover;
mod replication;
mod shutdown;
mod sqlite;
mod voters;
mod world;
