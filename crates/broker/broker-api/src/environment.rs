//! The traits through which the broker reaches the outside world, which tests and the simulator replace.

mod cluster;

pub use catalog::{Addresses, NodeState};
pub use model::{Clock, Entropy, Uptime};
pub use system::{OsEntropy, SystemClock};

pub use self::cluster::{
    CallError, Cluster, ClusterError, ClusterOverview, LinkSpeed, Liveness, NodeOverview,
    ProposeError, RaftRole,
};
