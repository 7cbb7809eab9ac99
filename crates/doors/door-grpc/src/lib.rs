//! The gRPC door. It translates between gRPC calls and the broker's API, and makes no decisions of its own.
//!
//! Start at the method table in `serve.rs`; each family of methods has its own file. `incoming.rs` and `outgoing.rs`
//! carry messages over HTTP/2, within the listener's memory budget.

mod call;
mod error;
mod fields;
mod frames;
mod groups;
mod health;
mod incoming;
mod leases;
mod outgoing;
mod publish;
mod queues;
mod reflection;
mod scheduled;
mod serve;
mod status;
mod subscribe;
#[cfg(feature = "testing")]
pub mod testing;
mod topics;
mod transactions;
mod waiting;
mod work;

pub use serve::handler;
pub use waiting::waiting_handler;
