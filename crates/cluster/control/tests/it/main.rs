//! Multi-node tests in one process, with an in-memory network and paused time.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod agreement;
mod chaos;
mod closing;
mod duplicates;
mod engine;
mod far;
mod hostile;
mod identity;
mod leadership;
mod learners;
mod pair;
mod recover;
mod repeat;
mod sqlite;
mod voters;
mod world;
