//! Client connections for all doors: accepting, limits, deadlines, memory budgets and slow readers.
//!
//! A [`Listener`] accepts connections, recognises their [`Protocol`], and passes HTTP/1 requests to a door's [`Handler`].
//! The door reads bodies and keeps answers within a [`Budget`]. This crate knows neither routes nor the broker.

mod accept;
mod blocks;
mod body;
mod budget;
mod connection;
mod half_closed;
mod http1;
mod limits;
mod parking;
mod protocol;
mod readers;
mod socket;

pub use accept::{Listener, Reuse};
pub use blocks::Blocks;
pub use body::{BodyReader, Coding};
pub use budget::{Budget, PIECE_BYTES, UNCOUNTED_BYTES};
pub use connection::Connection;
pub use http1::Handler;
pub use limits::{LimitError, Limits};
pub use protocol::Protocol;
pub use readers::{ReaderSlot, Readers};
