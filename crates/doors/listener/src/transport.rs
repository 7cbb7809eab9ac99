//! The transport of a connection: plain TCP or TLS.

use std::io;
use std::pin::Pin;

use tls::{ServerTls, Subject};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, rustls};

use crate::Listener;
use crate::stream::linger;

/// The content type of the first TLS record.
pub const TLS_HANDSHAKE: u8 = 0x16;

/// Limit of rustls's send buffer. Small, because draining it does not count as progress for the write timeout.
const UNSENT_BYTES_MAX: usize = 32 * 1024;

#[derive(Debug, Clone)]
pub struct Tls {
    pub server: ServerTls,
    pub is_required: bool,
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
}

pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

impl Transport {
    /// Peeks at the first byte, and performs the TLS handshake if the client starts one.
    pub(crate) async fn accept(tcp: TcpStream, tls: &Tls, listener: &Listener) -> io::Result<Self> {
        let mut first = [0];
        tcp.peek(&mut first).await?;
        if first != [TLS_HANDSHAKE] {
            return Ok(Self::Plain(tcp));
        }
        let acceptor = TlsAcceptor::from(tls.server.config());
        let limit = |it: &mut rustls::ServerConnection| it.set_buffer_limit(Some(UNSENT_BYTES_MAX));
        match acceptor.accept_with(tcp, limit).into_fallible().await {
            Ok(stream) => Ok(Self::Tls(Box::new(stream))),
            Err((error, tcp)) => {
                log_failed_handshake(&tcp, &error, listener);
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
        match self {
            Self::Plain(_) => None,
            Self::Tls(stream) => Subject::of_chain(stream.get_ref().1.peer_certificates()?),
        }
    }

    pub(crate) fn io(&mut self) -> Pin<&mut dyn Io> {
        match self {
            Self::Plain(tcp) => Pin::new(tcp),
            Self::Tls(stream) => Pin::new(&mut **stream),
        }
    }

    pub(crate) fn tcp(&mut self) -> &mut TcpStream {
        match self {
            Self::Plain(tcp) => tcp,
            Self::Tls(stream) => stream.get_mut().0,
        }
    }

    pub(crate) fn has_unsent(&self) -> bool {
        matches!(self, Self::Tls(stream) if stream.get_ref().1.wants_write())
    }
}

fn log_failed_handshake(tcp: &TcpStream, error: &io::Error, listener: &Listener) {
    let client = tcp.peer_addr().map(|it| it.to_string()).unwrap_or_default();
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(why)) => {
            listener.count_refused_certificate();
            let why = format!("it {}", tls::describe(why));
            tracing::warn!(client, %why, "login failed: the client's certificate is refused");
        }
        _ => tracing::debug!(client, %error, "a TLS handshake failed"),
    }
}
