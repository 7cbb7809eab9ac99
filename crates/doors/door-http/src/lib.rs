//! The HTTP door: JSON, long polling, SSE and WebSocket.
//!
//! It converts requests into calls of the broker and the answers back, and decides nothing itself.
//!
//! Where to start: [`handler`] answers requests; [`http_api`] has every JSON shape; the table of routes is in
//! `route.rs`, and each family of routes has its own file.

mod access;
mod admin;
mod batches;
mod brokers;
mod convert;
mod discovery;
mod door;
mod error;
mod event_source;
mod fetch;
mod follow;
mod groups;
mod hosts;
mod input;
mod log_in;
mod metrics;
mod nodes;
#[cfg(test)]
mod openapi;
mod origin;
mod origins;
mod paced;
mod poll;
mod publish;
mod quiet;
mod record_text;
mod reply;
mod route;
mod serve;
mod status;
mod stream;
mod subscriptions;
#[cfg(feature = "testing")]
pub mod testing;
mod waiting;
mod ws;

pub use brokers::BrokerMapListener;
pub use discovery::{Registry, RegistryError, serve_discovery};
pub use hosts::HostName;
pub use listener::Limits;
pub use origin::Origin;
pub use serve::{ServerOptions, handler};
pub use waiting::serve_waiting;
