//! Serves HTTP as a service of the listener. It detects the HTTP version, and refuses connections with a proper HTTP
//! response.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use hyper::Version;
use listener::{Connection, LimitError, Service, Stream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::handler::RefusingHandler;
use crate::protocol::{TLS_REFUSAL, starts_with_any};
use crate::socket::Socket;
use crate::{Handler, Protocol, http1, http2};

/// Maximum lifetime of a connection that serves a single request.
const SINGLE_REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The time that a connection beyond the connection limit has to begin a health check request. After that it is
/// refused.
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of bytes of a refused request that are read, so that the client receives the refusal instead of a TCP
/// reset.
const REFUSED_BYTES: usize = 16 * 1024;

pub struct HttpService {
    handler: Arc<dyn Handler>,
    reuse: ConnectionReuse,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionReuse {
    /// A connection serves any number of requests. Clients beyond the connection limit are refused.
    KeepAlive,
    /// A connection serves one short request. Clients beyond the connection limit wait.
    SingleRequest,
}

impl HttpService {
    pub fn new(handler: Arc<dyn Handler>, reuse: ConnectionReuse) -> Arc<Self> {
        Arc::new(Self { handler, reuse })
    }

    /// Serves a connection that exceeds the connection limit. It is refused unless its request is a health check.
    async fn serve_health_check(&self, mut socket: Box<Socket>, why: LimitError) {
        let paths = self.handler.health_paths(Version::HTTP_11);
        let request_lines: Vec<_> = paths
            .iter()
            .flat_map(|path| [format!("GET {path}"), format!("HEAD {path}")])
            .collect();
        let decided = socket.look_ahead(|first| match Protocol::of(first)? {
            Protocol::Http1 => starts_with_any(first, &request_lines)
                .map(|is_check| is_check.then_some(Protocol::Http1)),
            other => Some(Some(other)),
        });

        if let Ok(Some(Some(protocol))) = timeout(HEALTH_CHECK_TIMEOUT, decided).await {
            let handler = match protocol {
                _ if socket.connection.lacks_required_tls() => {
                    self.refusing(LimitError::PlainText, Vec::new())
                }
                Protocol::Http2 => self.refusing(why, self.handler.health_paths(Version::HTTP_2)),
                _ => self.refusing(why, paths),
            };
            let served = serve_protocol(socket, protocol, handler, ConnectionReuse::SingleRequest);
            let _ = timeout(2 * HEALTH_CHECK_TIMEOUT, served).await;
            return;
        }

        let mut head = Vec::with_capacity(REFUSED_BYTES);
        let _ = socket.read_buf(&mut head).now_or_never();
        let _ = socket
            .write_all(&http1::refusal(&*self.handler, why, &head))
            .await;
    }

    fn refusing(&self, why: LimitError, except: Vec<&'static str>) -> Arc<dyn Handler> {
        let door = Arc::clone(&self.handler);
        Arc::new(RefusingHandler { door, why, except })
    }
}

impl fmt::Debug for HttpService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HttpService").field(&self.reuse).finish()
    }
}

impl Service for HttpService {
    fn serve(self: Arc<Self>, stream: Stream, connection: Connection) -> impl Future<Output = ()> {
        // Built outside the `async` block, which would otherwise store both arguments for the connection's lifetime.
        let mut socket = Socket::new(stream, connection);
        async move {
            let Some(protocol) = Box::pin(socket.look_ahead(Protocol::of)).await else {
                return;
            };
            serve_protocol(socket, protocol, Arc::clone(&self.handler), self.reuse).await;
        }
    }

    fn refuse(
        self: Arc<Self>,
        stream: Stream,
        connection: Connection,
        why: LimitError,
    ) -> impl Future<Output = ()> {
        let mut socket = Socket::new(stream, connection);
        let refused = async move {
            if why != LimitError::PlainText {
                self.serve_health_check(socket, why).await;
            } else if let Some(protocol) = socket.look_ahead(Protocol::of).await {
                let handler = self.refusing(why, Vec::new());
                serve_protocol(socket, protocol, handler, ConnectionReuse::SingleRequest).await;
            }
        };
        refused.boxed()
    }

    fn refusal(&self, why: LimitError, received: &[u8]) -> Vec<u8> {
        http1::refusal(&*self.handler, why, received)
    }

    fn lifetime_max(&self) -> Option<Duration> {
        (self.reuse == ConnectionReuse::SingleRequest).then_some(SINGLE_REQUEST_TIMEOUT)
    }
}

async fn serve_protocol(
    mut socket: Box<Socket>,
    protocol: Protocol,
    handler: Arc<dyn Handler>,
    reuse: ConnectionReuse,
) {
    match protocol {
        Protocol::Http1 => http1::serve(socket, handler, reuse).await,
        Protocol::Http2 => http2::serve(socket, handler, reuse).await,
        Protocol::Tls => {
            let connection = &socket.connection;
            connection.listener.report_unexpected_tls(connection.client);
            let _ = socket.write_all(TLS_REFUSAL).await;
            let _ = socket.shutdown().await;
        }
    }
}
