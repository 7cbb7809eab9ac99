//! The test fixture: a broker with its Kafka door, and a client that sends any request in any version.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker::{Acks, Broker, BrokerOptions, LoginOptions, NewTopic, Publish};
use bytes::{BufMut as _, Bytes, BytesMut};
use door::Door;
use door_kafka::{KafkaDoor, KafkaService, Port};
use kafka_protocol::messages::{RequestHeader, ResponseHeader, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable as _, HeaderVersion, Request, StrBytes};
use listener::{Limits, Listener, Tls};
use model::{PartitionIndex, Record};
use tempfile::TempDir;
use test_broker::{TestBroker, options};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::net::TcpListener;
use tokio::time::timeout;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    pub(crate) broker: Broker,
    pub(crate) cluster: Arc<broker::StandaloneCluster>,
    pub(crate) door: Door,
    service: Arc<KafkaService>,
    _data: TempDir,
}

pub(crate) struct Setup {
    pub(crate) limits: Limits,
    pub(crate) broker: BrokerOptions,
    pub(crate) login: LoginOptions,
    pub(crate) tls: Option<Tls>,
}

pub(crate) struct Connection {
    pub(crate) stream: DuplexStream,
    sent: i32,
}

impl Server {
    pub(crate) async fn start() -> Self {
        Self::with(|_| ()).await
    }

    /// Starts a server whose default settings `change` has adjusted.
    pub(crate) fn with(change: impl FnOnce(&mut Setup)) -> impl Future<Output = Self> {
        let mut setup = Setup {
            limits: Limits::default(),
            broker: options(),
            login: LoginOptions::default(),
            tls: None,
        };
        change(&mut setup);
        Self::open(setup)
    }

    /// Starts a server with the topic `t`, and connects to it.
    pub(crate) async fn with_topic(partitions: u32) -> (Self, Connection) {
        let server = Self::start().await;
        server.create_topic("t", partitions).await;
        let connection = server.connect();
        (server, connection)
    }

    async fn open(setup: Setup) -> Self {
        let TestBroker {
            broker,
            dir,
            cluster,
            ..
        } = TestBroker::start(setup.broker).await;
        let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = port.local_addr().unwrap();
        let client = broker.client(setup.login);
        let listener = Listener::new(setup.limits, setup.tls);
        let door = Door::new("hark".to_owned(), address, client, listener);
        let service = KafkaDoor::new(door.clone(), door_kafka_admin::APIS).service(Port::Extra(0));
        tokio::spawn(door.clone().serve(port, service.clone(), pending()));
        Self {
            address,
            broker,
            cluster,
            door,
            service,
            _data: dir,
        }
    }

    pub(crate) fn connect(&self) -> Connection {
        let listener = self.door.listener();
        Connection::new(listener.connect_in_memory(self.address, self.service.clone()))
    }

    pub(crate) async fn create_topic(&self, name: &str, partitions: u32) {
        let topic = NewTopic {
            partitions: Some(partitions),
            ..NewTopic::named(name.parse().unwrap())
        };
        self.door.client().create_topic(topic).await.unwrap();
    }

    /// Publishes records to the topic `t`, and returns the first offset.
    pub(crate) async fn publish(&self, partition: u32, count: usize) -> i64 {
        let publish = Publish::new(&"t".parse().unwrap(), vec![Record::default(); count]);
        let publish = publish.to(PartitionIndex(partition));
        let receipts = self.broker.publish(publish, Acks::Usual).await.unwrap();
        receipts[0].offset.to_wire()
    }

    /// Replaces the topic `t` by a successor with this many partitions.
    pub(crate) async fn repartition(&self, partitions: u32) {
        let name = "t".parse().unwrap();
        self.broker.repartition(&name, partitions).await.unwrap();
    }
}

impl Connection {
    pub(crate) fn new(stream: DuplexStream) -> Self {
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
