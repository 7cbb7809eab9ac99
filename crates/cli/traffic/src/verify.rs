//! The readers, workers and checkers of `hark verify`.

pub mod check;
pub mod findings;
pub mod outages;
pub mod queue;
pub mod reader;
pub mod run;
