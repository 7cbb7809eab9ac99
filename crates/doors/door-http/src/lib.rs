//! The HTTP door: JSON, long polling, SSE and WebSocket.
//!
//! It translates between HTTP requests and the broker's API, and makes no decisions of its own.
//!
//! Start at [`handler`] and the route table in `route.rs`; each family of routes has its own file. The JSON types are
//! in [`http_api`].

mod access;
mod admin;
mod backup;
mod batches;
mod brokers;
mod browse;
mod console;
mod convert;
mod cors;
mod discovery;
mod door;
mod error;
mod event_source;
mod fetch;
mod follow;
mod groups;
mod history;
mod hosts;
mod input;
mod leases;
mod lists;
mod log_in;
mod metrics;
mod mqtt;
mod nodes;
#[cfg(test)]
mod openapi;
mod origin;
mod paced;
mod poll;
mod progress;
mod publish;
mod queues;
mod record_text;
mod reply;
mod route;
mod scheduled;
mod serve;
mod short_requests;
mod stats;
mod status;
mod stream;
mod subscriptions;
#[cfg(feature = "testing")]
pub mod testing;
mod transactions;
mod waiting;
mod ws;

pub use brokers::BrokerMapListener;
pub use discovery::{Registry, RegistryError, serve_discovery};
pub use hosts::HostName;
pub use listener::Limits;
pub use origin::Origin;
pub use serve::{ServerOptions, handler};
pub use short_requests::serve_short_requests;
pub use waiting::waiting_handler;
