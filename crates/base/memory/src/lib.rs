//! How much memory a node may use, and who uses it.
//!
//! [`Limit`] finds what the system allows the process. [`Plan`] divides it among the parts of a node. A [`Pool`] counts
//! what one part holds, and takes it back from slow holders when others need it.

mod expanded;
mod kept;
mod limit;
mod plan;
mod pool;
mod pressure;
mod upload;

pub use expanded::{expanded, hold_expanded};
pub use kept::Kept;
pub use limit::{Limit, Source};
pub use plan::{Memory, Plan};
pub use pool::{Full, Hold, Pool};
pub use pressure::watch;
pub use upload::Upload;
