//! What the end-to-end tests of `hark` add to the [`harness`]: temporary directories, reserved ports, limits, a
//! network that can be cut, and subscribers.

mod cluster;
mod memory;
mod net;
mod port;
mod subscriber;
mod text;

pub use cluster::{Cluster, command, node, single};
pub use harness::{Node, Process, Signal};
pub use memory::MemoryGroup;
pub use net::Net;
pub use port::free_port;
pub use subscriber::{Seen, by_group, by_sse};
pub use text::{Line, dependency_sources};
