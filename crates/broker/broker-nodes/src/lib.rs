//! The names, subscriptions and health of the cluster's nodes.
//!
//! `directory` has the nodes' names and their subscriptions to gossip topics; see
//! `docs/decisions/2026-12-26-node-profiles.md`. `watchdog` notices full disks, clock skew and failed nodes.
//!
//! Code refers to a node only by its id, as in `node 2`. `redact/mentions.rs` adds the node's name at the point where
//! the text leaves the program, using the table in `directory/messages.rs`.

pub mod directory;
pub mod watchdog;
