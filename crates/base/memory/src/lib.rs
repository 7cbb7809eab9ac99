//! The memory budget of a node.
//!
//! [`Limit`] detects the memory limit of the process. [`Plan`] divides it among the node's subsystems. A [`Pool`]
//! accounts for the memory of one subsystem, and reclaims it from slow holders when other requests need it.

mod evictable;
mod expanded;
mod limit;
mod plan;
mod pool;
mod pressure;
mod upload;

pub use evictable::Evictable;
pub use expanded::{expanded, hold_expanded};
pub use limit::{Limit, Source};
pub use plan::{Memory, Plan};
pub use pool::{Full, Hold, Pool};
pub use pressure::watch;
pub use upload::Upload;
