//! Client connections for all doors, independent of their protocol: accepting, TLS, limits, memory budgets and shutdown.
//!
//! A [`Listener`] accepts connections, reads a proxy's header, performs the [`Tls`] handshake, and passes each
//! [`Stream`] with its [`Connection`] to a [`Service`], which speaks the protocol. Requests and responses take their
//! memory from their user's [`Budget`]. [`SharedPort`] serves HTTP, Kafka's protocol and MQTT on one port.

mod accept;
mod blocks;
mod budget;
mod keepalive;
mod limits;
mod log_limit;
mod pacing;
mod proxy_protocol;
mod readers;
mod refusal;
mod registry;
mod service;
mod shared_port;
mod slots;
mod stream;
mod timer;
mod transport;
mod trusted_proxy;
mod turns;

pub use accept::Listener;
pub use blocks::BlockBuffer;
pub use budget::{Budget, PIECE_BYTES, UNCOUNTED_BYTES, UserBudgets};
pub use keepalive::Keepalive;
pub use limits::{LimitError, Limits};
pub use pacing::PAUSE_MAX;
pub use readers::{ReaderSlot, ReaderSlots};
pub use registry::{Activity, ClientInfo};
pub use service::{ClientKinds, Connection, Service};
pub use shared_port::{ClosingService, SharedPort};
pub use stream::{LINGER, Stream};
pub use timer::LazyTimer;
pub use transport::{FixedReply, TLS_HANDSHAKE, Tls, TransportOptions};
pub use trusted_proxy::{TrustedProxy, is_trusted};
