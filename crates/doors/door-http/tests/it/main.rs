//! Tests the HTTP door with a real broker and a real log, over connections in memory and on [paused
//! time](test_broker). Tests that need sockets run on several threads and the real clock, and assert only outcomes.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking, and its helpers are part of it"
)]

use std::process::Command;

use peak_alloc::PeakAlloc;

mod admin;
mod bad_input;
mod batches;
mod browse;
mod budget;
mod bulk;
mod client;
mod conditions;
mod console;
mod cross_site;
mod each;
mod fan_out;
mod groups;
mod half_closed;
mod ids;
mod keys;
mod large;
mod lists;
mod many_partitions;
mod missing_topic;
mod multi_topic;
mod node;
mod nodes;
mod openapi;
mod parked;
mod poll;
mod publish;
mod queues;
mod rights;
mod scheduled;
mod server;
mod slow;
mod stamps;
mod status;
mod stream;
mod transactions;
mod web;
mod webhooks;
mod ws;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// Runs the current test in its own process, so that [`MEMORY`] does not count other tests.
fn alone(test: fn()) {
    const CHILD: &str = "HARK_TEST_ALONE";
    if std::env::var_os(CHILD).is_some() {
        return test();
    }
    let thread = std::thread::current();
    let mut child = Command::new(std::env::current_exe().unwrap());
    let child = child.args(["--exact", "--nocapture", thread.name().unwrap()]);
    let output = child.env(CHILD, "1").output().unwrap();
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{printed}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"));
}
