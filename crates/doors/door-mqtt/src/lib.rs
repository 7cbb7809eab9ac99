//! The MQTT door: versions 3.1, 3.1.1 and 5 in front of the broker. See `docs/mqtt.md`.
//!
//! ```text
//! socket ─► input ─► frame ─► decode ─► broker::MqttConnection ─► encode ─► output ─► socket
//! ```
//!
//! `handshake` handles CONNECT, and `connection` all that follows. Section numbers refer to MQTT Version 5.0.

mod connection;
mod decode;
mod encode;
mod fault;
mod frame;
mod handshake;
mod input;
mod output;
mod service;
mod throttling;

#[doc(hidden)]
pub use decode::decode_stream;
pub use service::{MqttDoor, NotReadyService};
