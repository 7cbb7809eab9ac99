//! Byte streams between nodes, with or without TLS.

mod capped;
mod tls_error;

use std::io;
use std::net::SocketAddr;

use rustls_pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use self::capped::CappedStream;
pub(crate) use self::tls_error::tls_error;
use crate::PeerSecurity;
use crate::error::{Rejection, RejectionCode};
use crate::handshake::{HandshakeError, close_gracefully};
use crate::security::{NODE_NAME, Tls};

const BINDING_LABEL: &[u8] = b"EXPORTER-hark-peer";

/// A connection after TLS setup and before the node handshake.
pub(crate) struct Transport {
    pub(crate) stream: Stream,
    pub(crate) certificate: Option<CertificateDer<'static>>,
    /// The TLS channel binding (exported keying material). Zeros without TLS.
    pub(crate) binding: [u8; 32],
    pub(crate) address: SocketAddr,
}

pub(crate) enum Stream {
    Plain(CappedStream<TcpStream>),
    Tls(Box<tokio_rustls::TlsStream<CappedStream<TcpStream>>>),
}

pub(crate) type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
pub(crate) type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

pub(crate) async fn connect(
    stream: TcpStream,
    security: &PeerSecurity,
) -> Result<Transport, HandshakeError> {
    let (stream, address) = prepared(stream, security)?;
    let Some(Tls { client, .. }) = &security.tls else {
        return Ok(Transport::plain(stream, address));
    };
    let name = ServerName::try_from(NODE_NAME).map_err(io::Error::other)?;
    let stream = TlsConnector::from(client.clone())
        .connect(name, stream)
        .await
        .map_err(|error| tls_error(error, security))?;
    Transport::tls(stream.into(), address)
}

pub(crate) async fn accept(
    stream: TcpStream,
    security: &PeerSecurity,
) -> Result<Transport, HandshakeError> {
    let (stream, address) = prepared(stream, security)?;
    let Some(Tls { server, .. }) = &security.tls else {
        return Ok(Transport::plain(stream, address));
    };
    let accepting = TlsAcceptor::from(server.clone()).accept(stream);
    match accepting.into_fallible().await {
        Ok(stream) => Transport::tls(stream.into(), address),
        Err((error, mut stream)) => {
            close_gracefully(&mut stream).await;
            Err(tls_error(error, security))
        }
    }
}

impl Transport {
    const fn plain(stream: CappedStream<TcpStream>, address: SocketAddr) -> Self {
        Self {
            stream: Stream::Plain(stream),
            certificate: None,
            binding: [0; 32],
            address,
        }
    }

    fn tls(
        stream: tokio_rustls::TlsStream<CappedStream<TcpStream>>,
        address: SocketAddr,
    ) -> Result<Self, HandshakeError> {
        let mut binding = [0; 32];
        let chain = match &stream {
            tokio_rustls::TlsStream::Client(stream) => {
                let connection = stream.get_ref().1;
                connection
                    .export_keying_material(&mut binding, BINDING_LABEL, None)
                    .map_err(io::Error::other)?;
                connection.peer_certificates()
            }
            tokio_rustls::TlsStream::Server(stream) => {
                let connection = stream.get_ref().1;
                connection
                    .export_keying_material(&mut binding, BINDING_LABEL, None)
                    .map_err(io::Error::other)?;
                connection.peer_certificates()
            }
        };

        let certificate = chain
            .and_then(<[_]>::first)
            .map(|certificate| certificate.clone().into_owned())
            .ok_or_else(|| {
                Rejection::ours(RejectionCode::Certificate, "no certificate was shown")
            })?;

        Ok(Self {
            stream: Stream::Tls(Box::new(stream)),
            certificate: Some(certificate),
            binding,
            address,
        })
    }
}

impl Stream {
    /// Lifts the handshake's read limit, and splits the stream for the reader and writer tasks.
    pub(crate) fn into_halves(self) -> (ReadHalf, WriteHalf) {
        match self {
            Self::Plain(stream) => {
                let (read, write) = stream.into_inner().into_split();
                (Box::new(read), Box::new(write))
            }
            Self::Tls(mut stream) => {
                stream.get_mut().0.lift();
                let (read, write) = tokio::io::split(*stream);
                (Box::new(read), Box::new(write))
            }
        }
    }
}

fn prepared(
    stream: TcpStream,
    security: &PeerSecurity,
) -> Result<(CappedStream<TcpStream>, SocketAddr), HandshakeError> {
    let address = stream.peer_addr()?;
    if !security.allows(address.ip()) {
        return Err(Rejection::ours(
            RejectionCode::Transport,
            format!(
                "{address} is on another machine, and the connection would not be protected; start both nodes with --join and the file from `hark init`"
            ),
        )
        .into());
    }
    stream.set_nodelay(true)?;
    Ok((CappedStream::new(stream), address))
}

impl AsyncRead for Stream {
    fn poll_read(
        self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
        buffer: &mut tokio::io::ReadBuf<'_>,
    ) -> std::task::Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => std::pin::Pin::new(stream).poll_read(context, buffer),
            Self::Tls(stream) => std::pin::Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
        bytes: &[u8],
    ) -> std::task::Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => std::pin::Pin::new(stream).poll_write(context, bytes),
            Self::Tls(stream) => std::pin::Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_flush(
        self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => std::pin::Pin::new(stream).poll_flush(context),
            Self::Tls(stream) => std::pin::Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(
        self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => std::pin::Pin::new(stream).poll_shutdown(context),
            Self::Tls(stream) => std::pin::Pin::new(stream).poll_shutdown(context),
        }
    }
}
