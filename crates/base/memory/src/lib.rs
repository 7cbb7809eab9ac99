//! The memory budget of a node.
//!
//! [`MemoryLimit`] detects the memory limit of the process. [`MemoryPlan`] divides it among the node's subsystems. A
//! [`Pool`] accounts for the memory of one subsystem, and reclaims it from slow holders when other requests need it. A
//! [`FairPool`] accounts for long-lived state, which cannot wait for memory.

mod evictable;
mod expanded;
mod fair;
mod limit;
mod plan;
mod pool;
mod pressure;
mod upload;

pub use evictable::Evictable;
pub use expanded::{expanded, hold_expanded};
pub use fair::{FairPool, PoolAccount, PoolShare};
pub use limit::{LimitSource, MemoryLimit};
pub use plan::{MQTT_CONNECTIONS_MAX, MemoryPlan, MemoryPools};
pub use pool::{Pool, PoolFull, Reservation};
pub use pressure::watch;
pub use upload::UploadReservation;
