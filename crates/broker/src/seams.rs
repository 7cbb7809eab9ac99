//! What the broker takes from the world, so that a test or the simulator can give it another.

mod cluster;

pub use catalog::{Addresses, NodeState};
pub use model::{Clock, Entropy, Uptime};
pub use system::{OsEntropy, SystemClock};

pub use self::cluster::{
    CallError, Cluster, ClusterError, ClusterOverview, Liveness, NodeOverview, ProposeError, Role,
};
