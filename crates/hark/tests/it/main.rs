//! The binary as a user runs it: what it prints, and how it ends.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a test fails so"
)]

mod addresses;
mod advice;
mod allocator;
mod bench;
mod command_line;
mod configuration;
mod early;
mod ending;
mod exec;
mod failed_topic;
mod forming;
mod guards;
mod handover;
mod harmless;
mod library;
mod load;
mod local;
mod lossy;
mod minority;
mod missing;
mod names;
mod node;
mod outage;
mod patterns;
mod reading;
mod ready;
mod sealed;
mod secrets;
mod several;
mod simulate;
mod support;
mod talking;
mod verify;
mod workers;
