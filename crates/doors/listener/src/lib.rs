//! Client connections for all doors: accepting, limits, deadlines, memory budgets and slow readers.
//!
//! A [`Listener`] accepts connections, opens [`Tls`], recognises their [`Protocol`], and passes requests of HTTP/1 and
//! HTTP/2 to a door's [`Handler`].
//! The door reads bodies and keeps answers within a [`Budget`]. This crate knows neither routes nor the broker.

mod accept;
mod blocks;
mod body;
mod budget;
mod connection;
mod half_closed;
mod handler;
mod http1;
mod http2;
mod keepalive;
mod limits;
mod parking;
mod protocol;
mod readers;
mod serve;
mod socket;
mod stream;

pub use accept::{Listener, Reuse};
pub use blocks::Blocks;
pub use body::{BodyReader, Coding, gunzip};
pub use budget::{Budget, PIECE_BYTES, UNCOUNTED_BYTES};
pub use connection::Connection;
pub use handler::Handler;
pub use http2::{FrameFilter, StreamingSlot};
pub use keepalive::Keepalive;
pub use limits::{LimitError, Limits};
pub use protocol::Protocol;
pub use readers::{ReaderSlot, Readers};
pub use stream::Tls;
