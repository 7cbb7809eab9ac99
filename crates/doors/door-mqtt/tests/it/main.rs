//! Tests the MQTT door's timers and budgets with a real broker, over connections in memory and on [paused time](test_broker).
//! `tests/mqtt` covers the protocol, with real processes.

#![expect(
    clippy::unwrap_used,
    reason = "a test fails by panicking, and its helpers are part of it"
)]

mod decode;
mod quotas;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use broker::{BrokerOptions, Health, LoginOptions};
use bytes::BytesMut;
use door::Door;
use door_mqtt::MqttDoor;
use listener::{Limits, Listener};
use mqtt::PacketId;
use rmqtt_codec::types::{Publish, QoS};
use rmqtt_codec::v3::{Codec, Connect, Packet};
use test_broker::{TestBroker, options};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::codec::{Decoder as _, Encoder as _};

const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 1883);
const TIMEOUT: Duration = Duration::from_secs(600);

struct Server {
    node: TestBroker,
    door: Door,
    service: Arc<MqttDoor>,
}

/// A client of MQTT 3.1.1.
struct Device {
    stream: DuplexStream,
    codec: Codec,
    input: BytesMut,
}

#[tokio::test(start_paused = true)]
async fn only_keep_alive_ends_an_idle_connection() {
    let server = Server::start(options()).await;
    let (mut unlimited, _) = server.connect("unlimited", true, 0).await;
    let (mut limited, _) = server.connect("limited", true, 200).await;
    let began = Instant::now();
    assert_eq!(limited.receive().await, None);
    assert_eq!(began.elapsed().as_secs(), 300);
    unlimited.send(Packet::PingRequest).await;
    assert_eq!(unlimited.receive().await, Some(Packet::PingResponse));
}

#[tokio::test(start_paused = true)]
async fn a_connect_must_arrive_within_the_header_timeout() {
    let server = Server::start(options()).await;
    let mut device = server.open();
    let began = Instant::now();
    device
        .stream
        .write_all(b"\x10\x20\0\x04MQTT")
        .await
        .unwrap();
    assert_eq!(device.receive().await, None);
    assert_eq!(
        began.elapsed().as_secs(),
        Limits::default().header_timeout.as_secs()
    );
}

#[tokio::test(start_paused = true)]
async fn a_session_of_version_3_expires_with_the_commit_retention() {
    let commit_retention = Duration::from_secs(60);
    let server = Server::start(BrokerOptions {
        commit_retention,
        ..options()
    })
    .await;
    for (away, is_present) in [(0, false), (58, true), (58, true), (62, false)] {
        sleep(Duration::from_secs(away)).await;
        let (mut device, is_resumed) = server.connect("a", false, 0).await;
        assert_eq!(is_resumed, is_present, "after {away} s");
        device.send(Packet::Disconnect).await;
        assert_eq!(device.receive().await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_ends_once_its_disconnect_is_stored_or_after_two_seconds() {
    let server = Server::start(options()).await;
    for (disk_ms, expected_ms) in [(500, 500), (5_000, 2_000)] {
        let (mut device, _) = server.connect("a", false, 0).await;
        server.node.store.hold();
        let began = Instant::now();
        device.send(Packet::Disconnect).await;

        let closing = async {
            assert_eq!(device.receive().await, None);
            began.elapsed()
        };
        let syncing = async {
            sleep(Duration::from_millis(disk_ms)).await;
            server.node.store.release();
        };
        let (elapsed, ()) = tokio::join!(closing, syncing);
        assert_eq!(elapsed.as_millis() / 100, expected_ms / 100);
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_cannot_be_stored_is_not_acknowledged() {
    let server = Server::start(options()).await;
    let (mut device, _) = server.connect("a", true, 0).await;
    assert!(device.publish("a", vec![1]).await);
    server.node.store.set_health(Health::Full);
    assert!(!device.publish("a", vec![2]).await);
}

#[tokio::test(start_paused = true)]
async fn subscribers_that_do_not_read_give_their_memory_up() {
    const PAYLOAD_BYTES: usize = 400 << 10;
    let mut options = options();
    options.memory.deliveries = 4 * PAYLOAD_BYTES;
    let server = Server::start(options).await;
    let (mut publisher, _) = server.connect("publisher", true, 0).await;
    let mut reader = server.subscriber("reader").await;
    let mut stalled = Vec::new();
    for number in 0..12 {
        let name = format!("stalled-{number}");
        stalled.push(server.subscriber(&name).await);
        assert!(publisher.publish(&name, vec![0; PAYLOAD_BYTES]).await);
        assert!(
            publisher
                .publish("reader", vec![number; PAYLOAD_BYTES])
                .await
        );
    }
    for number in 0..12 {
        let Some(Packet::Publish(publish)) = reader.receive().await else {
            panic!("no message {number}");
        };
        assert!(
            publish.payload == vec![number; PAYLOAD_BYTES],
            "message {number}"
        );
    }
    assert!(server.door.listener().clients_cut_off() > 0);
}

impl Server {
    async fn start(options: BrokerOptions) -> Self {
        Self::with_limits(options, Limits::default()).await
    }

    async fn with_limits(options: BrokerOptions, limits: Limits) -> Self {
        let node = TestBroker::start(options).await;
        let client = node.broker.client(LoginOptions::default());
        let listener = Listener::new(limits, None);
        let door = Door::new("hark".to_owned(), ADDRESS, client, listener);
        let service = MqttDoor::new(door.clone());
        Self {
            node,
            door,
            service,
        }
    }

    fn open(&self) -> Device {
        Device {
            stream: self
                .door
                .listener()
                .connect_in_memory(ADDRESS, self.service.clone()),
            codec: Codec::default(),
            input: BytesMut::new(),
        }
    }

    /// Also returns Session Present.
    async fn connect(&self, id: &str, clean_session: bool, keep_alive: u16) -> (Device, bool) {
        let connect = Connect {
            clean_session,
            keep_alive,
            ..Connect::default()
        };
        let mut device = self.open();
        device.send(connect.client_id(id).into()).await;
        match device.receive().await {
            Some(Packet::ConnectAck(ack)) if u8::from(ack.return_code) == 0 => {
                (device, ack.session_present)
            }
            other => panic!("{other:?}"),
        }
    }

    /// Returns a client that subscribes to its own id.
    async fn subscriber(&self, id: &str) -> Device {
        let (mut device, _) = self.connect(id, true, 0).await;
        let packet_id = PacketId::MIN;
        let topic_filters = vec![(id.into(), QoS::AtLeastOnce)];
        device
            .send(Packet::Subscribe {
                packet_id,
                topic_filters,
            })
            .await;
        assert!(matches!(
            device.receive().await,
            Some(Packet::SubscribeAck { .. })
        ));
        device
    }
}

impl Device {
    async fn send(&mut self, packet: Packet) {
        let mut bytes = BytesMut::new();
        self.codec.encode(packet, &mut bytes).unwrap();
        self.stream.write_all(&bytes).await.unwrap();
    }

    /// Returns `None` once the node has closed the connection.
    async fn receive(&mut self) -> Option<Packet> {
        loop {
            if let Some((packet, _)) = self.codec.decode(&mut self.input).unwrap() {
                return Some(packet);
            }
            let read = timeout(TIMEOUT, self.stream.read_buf(&mut self.input)).await;
            if read.unwrap().unwrap() == 0 {
                return None;
            }
        }
    }

    /// Returns true if the message is acknowledged.
    async fn publish(&mut self, name: &str, payload: Vec<u8>) -> bool {
        let packet_id = PacketId::MIN;
        let publish = Publish {
            dup: false,
            retain: false,
            qos: QoS::AtLeastOnce,
            topic: name.into(),
            packet_id: Some(packet_id),
            payload: payload.into(),
            properties: None,
        };
        self.send(publish.into()).await;
        self.receive().await == Some(Packet::PublishAck { packet_id })
    }
}
