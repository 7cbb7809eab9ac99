//! The broker over real stores, and over one that fails on demand.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod access;
mod ages;
mod anywhere;
mod as_one;
mod bond;
mod by_time;
mod chaos;
mod clocks;
mod cluster;
mod compaction;
mod copies;
mod drained;
mod duplicates;
mod fetch;
mod gossip;
mod groups;
mod groups_log;
mod idempotence;
mod importing;
mod interest;
mod memory;
mod names;
mod node;
mod poll;
mod provisional;
mod publish;
mod publish_remote;
mod reconcile;
mod returning;
mod signing;
mod slow_disk;
mod subscriptions;
mod switching;
mod topics;
mod totals;
mod versions;
