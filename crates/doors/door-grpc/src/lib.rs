//! The gRPC door. It translates between gRPC calls and the broker's API, and makes no decisions of its own.
//!
//! Start at the method table in `serve.rs`; each family of methods has its own file. `incoming.rs` and `outgoing.rs`
//! carry messages over HTTP/2, within the listener's memory budget. `door-grpc-admin` has the methods for administration.

mod call;
pub mod error;
pub mod fields;
mod frames;
mod groups;
mod health;
mod incoming;
mod keys;
mod leases;
mod outgoing;
mod publish;
mod reflection;
mod serve;
pub mod subscribe;
#[cfg(feature = "testing")]
pub mod testing;
mod transactions;
mod waiting;
mod work;

pub use frames::encode;
pub use incoming::{Payload, SMALL_BYTES_MAX};
pub use outgoing::ResponseSender;
pub use serve::{Method, MethodTable, handler};
pub use waiting::waiting_handler;
