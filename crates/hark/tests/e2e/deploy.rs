//! The files in `deploy/`, the container image and `hark fleet`, tested with the real programs around them.

mod compose;
mod docker;
mod fleet;
mod kubernetes;
mod licenses;
mod machine;
mod monitoring;
mod packages;
mod report;
mod sealed;
mod shell;
mod ssh;
