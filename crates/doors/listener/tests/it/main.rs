//! Serves a small binary protocol without HTTP: a request is one byte, and a response is one line.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod shared_port;

use std::fs::{Permissions, set_permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use listener::{Budget, Connection, LimitError, Limits, Listener, Service, Stream, Tls};
use rcgen::{CertificateParams, DnType, KeyPair};
use tls::{Identity, ServerFiles, ServerTls, TrustRoots};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

/// Requests the client's address, its encryption and the name in its certificate.
const WHOAMI: u8 = 1;
/// Reserves all request memory until the connection ends.
const RESERVE: u8 = 2;
/// Requests a response that never ends.
const FLOOD: u8 = 3;

struct Lines(Budget);

impl Service for Lines {
    async fn serve(self: Arc<Self>, mut stream: Stream, connection: Connection) {
        let mut reserved = None;
        loop {
            let request = tokio::select! {
                request = stream.read_u8() => request,
                () = connection.listener.closing() => return finish(stream, "closing").await,
            };
            let line = match request {
                Ok(WHOAMI) => {
                    let name = connection.certificate.clone().and_then(|it| it.name);
                    format!(
                        "{} {} {name:?}\n",
                        connection.client, connection.is_encrypted
                    )
                }
                Ok(RESERVE) => {
                    let all = self.0.memory().requests.bytes_max();
                    format!("{}\n", reserved.insert(self.0.reserve(all).await).is_ok())
                }
                Ok(FLOOD) => {
                    while stream.write_all(&[0; 4096]).await.is_ok() {}
                    return;
                }
                _ => return,
            };
            stream.write_all(line.as_bytes()).await.unwrap();
            stream.flush().await.unwrap();
        }
    }

    async fn refuse(self: Arc<Self>, stream: Stream, _connection: Connection, why: LimitError) {
        finish(stream, &format!("{why:?}")).await;
    }
}

async fn finish(mut stream: Stream, text: &str) {
    stream.write_all(text.as_bytes()).await.unwrap();
    stream.shutdown().await.unwrap();
}

async fn listen(limits: Limits, tls: Option<Tls>) -> (Listener, SocketAddr) {
    let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let listener = Listener::new(limits, tls);
    let address = port.local_addr().unwrap();
    let accepting = listener.clone();
    let service = Arc::new(Lines(Budget::new(&listener)));
    tokio::spawn(async move { accepting.accept(&port, service).await });
    (listener, address)
}

async fn connect(address: SocketAddr) -> TcpStream {
    TcpStream::connect(address).await.unwrap()
}

async fn call(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), request: u8) -> String {
    stream.write_u8(request).await.unwrap();
    stream.flush().await.unwrap();
    read_line(stream).await
}

async fn read_line(stream: impl AsyncRead + Unpin) -> String {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).await.unwrap();
    line.trim_end().to_owned()
}

async fn until_no_connections(listener: &Listener) {
    let closed = async {
        while listener.connections() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), closed)
        .await
        .unwrap();
}

fn identity(directory: &Path, name: &str) -> Identity {
    let pair = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    let [certificate, key] = ["crt", "key"].map(|it| directory.join(format!("{name}.{it}")));
    std::fs::write(&certificate, params.self_signed(&pair).unwrap().pem()).unwrap();
    std::fs::write(&key, pair.serialize_pem()).unwrap();
    set_permissions(&key, Permissions::from_mode(0o600)).unwrap();
    Identity { certificate, key }
}

#[tokio::test]
async fn a_service_gets_a_plain_stream_and_the_peer_address() {
    let (_, address) = listen(Limits::default(), None).await;
    let mut client = connect(address).await;
    let expected = format!("{} false None", client.local_addr().unwrap());
    assert_eq!(call(&mut client, WHOAMI).await, expected);
}

#[tokio::test]
async fn a_service_gets_the_client_certificate_and_plain_text_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let [node, ann] = ["localhost", "ann"].map(|name| identity(directory.path(), name));
    let config = tls::client_config(TrustRoots::File(&node.certificate), Some(&ann)).unwrap();
    let files = ServerFiles {
        identity: node,
        client_authorities: Some(ann.certificate),
    };
    let tls = Tls {
        server: ServerTls::load(files).unwrap(),
        is_required: true,
    };
    let (_, address) = listen(Limits::default(), Some(tls)).await;

    let tcp = connect(address).await;
    let expected = format!("{} true Some(\"ann\")", tcp.local_addr().unwrap());
    let handshake =
        TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), tcp);
    assert_eq!(call(&mut handshake.await.unwrap(), WHOAMI).await, expected);
    assert_eq!(call(&mut connect(address).await, WHOAMI).await, "PlainText");
}

#[tokio::test]
async fn connections_beyond_the_limit_are_refused_until_a_slot_is_free() {
    let limits = Limits {
        connections_max: 1,
        ..Limits::default()
    };
    let (listener, address) = listen(limits, None).await;
    let mut first = connect(address).await;
    assert!(call(&mut first, WHOAMI).await.ends_with("None"));
    let refusal = call(&mut connect(address).await, WHOAMI).await;
    assert_eq!(refusal, "Connections(1)");
    drop(first);
    until_no_connections(&listener).await;
    let mut next = connect(address).await;
    assert!(call(&mut next, WHOAMI).await.ends_with("None"));
}

#[tokio::test]
async fn connections_share_the_memory_budget() {
    let limits = Limits {
        memory_timeout: Duration::from_millis(50),
        ..Limits::default()
    };
    let (listener, address) = listen(limits, None).await;
    let mut first = connect(address).await;
    assert_eq!(call(&mut first, RESERVE).await, "true");
    assert_eq!(call(&mut connect(address).await, RESERVE).await, "false");
    drop(first);
    until_no_connections(&listener).await;
    assert_eq!(call(&mut connect(address).await, RESERVE).await, "true");
}

#[tokio::test]
async fn a_client_that_stops_reading_is_disconnected() {
    let limits = Limits {
        write_timeout: Duration::from_millis(100),
        ..Limits::default()
    };
    let (listener, address) = listen(limits, None).await;
    let mut client = connect(address).await;
    client.write_u8(FLOOD).await.unwrap();
    client.read_u8().await.unwrap();
    until_no_connections(&listener).await;
    assert_eq!(listener.clients_cut_off(), 1);
}

#[tokio::test]
async fn close_notifies_the_service_and_waits_for_its_connections() {
    let (listener, address) = listen(Limits::default(), None).await;
    let mut client = connect(address).await;
    call(&mut client, WHOAMI).await;
    let closed = async {
        listener.close().await;
        listener.connections()
    };
    let last_line = async move {
        let mut text = String::new();
        client.read_to_string(&mut text).await.unwrap();
        text
    };
    assert_eq!(tokio::join!(closed, last_line), (0, "closing".to_owned()));
}
