//! Deterministic fault simulation of the log and of the cluster.
//!
//! The storage tests run the unmodified `seglog::log::Log` on a simulated disk.
//!
//! Its background steps, such as commit, flush and checkpoint, have a thread each in production. Here they are called
//! in an order determined by the seed.
//!
//! [`crash`] cuts the power at every disk operation, [`flip`] flips bits and [`chaos`] combines faults; `check` lists
//! their invariants. [`offsets`] checks that offsets are dense and unique, and [`cluster`] simulates several nodes.

#![expect(
    clippy::indexing_slicing,
    reason = "a test rig over its own data: an index out of range is a mistake in the rig"
)]

mod batch;
pub mod chaos;
mod check;
pub mod cluster;
pub mod crash;
mod driver;
mod engine;
pub mod flip;
mod history;
pub mod offsets;
pub mod panics;
mod plan;
pub mod rare_faults;
mod trace;

pub use check::Violation;
pub use driver::trace;
