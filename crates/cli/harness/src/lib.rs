//! Runs nodes as real processes on this machine. It serves the tests, and also ships in the program for `hark local`,
//! `verify` and `bench`.
//!
//! A [`Node`] keeps its directory and addresses across restarts. A [`Cluster`] waits until its nodes reach a given
//! state. A [`Process`] is killed when dropped, whereas a [`DetachedProcess`] outlives the process that started it.

mod cluster;
mod node;
mod process;

pub use cluster::{Cluster, formation_obstacle, was_removed};
pub use node::{Node, free_addresses};
pub use process::{DetachedProcess, Process, Program};
pub use rustix::process::Signal;
