//! Serves a text protocol and a binary protocol on one port. The client's first byte, after TLS, selects one.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::Either;
use tokio::time::timeout_at;

use crate::{Connection, LimitError, Service, Stream, TLS_HANDSHAKE};

/// The largest first byte of a binary request, which starts with its big-endian 32-bit length: below 48 MiB.
const BINARY_FIRST_BYTE_MAX: u8 = 2;
/// Time in which a connection beyond the limit must send its first byte.
const OVER_LIMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Two services on one port. Nothing is sent to a client whose protocol is unknown: a client of the binary protocol would
/// read text as a huge length.
#[derive(Debug)]
pub struct SharedPort<T, B> {
    text: Arc<T>,
    binary: Arc<B>,
}

/// A service that closes every connection without a response.
#[derive(Debug)]
pub struct ClosingService;

impl<T: Service, B: Service> SharedPort<T, B> {
    pub fn new(text: Arc<T>, binary: Arc<B>) -> Arc<Self> {
        Arc::new(Self { text, binary })
    }

    /// Not an `async fn`, which would keep the arguments in the task.
    fn dispatch(
        &self,
        first: u8,
        stream: Stream,
        connection: Connection,
    ) -> impl Future<Output = ()> + use<T, B> {
        match is_binary(first) {
            // Boxed, so that the binary service does not enlarge the tasks of idle text connections.
            true => Either::Left(Box::pin(Arc::clone(&self.binary).serve(stream, connection))),
            false => Either::Right(Arc::clone(&self.text).serve(stream, connection)),
        }
    }
}

impl<T: Service, B: Service> Service for SharedPort<T, B> {
    fn serve(self: Arc<Self>, stream: Stream, connection: Connection) -> impl Future<Output = ()> {
        let time = connection.listener.limits().header_timeout;
        // Boxed outside the `async` block, which would otherwise store both arguments for the connection's lifetime.
        let peeked = Box::pin(first_byte(stream, connection, time));
        async move {
            let Some((first, stream, connection)) = peeked.await else {
                return;
            };
            self.dispatch(first, stream, connection).await;
        }
    }

    async fn refuse(self: Arc<Self>, stream: Stream, connection: Connection, why: LimitError) {
        let Some((first, stream, connection)) =
            first_byte(stream, connection, OVER_LIMIT_TIMEOUT).await
        else {
            return;
        };
        let (text, binary) = (Arc::clone(&self.text), Arc::clone(&self.binary));
        match is_binary(first) {
            true => binary.refuse(stream, connection, why).await,
            false => text.refuse(stream, connection, why).await,
        }
    }

    fn refusal(&self, why: LimitError, received: &[u8]) -> Vec<u8> {
        match received.first() {
            None | Some(&TLS_HANDSHAKE) => Vec::new(),
            Some(first) if is_binary(*first) => self.binary.refusal(why, received),
            Some(_) => self.text.refusal(why, received),
        }
    }

    fn lifetime_max(&self) -> Option<Duration> {
        let both = self.text.lifetime_max().zip(self.binary.lifetime_max());
        both.map(|(text, binary)| text.max(binary))
    }
}

impl Service for ClosingService {
    fn serve(self: Arc<Self>, _: Stream, _: Connection) -> impl Future<Output = ()> {
        ready(())
    }

    fn lifetime_max(&self) -> Option<Duration> {
        Some(Duration::ZERO)
    }
}

const fn is_binary(first: u8) -> bool {
    first <= BINARY_FIRST_BYTE_MAX
}

/// Peeks at the first byte. Returns `None` if the client disconnects or stays silent for `time`, or the listener closes.
async fn first_byte(
    mut stream: Stream,
    connection: Connection,
    time: Duration,
) -> Option<(u8, Stream, Connection)> {
    let first = tokio::select! {
        biased;
        first = timeout_at(connection.opened + time, stream.peek()) => first.ok()?.ok()??,
        () = connection.listener.closing() => return None,
    };
    Some((first, stream, connection))
}
