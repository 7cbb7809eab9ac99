//! Two protocols on one port.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use listener::{Connection, LimitError, Limits, Listener, Service, SharedPort, Stream, Tls};
use model::limits::HTTP_CONNECTIONS_RESERVED;
use tls::{ServerFiles, ServerTls, TrustRoots};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use crate::{call, connect, identity, read_line};

/// Responds to each byte with its own name and that byte.
struct Named(&'static str);

impl Service for Named {
    async fn serve(self: Arc<Self>, mut stream: Stream, _connection: Connection) {
        while let Ok(byte) = stream.read_u8().await {
            let line = format!("{} {byte}\n", self.0);
            stream.write_all(line.as_bytes()).await.unwrap();
            stream.flush().await.unwrap();
        }
    }

    /// Keeps the extra slot until the client disconnects.
    async fn refuse(self: Arc<Self>, stream: Stream, connection: Connection, _: LimitError) {
        let name = if self.0 == "text" {
            "no text"
        } else {
            "no binary"
        };
        Arc::new(Self(name)).serve(stream, connection).await;
    }

    fn refusal(&self, _: LimitError, _: &[u8]) -> Vec<u8> {
        self.0.into()
    }
}

fn service() -> Arc<impl Service> {
    SharedPort::new(Arc::new(Named("text")), Arc::new(Named("binary")))
}

async fn listen(limits: Limits, tls: Option<Tls>) -> SocketAddr {
    let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = port.local_addr().unwrap();
    tokio::spawn(async move { Listener::new(limits, tls).accept(&port, service()).await });
    address
}

/// Connects and sends a byte. Blocks, so that the byte is there when the listener, on this thread, accepts the
/// connection: beyond the limit, the listener waits only briefly for it.
fn connect_with(address: SocketAddr, first: u8) -> TcpStream {
    let mut client = std::net::TcpStream::connect(address).unwrap();
    std::io::Write::write_all(&mut client, &[first]).unwrap();
    client.set_nonblocking(true).unwrap();
    TcpStream::from_std(client).unwrap()
}

async fn rest(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).await.unwrap();
    text
}

#[tokio::test]
async fn the_first_byte_selects_the_service_and_stays_in_the_stream() {
    let address = listen(Limits::default(), None).await;
    for (first, expected) in [(0, "binary 0"), (2, "binary 2"), (3, "text 3")] {
        assert_eq!(call(&mut connect(address).await, first).await, expected);
    }
}

#[tokio::test]
async fn the_first_decrypted_byte_selects_the_service_with_or_without_alpn() {
    let directory = tempfile::tempdir().unwrap();
    let node = identity(directory.path(), "localhost");
    let mut config = tls::client_config(TrustRoots::File(&node.certificate), None).unwrap();
    config.alpn_protocols.clear();
    let files = ServerFiles {
        identity: node,
        client_authorities: None,
    };
    let tls = Tls {
        server: ServerTls::load(files).unwrap(),
        is_required: true,
    };
    let address = listen(Limits::default(), Some(tls)).await;
    let connector = TlsConnector::from(Arc::new(config));
    for (first, expected) in [(0, "binary 0"), (b'G', "text 71")] {
        let handshake = connector.connect("localhost".try_into().unwrap(), connect(address).await);
        assert_eq!(call(&mut handshake.await.unwrap(), first).await, expected);
        let refused = call(&mut connect(address).await, first).await;
        assert_eq!(refused, format!("no {expected}"));
    }
}

#[tokio::test]
async fn a_silent_client_is_closed_after_the_header_timeout() {
    let limits = Limits {
        header_timeout: Duration::from_millis(50),
        ..Limits::default()
    };
    assert_eq!(rest(connect(listen(limits, None).await).await).await, "");
}

#[tokio::test]
async fn a_full_listener_refuses_each_client_in_its_own_protocol() {
    let limits = Limits {
        connections_max: 1,
        ..Limits::default()
    };
    let address = listen(limits, None).await;
    let mut held = Vec::new();
    for count in 0..=HTTP_CONNECTIONS_RESERVED {
        let mut client = connect_with(address, 0);
        let expected = if count == 0 {
            "binary 0"
        } else {
            "no binary 0"
        };
        assert_eq!(read_line(&mut client).await, expected);
        held.push(client);
    }
    for (first, expected) in [(0, "binary"), (b'G', "text"), (listener::TLS_HANDSHAKE, "")] {
        assert_eq!(rest(connect_with(address, first)).await, expected);
    }
    assert_eq!(rest(connect(address).await).await, "");
}
