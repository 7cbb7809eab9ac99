//! The test fixture: a broker with its Kafka door, and a client that sends any request in any version.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker::environment::{OsEntropy, SystemClock};
use broker::{Broker, BrokerOptions, LoginOptions, NewTopic, StandaloneCluster, SwitchState};
use bytes::{BufMut as _, Bytes, BytesMut};
use door::Door;
use door_kafka::{KafkaDoor, Port};
use kafka_protocol::messages::{RequestHeader, ResponseHeader, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable as _, HeaderVersion, Request, StrBytes};
use listener::{Limits, Listener, Tls};
use seglog::{LogOptions, LogStore, RealDisk};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, timeout};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    pub(crate) broker: Broker,
    pub(crate) door: Door,
    _data: TempDir,
}

pub(crate) struct Setup {
    pub(crate) limits: Limits,
    pub(crate) broker: BrokerOptions,
    pub(crate) login: LoginOptions,
    pub(crate) tls: Option<Tls>,
}

pub(crate) struct Connection {
    pub(crate) stream: TcpStream,
    sent: i32,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            limits: Limits::default(),
            broker: BrokerOptions {
                default_copies: 1,
                initial_rebalance_delay: Duration::ZERO,
                ..BrokerOptions::default()
            },
            login: LoginOptions::default(),
            tls: None,
        }
    }
}

impl Server {
    pub(crate) async fn start() -> Self {
        Self::with(Setup::default()).await
    }

    pub(crate) async fn with(setup: Setup) -> Self {
        let data = TempDir::new().unwrap();
        let (clock, entropy) = (Arc::new(SystemClock::new()), Arc::new(OsEntropy));
        let options = LogOptions {
            journal_file_bytes: 2 << 20,
            journal_files_max: 4,
            reserve_bytes: 0,
            ..LogOptions::default()
        };
        let disk = Arc::new(RealDisk::open(data.path()).unwrap());
        let store = Arc::new(LogStore::open(disk, options, None).unwrap());
        let alone = StandaloneCluster::open(data.path(), clock.clone(), entropy.clone());
        let alone = alone.await.unwrap();
        let broker = Broker::open(data.path(), store, alone, setup.broker, clock, entropy);
        let broker = broker.await.unwrap();
        let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = port.local_addr().unwrap();
        let (client, listener) = (
            broker.client(setup.login),
            Listener::new(setup.limits, setup.tls),
        );
        let door = Door::new("hark".to_owned(), address, client, listener);
        let service = KafkaDoor::new(door.clone()).service(Port::Extra(0));
        tokio::spawn(door.clone().serve(port, service, std::future::pending()));
        Self {
            address,
            broker,
            door,
            _data: data,
        }
    }

    pub(crate) async fn connect(&self) -> Connection {
        Connection::to(self.address).await
    }

    pub(crate) async fn create_topic(&self, name: &str, partitions: u32) {
        let topic = NewTopic {
            partitions: Some(partitions),
            ..NewTopic::named(name.parse().unwrap())
        };
        self.door.client().create_topic(topic).await.unwrap();
    }

    /// Waits until the topic's predecessor is closed. A change of mode or partitions waits only three seconds for that.
    pub(crate) async fn until_switched(&self, name: &str) {
        let name: model::TopicName = name.parse().unwrap();
        until("the predecessor is closed", async || {
            let progress = self.broker.topic_progress(&name).await.unwrap();
            let nodes = progress.switch.unwrap().nodes;
            nodes.iter().all(|it| it.1 == SwitchState::Switched)
        })
        .await;
    }
}

impl Connection {
    pub(crate) async fn to(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        Self { stream, sent: 0 }
    }

    pub(crate) async fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        let id = self.send(version, request).await;
        self.receive(version, id).await
    }

    /// Sends a request, and returns its correlation id.
    pub(crate) async fn send<R: Request>(&mut self, version: i16, request: &R) -> i32 {
        self.sent += 1;
        self.send_frame(&encode(version, self.sent, request)).await;
        self.sent
    }

    pub(crate) async fn send_frame(&mut self, frame: &[u8]) {
        let mut framed = Vec::new();
        framed.put_i32(frame.len().try_into().unwrap());
        framed.put_slice(frame);
        self.stream.write_all(&framed).await.unwrap();
    }

    pub(crate) async fn receive<R: Decodable + HeaderVersion>(
        &mut self,
        version: i16,
        id: i32,
    ) -> R {
        let mut frame = self.receive_frame().await.unwrap();
        let header = ResponseHeader::decode(&mut frame, R::header_version(version)).unwrap();
        assert_eq!(header.correlation_id, id);
        let response = R::decode(&mut frame, version).unwrap();
        assert!(frame.is_empty());
        response
    }

    /// Returns the next frame, or `None` if the door closes the connection.
    pub(crate) async fn receive_frame(&mut self) -> Option<Bytes> {
        let read = async {
            let length = self.stream.read_i32().await.ok()?;
            let mut frame = vec![0; length.try_into().unwrap()];
            self.stream.read_exact(&mut frame).await.ok()?;
            Some(frame.into())
        };
        timeout(TIMEOUT, read).await.unwrap()
    }
}

pub(crate) async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition().await {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        sleep(Duration::from_millis(2)).await;
    }
}

/// Encodes a request with its header, without the length.
pub(crate) fn encode<R: Request>(version: i16, correlation_id: i32, request: &R) -> Bytes {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(text("test")));
    let mut frame = BytesMut::new();
    header
        .encode(&mut frame, R::header_version(version))
        .unwrap();
    request.encode(&mut frame, version).unwrap();
    frame.freeze()
}

pub(crate) fn text(text: &str) -> StrBytes {
    text.to_owned().into()
}

pub(crate) fn topic(name: &str) -> TopicName {
    TopicName(text(name))
}
