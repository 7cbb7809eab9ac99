//! The event log format of `hark load` and `hark verify`, and the report built from it. This crate uses no files,
//! sockets or clocks.
//!
//! ```text
//! log ─► events ─► tally of sent and received sequence numbers ─► report ─► tables, JSON, HTML
//! ```
//!
//! Memory grows with the number of senders, receivers, gaps and seconds, not with the number of messages.

mod coverage;
mod delivery;
pub mod event;
mod html;
mod latency;
mod log;
mod plot;
mod ranges;
mod report;
mod tables;
mod tally;
#[cfg(test)]
mod tests;
mod timeline;

pub use latency::Percentiles;
pub use log::LogError;
pub use ranges::Ranges;
pub use report::{Report, Verdict};
pub use tables::Section;
pub use tally::Tally;

/// The minimum acknowledgement latency that counts as an outage, in microseconds.
pub const OUTAGE_MIN: u64 = 500_000;
