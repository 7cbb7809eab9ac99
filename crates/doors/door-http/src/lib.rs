//! The HTTP door: JSON, long polling, SSE and WebSocket.
//!
//! It translates between HTTP requests and the broker's API, and makes no decisions of its own.
//!
//! Start at [`handler`] and the route table in `route.rs`; each family of routes has its own file. The JSON types are
//! in [`http_api`]. `door-http-admin` has the routes for administration and monitoring.
//!
//! A large response is encoded as fast as its client reads it (`paced.rs`), and is read again from the log if its
//! memory was evicted (`memory/evictable.rs`). `mqtt_names.rs` lets `hark pub`, `hark sub` and the console use MQTT
//! topic names over HTTP: it publishes without an MQTT session, and subscribes to topic filters with a clean session.

pub mod batches;
pub mod brokers;
pub mod browse;
mod console;
pub mod convert;
mod cors;
mod discovery;
pub mod door;
pub mod error;
mod event_source;
pub mod fetch;
pub mod follow;
mod groups;
mod hosts;
pub mod index;
pub mod input;
mod keyed;
pub mod last;
mod leases;
pub mod lists;
mod log_in;
mod mqtt_names;
mod mqtt_port;
mod origin;
mod paced;
pub mod poll;
pub mod publish;
pub mod queue_messages;
mod record_text;
pub mod reply;
pub mod route;
pub mod router;
pub mod scheduled;
mod serve;
mod short_requests;
mod stream;
pub mod subscriptions;
#[cfg(feature = "testing")]
pub mod testing;
mod transactions;
mod waiting;
mod ws;

pub use brokers::BrokerMapListener;
pub use discovery::{Registry, RegistryError, serve_discovery};
pub use hosts::HostName;
pub use listener::Limits;
pub use mqtt_port::mqtt_port_handler;
pub use origin::Origin;
pub use serve::{ServerOptions, handler};
pub use short_requests::serve_short_requests;
pub use waiting::waiting_handler;
