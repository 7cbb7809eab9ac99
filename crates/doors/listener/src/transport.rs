//! The transport of a connection: plain TCP, TLS, or a pipe in memory for tests.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use tls::{ServerTls, Subject};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, rustls};

use crate::slots::ConnectionSlot;
use crate::stream::linger;
use crate::{ClientKinds, Listener, TrustedProxy, is_trusted, proxy_protocol};

/// The first byte that a TLS client sends: the content type of a handshake record.
pub const TLS_HANDSHAKE: u8 = 0x16;

/// The size limit of rustls's send buffer. It is small, because draining that buffer does not count as progress for the
/// write timeout.
const UNSENT_BYTES_MAX: usize = 32 * 1024;

/// The options for the steps that may precede a connection's protocol: a PROXY header, TLS, and a [`FixedReply`]
/// that the listener sends by itself.
#[derive(Debug, Clone, Default)]
pub struct TransportOptions {
    /// The proxies that may send a PROXY protocol header.
    pub proxies: Vec<TrustedProxy>,
    pub tls: Option<Tls>,
    pub fixed_reply: Option<FixedReply>,
}

/// A fixed request and its reply. A [`SharedPort`](crate::SharedPort) responds to it itself, without TLS or a login.
#[derive(Debug, Clone)]
pub struct FixedReply {
    pub request: &'static [u8],
    pub response: String,
}

#[derive(Debug, Clone)]
pub struct Tls {
    pub server: ServerTls,
    pub is_required: bool,
}

impl TransportOptions {
    /// Returns true if a connection from `peer` may begin with a PROXY header or a TLS handshake, and so needs
    /// [`Transport::accept`].
    pub(crate) fn apply_to(&self, peer: SocketAddr) -> bool {
        self.tls.is_some() || is_trusted(&self.proxies, peer.ip())
    }
}

impl Tls {
    /// Returns the TLS mode as the status APIs name it.
    pub const fn mode(tls: Option<&Self>) -> &'static str {
        match tls {
            None => "off",
            Some(tls) if tls.is_required => "required",
            Some(_) => "optional",
        }
    }
}

#[derive(Debug)]
pub(crate) enum Transport {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
    /// An in-memory pipe, buffered so that it can be peeked, and the address to report as its local address.
    #[cfg(feature = "testing")]
    Memory(Box<(tokio::io::BufReader<tokio::io::DuplexStream>, SocketAddr)>),
}

pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

impl Transport {
    /// Replaces `client` with the address in a trusted proxy's header, if there is one, and performs the TLS handshake
    /// if the client starts one.
    pub(crate) async fn accept(
        mut tcp: TcpStream,
        client: &mut SocketAddr,
        clients: ClientKinds,
        listener: &Listener,
        slot: &ConnectionSlot,
    ) -> io::Result<Self> {
        let options = listener.transport_options();
        if is_trusted(&options.proxies, client.ip()) {
            *client =
                proxy_protocol::receive(&mut tcp, *client, listener.refused_headers()).await?;
        }

        let Some(tls) = &options.tls else {
            return Ok(Self::Plain(tcp));
        };
        let mut first = [0];
        tcp.peek(&mut first).await?;
        if first != [TLS_HANDSHAKE] {
            return Ok(Self::Plain(tcp));
        }
        if !slot.cover_tls() {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }

        let mut config = tls.server.config();
        if clients == ClientKinds::Mqtt {
            // Do not offer HTTP/2. A browser may otherwise choose it for a WebSocket, but this port supports the
            // upgrade only on HTTP/1.1.
            Arc::make_mut(&mut config)
                .alpn_protocols
                .retain(|it| it != b"h2");
        }

        let acceptor = TlsAcceptor::from(config);
        let limit = |it: &mut rustls::ServerConnection| it.set_buffer_limit(Some(UNSENT_BYTES_MAX));
        match acceptor.accept_with(tcp, limit).into_fallible().await {
            Ok(stream) => Ok(Self::Tls(Box::new(stream))),
            Err((error, tcp)) => {
                log_failed_handshake(*client, &error, listener);
                // Closing with unread input would reset the connection before the client has read the TLS alert.
                linger(tcp).await;
                Err(error)
            }
        }
    }

    pub(crate) const fn is_encrypted(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    pub(crate) fn certificate(&self) -> Option<Subject> {
        Subject::of_chain(self.tls()?.peer_certificates()?)
    }

    pub(crate) fn tls(&self) -> Option<&rustls::ServerConnection> {
        let Self::Tls(stream) = self else { return None };
        Some(stream.get_ref().1)
    }

    pub(crate) fn io(&mut self) -> Pin<&mut dyn Io> {
        match self {
            Self::Plain(tcp) => Pin::new(tcp),
            Self::Tls(stream) => Pin::new(&mut **stream),
            #[cfg(feature = "testing")]
            Self::Memory(pipe) => Pin::new(&mut pipe.0),
        }
    }

    /// Returns the underlying stream, bypassing TLS.
    pub(crate) fn raw_io(&mut self) -> Pin<&mut dyn Io> {
        match self {
            Self::Tls(stream) => Pin::new(stream.get_mut().0),
            other => other.io(),
        }
    }

    pub(crate) fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Self::Plain(tcp) => Some(tcp),
            Self::Tls(stream) => Some(stream.get_ref().0),
            #[cfg(feature = "testing")]
            Self::Memory(_) => None,
        }
    }

    pub(crate) fn has_unsent(&self) -> bool {
        self.tls().is_some_and(|tls| tls.wants_write())
    }
}

fn log_failed_handshake(client: SocketAddr, error: &io::Error, listener: &Listener) {
    let client = client.to_string();
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(why)) => {
            listener.count_refused_certificate();
            let why = format!("it {}", tls::describe(why));
            tracing::warn!(client, %why, "login failed: the client's certificate is refused");
        }
        _ if listener.failed_handshakes().admit() => {
            tracing::info!(client, %error, "a TLS handshake failed");
        }
        _ => {}
    }
}
