//! Tests of the MQTT machines through their public API: a simulation with faults, short scenarios, and the stored formats.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod audit;
mod catch_up;
mod coordinator;
mod fixtures;
mod formats;
mod guards;
mod held_ids;
mod imports;
mod log;
mod merging;
mod page;
mod presence;
mod retained;
mod sent_values;
mod session;
mod simulation;
mod tombstones;
