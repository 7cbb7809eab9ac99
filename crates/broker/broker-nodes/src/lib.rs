//! The names, subscriptions and health of the cluster's nodes.
//!
//! `directory` has the names and subscriptions; see `docs/decisions/2026-12-26-node-profiles.md`. `watchdog` notices
//! full disks, clock skew and failed nodes.
//!
//! Code writes `node 2` in a message. `redact/mentions.rs` adds the node's name where the text leaves the program, from
//! the table in `directory/messages.rs`.

pub mod directory;
pub mod watchdog;
