//! HTTP/1 and HTTP/2 on the connections of a [`listener`], for the HTTP and gRPC doors.
//!
//! [`HttpService`] detects a connection's [`Protocol`] and passes its requests to a door's [`Handler`]. [`BodyReader`]
//! receives request bodies within the listener's memory budget. [`websocket`] has the framing of upgraded connections.
//! This crate knows neither routes nor the broker.
//!
//! While a long poll waits, `parking.rs` keeps only the connection's socket and the request's future. See
//! `docs/decisions/2026-12-25-parked-connections.md`.

mod body;
pub mod client_headers;
mod connection;
mod half_closed;
mod handler;
mod http1;
mod http2;
mod parking;
mod protocol;
mod service;
mod socket;
pub mod websocket;

pub use body::{BodyReader, ContentCoding, gunzip};
pub use connection::Connection;
pub use handler::Handler;
pub use http2::{BodyProducer, FrameFilter, StreamingSlot};
pub use protocol::Protocol;
pub use service::{ConnectionReuse, HttpService};
