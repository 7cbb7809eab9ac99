//! One connection from its first byte to its protocol.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::handler::Refusing;
use crate::protocol::{TLS_REFUSAL, starts_with_any};
use crate::socket::Socket;
use crate::stream::Stream;
use crate::{Connection, Handler, LimitError, Protocol, Reuse, http1, http2};

/// What a connection beyond the limit may ask, and how soon.
const HEALTH_CHECKS: &[&str] = &["/healthz", "/readyz", "/grpc.health.v1.Health/Check"];
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
const HEALTH_CHECKS_OF_HTTP1: [&[u8]; 4] = [
    b"GET /healthz",
    b"GET /readyz",
    b"HEAD /healthz",
    b"HEAD /readyz",
];
/// What is read of any other request, so that the client gets the refusal instead of a reset.
const REFUSED_BYTES: usize = 16 * 1024;

/// Serves a connection to its end.
pub(crate) async fn serve(
    tcp: TcpStream,
    connection: Box<Connection>,
    handler: Arc<dyn Handler>,
    reuse: Reuse,
) {
    // Boxed, because the task keeps the size of its largest step for as long as the connection lives.
    if let Some((socket, protocol)) = Box::pin(open(tcp, connection)).await {
        serve_protocol(socket, protocol, handler, reuse).await;
    }
}

/// Refuses a connection beyond the limit, but answers its health check: a monitor must not take a busy node for a dead one.
pub(crate) async fn serve_health_check(
    tcp: TcpStream,
    connection: Box<Connection>,
    door: Arc<dyn Handler>,
    why: LimitError,
) {
    let Some(mut socket) = timeout(HEALTH_CHECK_TIMEOUT, socket(tcp, connection))
        .await
        .ok()
        .flatten()
    else {
        return;
    };
    let decided = socket.look_ahead(|first| match Protocol::of(first)? {
        Protocol::Http1 => starts_with_any(first, &HEALTH_CHECKS_OF_HTTP1)
            .map(|is_check| is_check.then_some(Protocol::Http1)),
        other => Some(Some(other)),
    });
    if let Ok(Some(Some(protocol))) = timeout(HEALTH_CHECK_TIMEOUT, decided).await {
        let except = HEALTH_CHECKS;
        let handler = Arc::new(Refusing { door, why, except });
        let served = serve_protocol(socket, protocol, handler, Reuse::SingleRequest);
        let _ = timeout(2 * HEALTH_CHECK_TIMEOUT, served).await;
        return;
    }
    let mut head = Vec::with_capacity(REFUSED_BYTES);
    let _ = socket.read_buf(&mut head).now_or_never();
    let _ = socket.write_all(&http1::refusal(&*door, why, &head)).await;
}

async fn open(tcp: TcpStream, connection: Box<Connection>) -> Option<(Box<Socket>, Protocol)> {
    let mut socket = socket(tcp, connection).await?;
    let protocol = socket.look_ahead(Protocol::of).await?;
    Some((socket, protocol))
}

/// `None` if the handshake of TLS fails or takes too long, or the listener closes.
async fn socket(tcp: TcpStream, connection: Box<Connection>) -> Option<Box<Socket>> {
    // If this fails, small answers only wait a little.
    let _ = tcp.set_nodelay(true);
    let listener = &connection.listener;
    let stream = match listener.tls() {
        None => Stream::Plain(tcp),
        Some(tls) => {
            let accepted = timeout(
                listener.limits().header_timeout,
                Stream::accept(tcp, tls, listener),
            );
            tokio::select! {
                biased;
                stream = Box::pin(accepted) => stream.ok()?.ok()?,
                () = listener.closing() => return None,
            }
        }
    };
    Some(Socket::new(stream, *connection))
}

async fn serve_protocol(
    mut socket: Box<Socket>,
    protocol: Protocol,
    mut handler: Arc<dyn Handler>,
    mut reuse: Reuse,
) {
    let tls = socket.connection.listener.tls();
    if tls.is_some_and(|tls| tls.is_required) && !socket.connection.is_encrypted {
        let (door, why, except) = (handler, LimitError::PlainText, &[][..]);
        (handler, reuse) = (
            Arc::new(Refusing { door, why, except }),
            Reuse::SingleRequest,
        );
    }
    match protocol {
        Protocol::Http1 => http1::serve(socket, handler, reuse).await,
        Protocol::Http2 => Box::pin(http2::serve(socket, handler, reuse)).await,
        Protocol::Tls => {
            tracing::debug!("refused TLS, because the node has no certificate");
            // Best effort: the connection ends either way.
            let _ = socket.write_all(TLS_REFUSAL).await;
            let _ = socket.shutdown().await;
        }
    }
}
