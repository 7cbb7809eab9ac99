//! Starts and runs a node, and the discovery service.
//!
//! `options` become a `plan`. `node` is the list of parts, in the order in which they start: `ports`, `storage`,
//! `transport`, consensus, `join`, `membership`, the broker with its view of the `cluster`, and the door.
//!
//! The entry points are not generic and return no unboxed futures, so that the crates above do not compile a node
//! again.

mod access;
mod allocator;
mod banner;
mod check;
mod cluster;
pub mod discovery;
pub mod hand_written;
mod join;
mod listen;
mod logging;
pub mod majority;
mod membership;
mod node;
pub mod open_files;
mod options;
mod plan;
mod ports;
mod process;
mod serve;
mod storage;
mod transport;

pub use access::ADMIN_TOKEN;
pub use allocator::limit_malloc_arenas;
pub use banner::{Banner, local_url};
pub use listen::ListenAddress;
pub use options::ServeOptions;
pub use plan::peers_file::{PeersFile, check_name as check_node_name};
pub use plan::{KEY_VARIABLE, read_keys};
pub use process::ProcessPorts;
pub use serve::serve;
pub use storage::{
    Engine, is_data_directory, lock as lock_directory, open_stopped, standalone_broker,
};
