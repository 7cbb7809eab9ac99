//! Fixtures on top of [`harness`]: temporary directories, reserved ports, resource limits, a network that can be
//! partitioned, and subscribers.

mod cluster;
mod memory;
mod net;
mod subscriber;
mod text;

pub(crate) use cluster::{Cluster, command, node, single};
pub(crate) use harness::{Node, Process, Signal};
pub(crate) use memory::MemoryGroup;
pub(crate) use net::Net;
pub(crate) use subscriber::{ReceivedRecords, by_group, by_sse};
pub(crate) use test_support::free_port;
pub(crate) use text::{Line, dependency_sources};
