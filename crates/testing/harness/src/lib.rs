//! Nodes as real processes on this machine, for `hark local`, `verify`, `bench` and the tests.
//!
//! A [`Node`] keeps its directory and addresses over restarts; a [`Cluster`] waits for what its nodes see. A node runs as
//! a [`Process`], which ends with its owner, or [`Detached`].

mod cluster;
mod node;
mod process;

pub use cluster::{Cluster, lacks, was_removed};
pub use node::{Node, free_addresses};
pub use process::{Detached, Process, Program};
pub use rustix::process::Signal;
