//! End-to-end tests on real processes.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a panic fails the test"
)]
#![expect(clippy::print_stderr, reason = "figures, shown with --nocapture")]

mod backup;
mod cluster;
mod connections;
mod console;
mod consumption;
mod crash_recovery;
mod deploy;
mod edges;
mod examples;
mod fixtures;
mod full_disk;
mod grpc;
mod library;
mod login;
mod memory;
mod proxy;
mod scenarios;

use std::time::{Duration, Instant};

/// The timeout of every wait. It is generous for loaded machines; conditions are polled, so it costs nothing.
const DEADLINE: Duration = Duration::from_secs(180);

/// Polls `condition` until it holds, without blocking the test's other tasks.
async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let started = Instant::now();
    while !condition().await {
        assert!(started.elapsed() < DEADLINE, "{what}: timed out");
        tokio::time::sleep(test_support::poll_interval(started)).await;
    }
}
