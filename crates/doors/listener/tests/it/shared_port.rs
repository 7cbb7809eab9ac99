//! Three protocols on one port.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use listener::{
    ClientKinds, Connection, LimitError, Limits, Listener, Service, SharedPort, Stream, Tls,
};
use model::limits::HTTP_CONNECTIONS_RESERVED;
use tls::{ServerFiles, ServerTls, TrustRoots};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use crate::{call, connect, identity, read_line, until_no_connections};

const CONNECT: u8 = 0x10;

/// Responds to each byte with its own name and that byte.
struct Named(&'static str);

impl Service for Named {
    async fn serve(self: Arc<Self>, mut stream: Stream, connection: Connection) {
        let is_full = self.0 == "mqtt" && connection.count_as_mqtt().is_err();
        let name = if is_full { "no mqtt" } else { self.0 };
        while let Ok(byte) = stream.read_u8().await {
            let line = format!("{name} {byte}\n");
            stream.write_all(line.as_bytes()).await.unwrap();
            stream.flush().await.unwrap();
        }
    }

    /// Keeps the extra slot until the client disconnects.
    async fn refuse(self: Arc<Self>, stream: Stream, connection: Connection, _: LimitError) {
        let name = match self.0 {
            "text" => "no text",
            "binary" => "no binary",
            _ => "no mqtt",
        };
        Arc::new(Self(name)).serve(stream, connection).await;
    }

    fn refusal(&self, _: LimitError, _: &[u8]) -> Vec<u8> {
        self.0.into()
    }

    fn clients(&self) -> ClientKinds {
        match self.0 {
            "mqtt" => ClientKinds::Mqtt,
            _ => ClientKinds::Ordinary,
        }
    }
}

fn service() -> Arc<impl Service> {
    let [text, binary, mqtt] = ["text", "binary", "mqtt"].map(|it| Arc::new(Named(it)));
    SharedPort::new(text, binary, mqtt)
}

async fn start(
    limits: Limits,
    tls: Option<Tls>,
    service: Arc<impl Service>,
) -> (Listener, SocketAddr) {
    let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let listener = Listener::new(limits, tls);
    let address = port.local_addr().unwrap();
    let accepting = listener.clone();
    tokio::spawn(async move { accepting.accept(&port, service).await });
    (listener, address)
}

fn limits(connections_max: usize, mqtt_connections_max: usize) -> Limits {
    Limits {
        connections_max,
        mqtt_connections_max,
        ..Limits::default()
    }
}

/// Returns a node's TLS settings, and a client that offers these protocols.
fn tls_pair(directory: &std::path::Path, protocols: &[&str]) -> (Tls, TlsConnector) {
    let node = identity(directory, "localhost");
    let mut config = tls::client_config(TrustRoots::File(&node.certificate), None).unwrap();
    config.alpn_protocols = protocols.iter().map(|it| Vec::from(*it)).collect();
    let files = ServerFiles {
        identity: node,
        client_authorities: None,
    };
    let tls = Tls {
        server: ServerTls::load(files).unwrap(),
        is_required: true,
    };
    (tls, TlsConnector::from(Arc::new(config)))
}

async fn listen(limits: Limits, tls: Option<Tls>) -> SocketAddr {
    start(limits, tls, service()).await.1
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
    for (first, expected) in [
        (0, "binary 0"),
        (2, "binary 2"),
        (3, "text 3"),
        (CONNECT, "mqtt 16"),
        (17, "text 17"),
    ] {
        assert_eq!(call(&mut connect(address).await, first).await, expected);
    }
}

#[tokio::test]
async fn the_first_decrypted_byte_selects_the_service_with_or_without_alpn() {
    let directory = tempfile::tempdir().unwrap();
    let (tls, connector) = tls_pair(directory.path(), &[]);
    let address = listen(Limits::default(), Some(tls)).await;
    for (first, expected) in [(0, "binary 0"), (b'G', "text 71"), (CONNECT, "mqtt 16")] {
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
    // With a free MQTT slot, the listener accepts a connection before it knows the protocol.
    for (mqtt_connections_max, to_mqtt) in [(0, "mqtt"), (1, "mqtt 16")] {
        check_full_listener(limits(1, mqtt_connections_max), to_mqtt).await;
    }
}

async fn check_full_listener(limits: Limits, to_mqtt: &str) {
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
    assert_eq!(read_line(connect_with(address, CONNECT)).await, to_mqtt);
    if limits.mqtt_connections_max == 0 {
        assert_eq!(rest(connect(address).await).await, "");
    }
}

#[tokio::test]
async fn mqtt_connections_have_their_own_limit_and_are_counted() {
    let (listener, address) = start(limits(1, 2), None, service()).await;
    let mut held = Vec::new();
    for expected in ["mqtt 16", "mqtt 16"] {
        let mut client = connect(address).await;
        assert_eq!(call(&mut client, CONNECT).await, expected);
        held.push(client);
    }
    let mut text = connect(address).await;
    assert_eq!(call(&mut text, b'G').await, "text 71");
    assert_eq!(
        (listener.connections(), listener.activities().len()),
        (3, 3)
    );
    assert_eq!(
        read_line(connect_with(address, CONNECT)).await,
        "no mqtt 16"
    );
    drop((held, text));
    until_no_connections(&listener).await;
}

#[tokio::test]
async fn more_devices_than_ordinary_slots_can_connect_before_any_sends() {
    const DEVICES: usize = 100;
    let limits = Limits {
        header_timeout: Duration::from_secs(120),
        ..limits(2, DEVICES)
    };
    let shared = start(limits, None, service()).await;
    let own = start(limits, None, Arc::new(Named("mqtt"))).await;
    for (_, address) in [shared, own] {
        let mut devices = Vec::new();
        for _ in 0..DEVICES {
            devices.push(connect(address).await);
        }
        for device in devices.iter_mut().rev() {
            assert_eq!(call(device, CONNECT).await, "mqtt 16");
        }
    }
}

#[tokio::test]
async fn a_client_may_offer_only_mqtt_and_counts_as_three_with_tls() {
    let directory = tempfile::tempdir().unwrap();
    let (tls, connector) = tls_pair(directory.path(), &["mqtt"]);
    let shared = start(limits(1, 5), Some(tls.clone()), service()).await;
    let own = start(limits(1, 5), Some(tls), Arc::new(Named("mqtt"))).await;
    for (_, address) in [shared, own] {
        let mut held = Vec::new();
        for expected in ["mqtt 16", "no mqtt 16"] {
            let handshake =
                connector.connect("localhost".try_into().unwrap(), connect(address).await);
            let mut client = handshake.await.unwrap();
            assert_eq!(client.get_ref().1.alpn_protocol(), Some(&b"mqtt"[..]));
            assert_eq!(call(&mut client, CONNECT).await, expected);
            held.push(client);
        }
    }
}

#[tokio::test]
async fn close_waits_for_mqtt_connections() {
    let (listener, address) = start(limits(1, 1), None, service()).await;
    let mut device = connect(address).await;
    assert_eq!(call(&mut device, CONNECT).await, "mqtt 16");
    let closed = async {
        listener.close().await;
        listener.connections()
    };
    let last_call = async move { call(&mut device, 0).await };
    assert_eq!(tokio::join!(closed, last_call), (0, "mqtt 0".to_owned()));
}
