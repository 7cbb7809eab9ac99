//! What is in `deploy/`, the container image and `hark fleet`, with the real programs around them. A test whose programs
//! are missing says that it was skipped; with `HARK_TEST_ALL=1` it fails.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test that cannot go on fails here"
)]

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
