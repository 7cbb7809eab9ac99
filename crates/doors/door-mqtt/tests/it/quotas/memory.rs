//! One user's stalled clients keep no memory from another user.

use super::*;

const LARGE_BYTES: usize = 400 << 10;
const MODEST_BYTES: usize = 100 << 10;
/// Less than the time after which a stalled client is disconnected.
const PROMPT: Duration = Duration::from_millis(500);

#[tokio::test(start_paused = true)]
async fn half_sent_packets_delay_no_other_user() {
    let mut limits = Limits::default();
    limits.memory.requests = 8 << 20;
    let server = Server::with_limits(options(), limits).await;
    let ann = server.user("ann", &[]).await;
    let bob = server.user("bob", &[]).await;
    let mut stalled = Vec::new();
    for number in 0..40 {
        let logged_in = ann.connect(&number.to_string(), true).await.unwrap();
        // A PUBLISH and a CONNECT, each of 380,000 bytes.
        for (mut device, kind) in [(logged_in, 0x30), (server.open(), 0x10)] {
            let mut packet = vec![kind, 0xe0, 0x98, 0x17];
            packet.resize(300_000, 0);
            let _ = timeout(Duration::from_millis(5), device.stream.write_all(&packet)).await;
            stalled.push(device);
        }
    }
    assert!(server.door.budget().memory().requests.bytes() > limits.memory.requests);
    let began = Instant::now();
    let mut device = bob.connect("bob", true).await.unwrap();
    assert!(device.publish("bob", vec![0; MODEST_BYTES]).await);
    assert!(began.elapsed() < PROMPT, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn subscribers_that_do_not_read_delay_no_other_user() {
    let mut options = options();
    options.memory.deliveries = 4 * LARGE_BYTES;
    let server = Server::start(options).await;
    let ann = server.user("ann", &[]).await;
    let bob = server.user("bob", &[]).await;
    let mut publisher = bob.connect("publisher", true).await.unwrap();
    let mut stalled = Vec::new();
    for name in (0..12).map(|it| format!("large/{it}")) {
        assert!(publisher.retain(&name, vec![0; LARGE_BYTES]).await);
        let device = stalled.push_mut(ann.connect(&name, true).await.unwrap());
        assert!(device.subscribe(&name).await);
    }
    sleep(Duration::from_millis(10)).await;
    let stats = server.node.broker.describe_cluster().unwrap().mqtt();
    assert_eq!(stats.delivery_bytes / LARGE_BYTES, 5, "one is an overdraft");

    assert!(publisher.retain("retained", vec![1; MODEST_BYTES]).await);
    for (filter, name) in [
        ("retained", None),
        ("live", Some("live")),
        ("$share/g/shared", Some("shared")),
    ] {
        let began = Instant::now();
        let mut reader = bob.connect("reader", true).await.unwrap();
        assert!(reader.subscribe(filter).await);
        if let Some(name) = name {
            assert!(publisher.publish(name, vec![1; MODEST_BYTES]).await);
        }
        let received = reader.receive().await;
        assert!(matches!(received, Some(Packet::Publish(_))), "{filter}");
        assert!(began.elapsed() < PROMPT, "{filter}: {:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn the_copies_for_shared_subscriptions_stay_within_the_budget() {
    let mut options = options();
    options.memory.deliveries = 4 * LARGE_BYTES;
    let server = Server::start(options).await;
    let ann = server.user("ann", &[]).await;
    let mut members = Vec::new();
    for group in (0..12).map(|it| it.to_string()) {
        let device = members.push_mut(ann.connect(&group, true).await.unwrap());
        assert!(device.subscribe(&format!("$share/{group}/large")).await);
    }
    let mut publisher = ann.connect("publisher", true).await.unwrap();
    assert!(publisher.publish("large", vec![0; LARGE_BYTES]).await);
    sleep(PROMPT).await;
    let stats = server.node.broker.describe_cluster().unwrap().mqtt();
    assert_eq!(stats.delivery_bytes / LARGE_BYTES, 5, "one is an overdraft");
    let mut readers = tokio::task::JoinSet::new();
    for mut device in members {
        readers.spawn(async move { matches!(device.receive().await, Some(Packet::Publish(_))) });
    }
    assert_eq!(readers.join_all().await, [true; 12]);
}
