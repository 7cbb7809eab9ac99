//! Reads that follow several topics and patterns with one cursor.

mod durable;
mod groups;

use std::time::Duration;

use broker::{
    Acks, Broker, Client, MultiCursor, MultiPollRequest, MultiPollResponse, MultiReadStart,
    ReadAllowance, ReadOrder, ReadStart, TopicSet,
};
use model::{ErrorCode, Mode, NodeId};
use tokio::time::timeout;

use crate::access::{ann, rule};
use crate::any_node::{led_by, spread};
use crate::calls::Calls as _;
use crate::cluster::{Hub, until_applied};
use crate::fixtures::{publish_of, texts, topic};
use crate::node::{Engine, Node};

/// Shorter than the wait of a poll, so that a missed wake-up fails the test.
const TIMEOUT: Duration = Duration::from_secs(60);
const LONG: Duration = Duration::from_secs(200);

fn set(text: &str) -> TopicSet {
    TopicSet::parse(text.split(',')).unwrap()
}

pub(crate) fn from(topics: &str, start: ReadStart) -> MultiPollRequest {
    MultiPollRequest {
        topics: set(topics),
        start: MultiReadStart::At(start),
        max_records: 100,
        max_bytes: ReadAllowance::default(),
        wait: Duration::ZERO,
        order: ReadOrder::Partition,
        prefer: None,
    }
}

/// Passes the cursor through its text, as a client does.
fn after(topics: &str, cursor: &MultiCursor) -> MultiPollRequest {
    MultiPollRequest {
        start: MultiReadStart::After(cursor.encode().parse().unwrap()),
        wait: LONG,
        ..from(topics, ReadStart::Latest)
    }
}

fn lines(polled: &MultiPollResponse) -> Vec<String> {
    let lines = polled.topics.iter().flat_map(|topic| {
        let texts = texts(&topic.records).into_iter();
        texts.map(|text| format!("{}:{text}", topic.name))
    });
    lines.collect()
}

async fn poll(client: &Client, poll: MultiPollRequest) -> MultiPollResponse {
    timeout(TIMEOUT, client.poll_topics(poll))
        .await
        .unwrap()
        .unwrap()
}

async fn latest(client: &Client, topics: &str) -> MultiCursor {
    let polled = poll(client, from(topics, ReadStart::Latest)).await;
    assert_eq!(lines(&polled), [""; 0]);
    polled.cursor
}

/// Reads `count` records. Returns them sorted by topic, and otherwise in the order of their arrival.
async fn read(
    client: &Client,
    topics: &str,
    cursor: &mut MultiCursor,
    count: usize,
) -> Vec<String> {
    let mut all = Vec::new();
    while all.len() < count {
        let polled = poll(client, after(topics, cursor)).await;
        all.extend(lines(&polled));
        *cursor = polled.cursor;
    }
    all.sort_by_key(|line| line.split(':').next().map(str::to_owned));
    all
}

async fn put(broker: &Broker, name: &str, text: &str) {
    let publish = publish_of(&topic(name), &[text]);
    broker.publish(publish, Acks::Usual).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn existing_topics_start_at_the_given_position_and_new_ones_at_their_first_record() {
    let (_hub, nodes) = Hub::without_balancer(3).await;
    let broker = &nodes[0].broker;
    let topics = "orders.*,audit";
    let old = spread(&nodes, "orders.eu", 3).await;
    for partition in 0..3 {
        broker.send_one(&old, partition, "old").await;
    }
    let mut cursor = latest(broker, topics).await;
    let waiting = read(broker, topics, &mut cursor, 1);
    let (first, ()) = tokio::join!(waiting, async {
        broker.until_waiting(1).await;
        put(&nodes[1].broker, "orders", "no match").await;
        put(&nodes[1].broker, "orders.us", "first").await;
    });
    assert_eq!(first, ["orders.us:first"]);

    // A remote partition wakes the poll, and any node continues at the cursor.
    let remote = led_by(broker, &old, NodeId(2))[0];
    let waiting = read(&nodes[1].broker, topics, &mut cursor, 1);
    let (second, _) = tokio::join!(waiting, async {
        nodes[2].until_waiting(1).await;
        broker.send_one(&old, remote, "new").await
    });
    assert_eq!(second, ["orders.eu:new"]);
    put(broker, "audit", "named").await;
    assert_eq!(
        read(&nodes[2].broker, topics, &mut cursor, 1).await,
        ["audit:named"]
    );
}

#[tokio::test(start_paused = true)]
async fn topics_are_followed_when_recreated_repartitioned_and_switched() {
    let (hub, nodes) = Hub::without_balancer(2).await;
    let broker = &nodes[0].broker;
    let name = topic("t.a");
    put(broker, "t.a", "old").await;
    put(broker, "t.b", "old").await;
    let mut cursor = latest(broker, "t.*").await;
    put(broker, "t.a", "1").await;
    broker.repartition(&name, 2).await.unwrap();
    put(broker, "t.a", "2").await;
    broker.switch(&name, Mode::Gossip, None).await;
    hub.until_switched(&nodes).await;
    put(&nodes[1].broker, "t.a", "3").await;
    broker.delete_topic(&topic("t.b")).await.unwrap();
    put(broker, "t.b", "again").await;
    let all = read(broker, "t.*", &mut cursor, 4).await;
    assert_eq!(all, ["t.a:1", "t.a:2", "t.a:3", "t.b:again"]);

    let before = cursor.entries();
    broker.delete_topic(&topic("t.b")).await.unwrap();
    put(broker, "t.a", "4").await;
    assert_eq!(read(broker, "t.*", &mut cursor, 1).await, ["t.a:4"]);
    assert!(cursor.entries() < before, "{cursor:?}");
    // Internal topics, such as those that gossip has created, match no pattern.
    let all = poll(broker, from("__*", ReadStart::Earliest)).await;
    assert_eq!(all.cursor.entries(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_stale_node_does_not_add_a_deleted_topic_to_the_cursor() {
    let (hub, nodes) = Hub::without_balancer(2).await;
    let broker = &nodes[0].broker;
    put(broker, "t.gone", "seen").await;
    until_applied(&nodes).await;
    let mut cursor = poll(broker, from("t.*", ReadStart::Earliest)).await.cursor;
    hub.set_stale(NodeId(1), true);
    broker.delete_topic(&topic("t.gone")).await.unwrap();
    let brief = MultiPollRequest {
        wait: Duration::ZERO,
        ..after("t.*", &cursor)
    };
    cursor = poll(broker, brief).await.cursor;
    assert_eq!(cursor.entries(), 0);

    let brief = MultiPollRequest {
        wait: Duration::ZERO,
        ..after("t.*", &cursor)
    };
    match nodes[1].poll_topics(brief).await {
        Ok(polled) => assert_eq!(polled.cursor.entries(), 0),
        Err(error) => assert_eq!(error.code(), ErrorCode::ClusterUnavailable),
    }
}

#[tokio::test(start_paused = true)]
async fn a_pattern_matches_only_the_topics_that_the_caller_may_read() {
    let (_hub, nodes) = Hub::without_balancer(1).await;
    let owner = &nodes[0].broker;
    put(owner, "t.open", "old").await;
    put(owner, "t.hidden", "old").await;
    let client = &ann(owner, owner, &["allow ann read topic t.open"]).await;
    let named = client
        .poll_topics(from("t.open,t.hidden", ReadStart::Latest))
        .await;
    assert_eq!(named.unwrap_err().code(), ErrorCode::NotAuthorized);
    tokio::time::sleep(Duration::from_millis(5)).await;
    let mut cursor = latest(client, "t.*").await;
    assert_eq!(cursor.entries(), latest(owner, "t.open*").await.entries());

    // A topic that existed at the start begins there once it may be read.
    put(owner, "t.hidden", "since").await;
    let (granted, ()) = tokio::join!(read(client, "t.*", &mut cursor, 1), async {
        owner.until_waiting(1).await;
        owner
            .add_rule(&rule("allow ann read topic t.hidden"))
            .await
            .unwrap();
    });
    assert_eq!(granted, ["t.hidden:since"]);

    let deny = rule("deny ann read topic t.hidden");
    let (revoked, ()) = tokio::join!(read(client, "t.*", &mut cursor, 1), async {
        owner.until_waiting(1).await;
        owner.add_rule(&deny).await.unwrap();
        put(owner, "t.hidden", "meanwhile").await;
        put(owner, "t.open", "new").await;
    });
    assert_eq!(revoked, ["t.open:new"]);
    owner.remove_rule(&deny).await.unwrap();
    assert_eq!(
        read(client, "t.*", &mut cursor, 1).await,
        ["t.hidden:meanwhile"]
    );
}

#[tokio::test(start_paused = true)]
async fn limits_apply_to_the_whole_response_and_no_topic_starves() {
    let node = Node::new(Engine::Log).await;
    let busy = node.add_topic("a", 1).await;
    let quiet = node.add_topic("b", 1).await;
    node.send(&busy, &["0123456789"; 1_000]).await;
    node.send(&quiet, &["0123456789"; 20]).await;
    let ten = MultiPollRequest {
        max_records: 10,
        ..from("*", ReadStart::Earliest)
    };
    let polled = poll(&node.broker, ten).await;
    let counts = polled.topics.iter().map(|it| it.records.len());
    assert_eq!(Vec::from_iter(counts), [5, 5]);
    let size = polled.topics[0].records[0].record.size();
    let small = MultiPollRequest {
        max_bytes: ReadAllowance::new(4 * size),
        ..from("*", ReadStart::Earliest)
    };
    assert_eq!(lines(&poll(&node.broker, small).await).len(), 4);

    let mut cursor = polled.cursor;
    let mut seen = sorted::SortedSet::new();
    for _ in 0..15 {
        let request = MultiPollRequest {
            max_records: 1,
            ..after("*", &cursor)
        };
        let polled = poll(&node.broker, request).await;
        seen.extend(lines(&polled));
        cursor = polled.cursor;
    }
    assert_eq!(seen.len(), 2, "{seen:?}");
}

#[tokio::test(start_paused = true)]
async fn an_unavailable_leader_blocks_no_other_partition() {
    let (hub, nodes) = Hub::without_balancer(3).await;
    let broker = &nodes[0].broker;
    let gone = NodeId(2);
    let name = spread(&nodes, "t.a", 3).await;
    let away = led_by(broker, &name, gone)[0];
    let there = led_by(broker, &name, NodeId(1))[0];
    let mut cursor = latest(broker, "t.*").await;
    broker.send_one(&name, away, "late").await;
    broker.send_one(&name, there, "now").await;
    hub.cut(gone, true);
    let polled = poll(broker, after("t.*", &cursor)).await;
    assert_eq!(lines(&polled), ["t.a:now"]);
    cursor = polled.cursor;
    let request = MultiPollRequest {
        wait: Duration::ZERO,
        ..after("t.*", &cursor)
    };
    let polled = poll(broker, request).await;
    let unavailable = polled
        .unavailable
        .iter()
        .map(|(name, it)| (name, it.partition.0));
    assert_eq!(Vec::from_iter(unavailable), [(&name, away)]);
    hub.cut(gone, false);
    assert_eq!(read(broker, "t.*", &mut cursor, 1).await, ["t.a:late"]);
}

#[tokio::test(start_paused = true)]
async fn a_thousand_topics_share_a_cursor_that_fits_into_a_request_head() {
    let (_hub, nodes) = Hub::without_balancer(1).await;
    let node = &nodes[0];
    let names = Vec::from_iter((0..1_000).map(|number| format!("t.{number}")));
    for name in names {
        node.add_topic(&name, 1).await;
    }
    let mut cursor = latest(&node.broker, "t.*").await;
    assert_eq!(cursor.entries(), 2_000);
    assert!(cursor.encode().len() <= model::limits::CURSOR_IN_HEAD_BYTES_MAX);
    let (one, ()) = tokio::join!(read(&node.broker, "t.*", &mut cursor, 1), async {
        node.until_waiting(1).await;
        put(&node.broker, "t.777", "x").await;
    });
    assert_eq!(one, ["t.777:x"]);
    let mut member = groups::Member::new(&node.broker, "one", "t.*");
    assert_eq!(member.read(1).await, ["t.777:x"]);
    assert_eq!(member.partitions(), 1_000);
}

#[tokio::test(start_paused = true)]
async fn polls_of_one_record_starve_no_topic() {
    for size in 1..=3 {
        let (_hub, nodes) = Hub::without_balancer(size).await;
        let broker = &nodes[0].broker;
        for name in ["t.a", "t.b"] {
            let name = spread(&nodes, name, 3).await;
            for partition in 0..3 {
                broker.send_one(&name, partition, "x").await;
            }
        }
        let mut of_first = 0;
        for _ in 0..100 {
            let one = MultiPollRequest {
                max_records: 1,
                wait: LONG,
                ..from("t.*", ReadStart::Earliest)
            };
            of_first += u32::from(lines(&poll(broker, one).await) == ["t.a:x"]);
        }
        assert!((20..=80).contains(&of_first), "{of_first} on {size} nodes");
    }
}
