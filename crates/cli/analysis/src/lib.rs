//! The logs of `hark load` and `hark verify`, and the report that is made of them. It knows no file, socket or clock.
//!
//! ```text
//! log ─► events ─► tally: who sent and received which numbers, and when ─► report ─► tables, JSON, HTML
//! ```
//!
//! Memory grows with senders, receivers, gaps and seconds, not with the number of messages.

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

pub use log::LogError;
pub use ranges::Ranges;
pub use report::{Report, Verdict};
pub use tables::Section;
pub use tally::Tally;

/// A batch that waits this many microseconds for its acknowledgement has met a time without service.
pub const OUTAGE_MIN: u64 = 500_000;
