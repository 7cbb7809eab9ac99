//! Connections, sessions, subscriptions, retained names and bytes count towards their users.

mod memory;

use broker::{QuotaUpdate, UserChanges};
use quota::Quota;
use rmqtt_codec::v3::SubscribeReturnCode;

use super::*;

const PUBACK: u8 = 0x40;
const DISCONNECT: u8 = 0xE0;

struct User<'a> {
    server: &'a Server,
    token: String,
}

impl Server {
    async fn connect_with_version_5(&self) -> DuplexStream {
        let mut stream = self.open().stream;
        let (_, connack) = exchange(&mut stream, 0x10, b"\0\x04MQTT\x05\x02\0\0\0\0\0").await;
        assert_eq!(connack.get(1), Some(&0));
        stream
    }

    async fn user(&self, name: &str, quotas: &[(Quota, u64)]) -> User<'_> {
        let broker = &self.node.broker;
        let admin = UserChanges {
            password: None,
            is_admin: Some(true),
        };
        broker.add_user(name, admin).await.unwrap();
        let update = QuotaUpdate {
            user: name.to_owned(),
            changes: quotas
                .iter()
                .map(|(quota, it)| (*quota, Some(*it)))
                .collect(),
        };
        broker.update_quotas(update).await.unwrap();
        let (_, token) = broker.add_token(name, "test", None).await.unwrap();
        let token = token.exposed().to_owned();
        User {
            server: self,
            token,
        }
    }
}

impl User<'_> {
    /// Returns `None` if the node refuses the client.
    async fn connect(&self, id: &str, clean_session: bool) -> Option<Device> {
        let connect = Connect {
            clean_session,
            keep_alive: 2,
            username: Some(self.token.as_str().into()),
            ..Connect::default()
        };
        let mut device = self.server.open();
        device.send(connect.client_id(id).into()).await;
        let ack = device.receive().await;
        matches!(ack, Some(Packet::ConnectAck(it)) if u8::from(it.return_code) == 0)
            .then_some(device)
    }

    /// Leaves a session behind, and returns false if it or its subscription is refused.
    async fn store_session(&self, id: &str, filter: Option<&str>) -> bool {
        let Some(mut device) = self.connect(id, false).await else {
            return false;
        };
        let is_stored = match filter {
            Some(filter) => device.subscribe(filter).await,
            None => true,
        };
        device.send(Packet::Disconnect).await;
        assert_eq!(device.receive().await, None);
        sleep(Duration::from_millis(10)).await;
        is_stored
    }

    /// Retains messages under new names until one is refused, and returns their number.
    async fn retain_up_to(&self, prefix: &str, max: usize) -> usize {
        let mut device = self.connect(prefix, true).await.unwrap();
        for count in 0..max {
            if !device.retain(&format!("{prefix}/{count}"), vec![1]).await {
                return count;
            }
        }
        max
    }
}

impl Device {
    async fn subscribe(&mut self, filter: &str) -> bool {
        let packet_id = PacketId::MIN;
        let topic_filters = vec![(filter.into(), QoS::AtLeastOnce)];
        self.send(Packet::Subscribe {
            packet_id,
            topic_filters,
        })
        .await;
        matches!(self.receive().await, Some(Packet::SubscribeAck { status, .. }) if status != [SubscribeReturnCode::Failure])
    }

    async fn retain(&mut self, name: &str, payload: Vec<u8>) -> bool {
        let packet_id = PacketId::MIN;
        let publish = Publish {
            dup: false,
            retain: true,
            qos: QoS::AtLeastOnce,
            topic: name.into(),
            packet_id: Some(packet_id),
            payload: payload.into(),
            properties: None,
        };
        self.send(publish.into()).await;
        let mut answer = self.receive().await;
        while answer == Some(Packet::PingResponse) {
            answer = self.receive().await;
        }
        answer == Some(Packet::PublishAck { packet_id })
    }

    /// Sends 100 kB in small messages with QoS 0.
    async fn flood(&mut self, name: &str) {
        for _ in 0..500 {
            let publish = Publish {
                dup: false,
                retain: false,
                qos: QoS::AtMostOnce,
                topic: name.into(),
                packet_id: None,
                payload: vec![0; 200].into(),
                properties: None,
            };
            self.send(publish.into()).await;
        }
    }

    /// Sends a ping, and returns the time until the next PINGRESP.
    async fn ping(&mut self) -> Duration {
        let began = Instant::now();
        self.send(Packet::PingRequest).await;
        while self.receive().await.unwrap() != Packet::PingResponse {}
        began.elapsed()
    }
}

/// Publishes with QoS 1 in version 5, and returns the answer.
async fn publish_with(stream: &mut DuplexStream, name: &str, properties: &[u8]) -> (u8, Vec<u8>) {
    let length = u16::try_from(name.len()).unwrap().to_be_bytes();
    let body = [
        &length[..],
        name.as_bytes(),
        b"\0\x01",
        &with_length(properties),
    ];
    exchange(stream, 0x32, &body.concat()).await
}

/// Sends a packet, and returns the first byte and the body of the answer.
async fn exchange(stream: &mut DuplexStream, kind: u8, body: &[u8]) -> (u8, Vec<u8>) {
    stream.write_u8(kind).await.unwrap();
    stream.write_all(&with_length(body)).await.unwrap();
    let kind = stream.read_u8().await.unwrap();
    let length = stream.read_u8().await.unwrap();
    // Only a refusal has a longer body, which no test reads.
    let mut answer = vec![0; usize::from(length & 127)];
    stream.read_exact(&mut answer).await.unwrap();
    (kind, answer)
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    let mut sized = Vec::new();
    let mut rest = bytes.len();
    while rest > 127 {
        sized.push(rest.to_le_bytes()[0] | 128);
        rest >>= 7;
    }
    sized.push(rest.to_le_bytes()[0]);
    sized.extend(bytes);
    sized
}

async fn with_session_memory(bytes: usize) -> Server {
    let mut options = options();
    options.memory.sessions = bytes;
    Server::start(options).await
}

#[tokio::test(start_paused = true)]
async fn each_quota_refuses_only_what_is_new() {
    let server = Server::start(options()).await;
    let quotas = [
        Quota::Connections,
        Quota::Sessions,
        Quota::Subscriptions,
        Quota::RetainedNames,
    ];
    let ann = server.user("ann", &quotas.map(|it| (it, 2))).await;
    for (id, is_stored) in [("a", true), ("b", true), ("c", false), ("a", true)] {
        assert_eq!(ann.store_session(id, Some("f")).await, is_stored, "{id}");
    }
    for _ in 0..2 {
        assert_eq!(ann.retain_up_to("r", 3).await, 2);
        sleep(Duration::from_secs(5)).await;
    }
    let mut first = ann.connect("1", true).await.unwrap();
    assert!(first.retain("r/0", Vec::new()).await && first.retain("other", vec![1]).await);
    for (filter, is_granted) in [("x", true), ("y", true), ("z", false), ("x", true)] {
        assert_eq!(first.subscribe(filter).await, is_granted, "{filter}");
    }
    let second = ann.connect("2", true).await;
    assert!(second.is_some() && ann.connect("3", true).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn one_user_cannot_take_the_last_connections() {
    let limits = Limits {
        mqtt_connections_max: 100,
        ..Limits::default()
    };
    let server = Server::with_limits(options(), limits).await;
    let ann = server.user("ann", &[]).await;
    let bob = server.user("bob", &[]).await;
    let mut open = Vec::new();
    while let Some(device) = ann.connect(&open.len().to_string(), true).await {
        open.push(device);
    }
    assert_eq!(open.len(), 97);
    assert!(bob.connect("bob", true).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn one_user_cannot_take_the_last_memory_for_sessions_and_retained_names() {
    let server = with_session_memory(128 << 10).await;
    let ann = server.user("ann", &[]).await;
    let bob = server.user("bob", &[]).await;
    assert!((700..800).contains(&ann.retain_up_to("ann", 800).await));
    let mut refused = 0;
    for number in 0..60 {
        refused += usize::from(!ann.store_session(&format!("ann-{number}"), Some("f")).await);
    }
    assert!(refused > 0);
    // A thirty-second of the memory is left, which is 4 KiB.
    assert!(bob.store_session("bob-1", Some("f")).await);
    assert_eq!(bob.retain_up_to("bob", 5).await, 5);
    let mut reader = bob.connect("reader", true).await.unwrap();
    assert!(reader.subscribe("bob/4").await);
    assert!(matches!(reader.receive().await, Some(Packet::Publish(_))));
}

#[tokio::test(start_paused = true)]
async fn a_session_is_resumed_only_if_its_subscriptions_fit() {
    let server = with_session_memory(128 << 10).await;
    let ann = server.user("ann", &[]).await;
    // It takes half a KiB while its session is offline, and 33 KiB otherwise.
    let deep = "/".repeat(127);
    let mut resumed = Vec::new();
    for id in ["a", "b", "c", "d"] {
        assert!(ann.store_session(id, Some(&deep)).await, "{id}");
    }
    for id in ["a", "b", "c"] {
        resumed.push(ann.connect(id, false).await.unwrap());
    }
    assert!(ann.connect("d", false).await.is_none());

    resumed.clear();
    sleep(Duration::from_secs(1)).await;
    let mut device = ann.connect("d", false).await.unwrap();
    let mut publisher = ann.connect("publisher", true).await.unwrap();
    assert!(publisher.publish(&deep, vec![1]).await);
    assert!(matches!(device.receive().await, Some(Packet::Publish(_))));
}

#[tokio::test(start_paused = true)]
async fn shared_subscriptions_count_and_can_be_repeated_when_memory_is_full() {
    let server = with_session_memory(128 << 10).await;
    let (mut device, _) = server.connect("a", true, 0).await;
    for number in 0..13 {
        let is_granted = device.subscribe(&format!("$share/g/{number}")).await;
        assert_eq!(is_granted, number < 12, "{number}");
    }
    assert!(device.subscribe("$share/g/0").await);
}

#[tokio::test(start_paused = true)]
async fn packet_ids_beyond_the_receive_maximum_count() {
    let server = with_session_memory(32 << 10).await;
    let (mut device, _) = server.connect("a", true, 0).await;
    let mut open = 0_u16;
    'bursts: while open < 8192 {
        let ids = (open + 1..=open + 256).map(u16::to_be_bytes);
        let burst = Vec::from_iter(ids.flat_map(|[high, low]| [0x34, 5, 0, 1, b'a', high, low]));
        device.stream.write_all(&burst).await.unwrap();
        for _ in 0..256 {
            match device.receive().await {
                Some(Packet::PublishReceived { .. }) => open += 1,
                _ => break 'bursts,
            }
        }
    }
    // The open part of the budget holds 3,072 ids.
    assert_eq!(open, 1024 + 3072);
}

#[tokio::test(start_paused = true)]
async fn long_topic_aliases_count() {
    let server = with_session_memory(128 << 10).await;
    let mut open = Vec::new();
    for (name_bytes, answer) in [(60_000, PUBACK), (60_000, DISCONNECT), (100, PUBACK)] {
        let mut stream = server.connect_with_version_5().await;
        let name = "a".repeat(name_bytes);
        assert_eq!(
            publish_with(&mut stream, &name, b"\x23\0\x01").await.0,
            answer
        );
        open.push(stream);
    }
}

#[tokio::test(start_paused = true)]
async fn user_properties_are_refused_only_if_a_record_has_no_room_for_them() {
    let server = Server::start(options()).await;
    let mut stream = server.connect_with_version_5().await;
    let all: &[u8] = b"\x01\x01\x02\0\0\0\x09\x03\0\x01t\x08\0\x01r\x09\0\x01c";
    let none: &[u8] = &[];
    for (known, count, fits) in [(all, 1014, true), (none, 1023, false), (none, 1022, true)] {
        let properties = [known, &b"\x26\0\x01k\0\x01v".repeat(count)].concat();
        let (kind, body) = publish_with(&mut stream, "a", &properties).await;
        let is_stored = body.get(2).is_none_or(|code| *code == 0);
        assert_eq!((kind, is_stored), (PUBACK, fits), "{count}");
        assert!(fits || String::from_utf8_lossy(&body).contains("1014 always fit"));
    }
}

#[tokio::test(start_paused = true)]
async fn only_sessions_that_store_nothing_are_ended_to_make_room() {
    let server = with_session_memory(128 << 10).await;
    let ann = server.user("ann", &[]).await;
    assert!(ann.store_session("a-subscriber", Some("f")).await);
    for number in 0..300 {
        assert!(
            ann.store_session(&format!("empty-{number}"), None).await,
            "{number}"
        );
    }
    let broker = &server.node.broker;
    assert!(broker.describe_cluster().unwrap().mqtt().sessions < 250);
    assert!(broker.mqtt_session("a-subscriber").await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn rates_slow_a_client_down_and_drop_nothing() {
    const RATE: u64 = 20_000;
    let server = Server::start(options()).await;
    let ann = server.user("ann", &[(Quota::BytesInPerSecond, RATE)]).await;
    let bob = server
        .user("bob", &[(Quota::BytesOutPerSecond, 10 * RATE)])
        .await;
    let mut publisher = ann.connect("ann", true).await.unwrap();
    let began = Instant::now();
    assert!(publisher.retain("large", vec![7; 510_000]).await);
    assert_eq!(began.elapsed().as_secs(), 24);

    let mut reader = bob.connect("bob", true).await.unwrap();
    let began = Instant::now();
    assert!(reader.subscribe("large").await);
    assert!(
        matches!(reader.receive().await, Some(Packet::Publish(it)) if it.payload == vec![7; 510_000])
    );
    assert!((1400..1700).contains(&began.elapsed().as_millis()));
}

#[tokio::test(start_paused = true)]
async fn a_client_beyond_a_rate_gets_its_pings_answered_within_the_keep_alive_time() {
    const KEEP_ALIVE: Duration = Duration::from_secs(2);
    let server = Server::start(options()).await;
    let ann = server.user("ann", &[(Quota::BytesInPerSecond, 4096)]).await;
    let bob = server
        .user("bob", &[(Quota::BytesOutPerSecond, 2048)])
        .await;
    let mut publisher = ann.connect("ann", true).await.unwrap();
    publisher.flood("a").await;
    for _ in 0..10 {
        assert!(publisher.ping().await < KEEP_ALIVE);
    }

    let mut subscriber = bob.connect("bob", true).await.unwrap();
    assert!(subscriber.subscribe("b").await);
    bob.connect("source", true).await.unwrap().flood("b").await;
    for _ in 0..10 {
        sleep(Duration::from_millis(100)).await;
        assert!(subscriber.ping().await < KEEP_ALIVE);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_readers_of_large_retained_messages_delay_no_small_one() {
    const PAYLOAD_BYTES: usize = 400 << 10;
    let mut options = options();
    options.memory.deliveries = 4 * PAYLOAD_BYTES;
    let server = Server::start(options).await;
    let (mut publisher, _) = server.connect("publisher", true, 0).await;
    assert!(publisher.retain("small", vec![1]).await);
    let mut stalled = Vec::new();
    for (name, readers, copies) in [
        ("a", 20, 1),
        ("b", 1, 2),
        ("c", 1, 3),
        ("d", 1, 4),
        ("e", 1, 4),
    ] {
        assert!(publisher.retain(name, vec![0; PAYLOAD_BYTES]).await);
        for number in 0..readers {
            let (mut device, _) = server.connect(&format!("{name}{number}"), true, 0).await;
            assert!(device.subscribe(name).await);
            stalled.push(device);
        }
        sleep(Duration::from_millis(10)).await;
        let stats = server.node.broker.describe_cluster().unwrap().mqtt();
        assert_eq!(stats.delivery_bytes / PAYLOAD_BYTES, copies, "{name}");
    }
    let began = Instant::now();
    let mut reader = server.subscriber("small").await;
    assert!(matches!(reader.receive().await, Some(Packet::Publish(_))));
    assert!(began.elapsed() < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn deleting_a_user_ends_its_sessions_and_their_shared_subscriptions() {
    let server = Server::start(options()).await;
    let ann = server.user("ann", &[]).await;
    let bob = server.user("bob", &[]).await;
    assert!(ann.store_session("kept", Some("a/#")).await);
    assert!(bob.store_session("stored", Some("$share/g/a/#")).await);
    let _online = bob.connect("online", false).await.unwrap();
    let broker = &server.node.broker;
    assert_eq!(broker.groups().await.groups.len(), 1);

    broker.delete_user("bob", false).await.unwrap();
    sleep(Duration::from_secs(60)).await;
    let listed = broker
        .mqtt_sessions(Default::default(), None, 10)
        .await
        .unwrap();
    let clients = Vec::from_iter(listed.sessions.iter().map(|it| &*it.client));
    assert_eq!(clients, ["kept"]);
    assert!(broker.groups().await.groups.is_empty());
    assert!(ann.connect("stored", false).await.is_some());
}
