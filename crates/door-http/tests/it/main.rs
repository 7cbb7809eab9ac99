//! The door against a real broker over a real log in a temporary directory.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking, and its helpers are part of it"
)]

use peak_alloc::PeakAlloc;

mod admin;
mod bad_input;
mod batches;
mod budget;
mod bulk;
mod groups;
mod half_closed;
mod large;
mod many_partitions;
mod node;
mod nodes;
mod pages;
mod poll;
mod publish;
mod rights;
mod server;
mod slow;
mod status;
mod store;
mod stream;
mod too_early;
mod web;
mod ws;

/// Counts memory.
#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;
