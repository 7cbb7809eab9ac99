//! The gRPC door. It converts calls into those of the broker and the answers back, and decides nothing itself.
//!
//! Where to start: `serve.rs` has the table of methods, and each family of methods has its own file. `incoming.rs` and
//! `outgoing.rs` put messages on HTTP/2, within the memory budgets of the port.

mod call;
mod error;
mod frames;
mod groups;
mod health;
mod incoming;
mod outgoing;
mod publish;
mod reflection;
mod serve;
mod status;
mod subscribe;
#[cfg(feature = "testing")]
pub mod testing;
mod topics;
mod words;

pub use serve::handler;
