//! WebSocket (RFC 6455): the [`frame`] format, and a [`BinaryStream`] for subprotocols that carry a stream of bytes.

mod decoder;
pub mod frame;
mod stream;

use std::fmt::Debug;
use std::sync::Arc;

use futures_util::future::BoxFuture;

pub use self::decoder::{BinaryDecoder, InputEnd};
pub use self::stream::BinaryStream;
use crate::Connection;

/// The server of a subprotocol, to which a door hands a connection after its upgrade.
pub trait BinaryService: Debug + Send + Sync {
    /// Serves a connection until it ends. `forwarded_for` has the `x-forwarded-for` values of the upgrade request.
    fn serve(
        self: Arc<Self>,
        stream: BinaryStream,
        connection: Arc<Connection>,
        forwarded_for: Vec<Vec<u8>>,
    ) -> BoxFuture<'static, ()>;
}
