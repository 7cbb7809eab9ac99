//! A conditional publish succeeds only if its key has no later record.

use std::sync::Arc;
use std::time::Duration;

use broker::{
    Acks, ChangeMode, Client, Condition, KeyVersion, Lookup, Publish, PublishError, Receipt,
};
use futures_util::future::join_all;
use model::{Mode, PartitionIndex, Record, Timestamp, TopicName};
use test_broker::until;
use tokio::time::{sleep, timeout};

use crate::access::ann;
use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::compaction::{compacted, write};
use crate::fixtures::{
    assert_code, assert_mentions, keyed, record, replicated_topic, texts, topic, topic_in_mode,
};
use crate::ids::with_id;
use crate::node::{Engine, Node, on_both_engines};

type Sent = Result<Vec<Receipt>, PublishError>;

on_both_engines!(compaction_and_a_restart_cause_no_conflict);

/// Starts three nodes with a topic of one partition. Returns its leader first.
pub(crate) async fn leader_first() -> (Arc<Hub>, Vec<ClusterNode>, TopicName) {
    let (hub, mut nodes, name) = Hub::with_topic(3, replicated_topic("t", 1, 3)).await;
    let leader = nodes[0].topic(&name).unwrap().partitions[0].leader;
    nodes.sort_by_key(|it| Some(it.id) != leader);
    (hub, nodes, name)
}

/// Publishes a value of the key "k", without a condition. Retries during a failover.
pub(crate) async fn set(client: &Client, name: &TopicName, text: &str) {
    let publish = Publish::new(name, vec![keyed("k", text)]);
    let send = async || client.publish(publish.clone(), Acks::Usual).await;
    until(send, Result::is_ok).await.unwrap();
}

pub(crate) async fn set_if(
    client: &Client,
    name: &TopicName,
    condition: Condition,
    text: &str,
) -> Sent {
    send_if(client, name, condition, vec![keyed("k", text)]).await
}

async fn send_if(
    client: &Client,
    name: &TopicName,
    condition: Condition,
    records: Vec<Record>,
) -> Sent {
    let publish = Publish::new(name, records);
    client.publish_if(publish, condition, Acks::Usual).await
}

pub(crate) async fn look_up(client: &Client, name: &TopicName) -> Lookup {
    client.last_of_key(name, &"k".into()).await.unwrap()
}

/// Returns the value of the key "k", which must be current.
pub(crate) async fn value_of(client: &Client, name: &TopicName) -> Option<String> {
    let found = look_up(client, name).await.unless_outdated().unwrap();
    texts(found.record.as_slice()).pop()
}

/// Returns the condition that the key "k" keeps the state that a lookup has found.
fn unchanged(found: &Lookup) -> Condition {
    let version = found.record.as_ref().and_then(KeyVersion::of);
    version.map_or(Condition::Absent, Condition::Version)
}

fn tombstone() -> Record {
    Record {
        value: None,
        ..keyed("k", "")
    }
}

fn identified(id: &str, text: &str) -> Vec<Record> {
    vec![Record {
        key: Some("k".into()),
        ..with_id(id, text)
    }]
}

#[tokio::test(start_paused = true)]
async fn a_version_holds_until_its_key_changes() {
    let (_hub, nodes, name) = leader_first().await;
    for node in &nodes {
        let refused = set_if(node, &name, Condition::Present, "x").await;
        assert_code!(refused, "condition_failed");
        let receipts = set_if(node, &name, Condition::Absent, "a").await.unwrap();
        assert_eq!(receipts[0].copies, 3);
        let refused = set_if(node, &name, Condition::Absent, "x").await;
        assert_code!(refused, "condition_failed");

        let first = unchanged(&look_up(node, &name).await);
        node.submit(Publish::new(&name, vec![keyed("other", "y")]))
            .await;
        set_if(node, &name, first, "b").await.unwrap();
        assert_code!(set_if(node, &name, first, "x").await, "condition_failed");

        // An equal value is a change too.
        let second = unchanged(&look_up(node, &name).await);
        set(node, &name, "b").await;
        assert_code!(set_if(node, &name, second, "x").await, "condition_failed");

        let deleted = send_if(node, &name, Condition::Present, vec![tombstone()]);
        deleted.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_increments_through_all_nodes_lose_no_update() {
    let (_hub, nodes, name) = Hub::with_topic(3, replicated_topic("t", 4, 3)).await;
    let increment = async |node: &ClusterNode| loop {
        let found = look_up(node, &name).await;
        let count = texts(found.record.as_slice()).pop();
        let next = count.map_or(0, |it| it.parse::<u32>().unwrap()) + 1;
        match set_if(node, &name, unchanged(&found), &next.to_string()).await {
            Ok(_) => break,
            refused => assert_code!(refused, "condition_failed"),
        }
    };
    join_all(nodes.iter().cycle().take(30).map(increment)).await;

    let expected = Vec::from_iter((1..=30).map(|it| it.to_string()));
    assert_eq!(texts(&nodes[0].read_all(&name).await), expected);
}

#[tokio::test(start_paused = true)]
async fn a_record_that_is_not_replicated_yet_fails_the_condition() {
    let (_hub, nodes, name) = leader_first().await;
    nodes[1].store.hold();
    let waiting = timeout(Duration::from_millis(50), set(&nodes[0], &name, "first"));
    assert!(waiting.await.is_err());

    let releasing = async {
        sleep(Duration::from_millis(200)).await;
        nodes[1].store.release();
    };
    let (refused, ()) = tokio::join!(set_if(&nodes[2], &name, Condition::Absent, "x"), releasing);
    assert_code!(refused, "condition_failed");
}

#[tokio::test(start_paused = true)]
async fn several_records_share_a_condition() {
    let (_hub, nodes, name) = leader_first().await;
    let events = |texts: [&str; 2]| texts.map(|it| keyed("k", it)).to_vec();
    let sent = send_if(&nodes[1], &name, Condition::Absent, events(["a", "b"]));
    let offsets = Vec::from_iter(sent.await.unwrap().iter().map(|it| it.offset.get()));
    assert_eq!(offsets, [0, 1]);

    let refused = send_if(&nodes[1], &name, Condition::Absent, events(["c", "d"]));
    assert_code!(refused.await, "condition_failed");
    assert_eq!(texts(&nodes[0].read_all(&name).await), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn an_id_stands_for_all_records_of_its_publish() {
    let (_hub, nodes, name) = leader_first().await;
    let send = async |others: &[&str]| {
        let mut records = identified("id", "a");
        records.extend(others.iter().map(|it| keyed("k", it)));
        send_if(&nodes[1], &name, Condition::Absent, records).await
    };
    let first = send(&["b", "c"]).await.unwrap();

    for is_in_predecessor in [false, true] {
        if is_in_predecessor {
            nodes[0].switch(&name, Mode::Leader, Some(3)).await;
            until_applied(&nodes).await;
        }
        for others in [&[][..], &["b"], &["b", "x"], &["c", "b"], &["b", "c", "d"]] {
            assert_code!(send(others).await, "id_reused");
        }
        let repeat = send(&["b", "c"]).await.unwrap();
        assert_eq!(repeat[2].offset, first[2].offset);
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_replaces_one_that_another_partition_has_from_the_future() {
    let (_hub, nodes, name) = Hub::with_topic(3, replicated_topic("t", 2, 3)).await;
    let dated = |text: &str, timestamp: Timestamp| Record {
        timestamp: Some(timestamp),
        ..keyed("k", text)
    };
    set(&nodes[0], &name, "a").await;
    let first = look_up(&nodes[0], &name).await.record.unwrap();
    let now = first.record.timestamp.unwrap();
    let ahead = Publish {
        partition: Some(PartitionIndex(1 - first.partition.0)),
        ..Publish::new(&name, vec![dated("b", now.after(Duration::from_secs(600)))])
    };
    nodes[0].submit(ahead).await;

    for node in &nodes {
        let condition = unchanged(&look_up(node, &name).await);
        let refused = send_if(node, &name, condition, vec![dated("x", now)]).await;
        assert_mentions(refused.unwrap_err(), "timestamp after");

        let text = node.id.to_string();
        let receipts = set_if(node, &name, condition, &text).await.unwrap();
        let found = look_up(node, &name).await.record.unwrap();
        assert_eq!(found.record.timestamp, Some(receipts[0].timestamp));
        assert_eq!(texts(&[found]), [text]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_condition_that_holds_in_an_empty_topic_creates_it() {
    let (node, _store) = Node::in_memory().await;
    let name = topic("new");
    let refused = set_if(&node, &name, Condition::Present, "x").await;
    assert_code!(refused, "condition_failed");
    assert!(node.topic(&name).is_err());
    set_if(&node, &name, Condition::Absent, "a").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_retry_gets_its_receipt_after_later_records_a_failover_and_growth() {
    let (hub, nodes, name) = leader_first().await;
    let send = async || {
        let sent = send_if(&nodes[1], &name, Condition::Absent, identified("id", "a"));
        let receipt = sent.await.unwrap().remove(0);
        (receipt.partition, receipt.offset)
    };
    hub.lose_answers(nodes[0].id, 1);
    let place = send().await;

    set(&nodes[2], &name, "b").await;
    assert_eq!(send().await, place);

    hub.set_down(nodes[0].id, true);
    assert_eq!(send().await, place);

    hub.set_down(nodes[0].id, false);
    let grown = nodes[1].add_partitions(&name, 7, &[], ChangeMode::Apply);
    grown.await.unwrap();
    assert_eq!(send().await, place);
    assert_eq!(texts(&nodes[1].read_all(&name).await), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_version_survives_a_failover_and_the_old_leader_accepts_nothing() {
    let (hub, nodes, name) = leader_first().await;
    set(&nodes[0], &name, "a").await;
    let condition = unchanged(&look_up(&nodes[0], &name).await);
    hub.set_down(nodes[0].id, true);

    set_if(&nodes[1], &name, condition, "b").await.unwrap();
    let refused = set_if(&nodes[0], &name, condition, "x").await;
    assert_code!(refused, "leader_unavailable");
}

async fn compaction_and_a_restart_cause_no_conflict(engine: Engine) {
    let (node, name) = compacted(engine).await;
    set(&node, &name, "old").await;
    set(&node, &name, "kept").await;
    let condition = unchanged(&look_up(&node, &name).await);
    write(&node, &name, 0..2_000).await;
    let stored = async || texts(&node.read_all(&name).await);
    until(stored, |it| it[0] == "kept").await;

    let node = node.reopen(engine).await;
    set_if(&node, &name, condition, "new").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn no_change_of_the_topic_lets_an_old_version_succeed() {
    for change in ["growth", "partitions", "mode", "deletion"] {
        let (hub, nodes, name) = leader_first().await;
        set(&nodes[0], &name, "a").await;
        let old = unchanged(&look_up(&nodes[0], &name).await);
        match change {
            "growth" => {
                let grown = nodes[0].add_partitions(&name, 7, &[], ChangeMode::Apply);
                grown.await.unwrap();
            }
            "partitions" => drop(nodes[0].switch(&name, Mode::Leader, Some(5)).await),
            "mode" => {
                nodes[0].switch(&name, Mode::Gossip, None).await;
                hub.until_switched(&nodes).await;
                nodes[0].switch(&name, Mode::Leader, None).await;
            }
            _ => {
                nodes[0].delete_topic(&name).await.unwrap();
                nodes[0].create(replicated_topic("t", 1, 3)).await;
            }
        }
        until_applied(&nodes).await;
        set(&nodes[1], &name, "b").await;
        assert_code!(set_if(&nodes[2], &name, old, "x").await, "condition_failed");

        let new = unchanged(&look_up(&nodes[2], &name).await);
        set_if(&nodes[2], &name, new, "c").await.unwrap();
        assert_eq!(value_of(&nodes[0], &name).await.unwrap(), "c", "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_from_before_a_change_is_not_absent() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    set(&nodes[0], &name, "a").await;
    nodes[1].switch(&name, Mode::Leader, Some(3)).await;
    let refused = set_if(&nodes[2], &name, Condition::Absent, "x").await;
    assert_code!(refused, "condition_failed");

    let condition = unchanged(&look_up(&nodes[2], &name).await);
    set_if(&nodes[2], &name, condition, "b").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_retry_gets_its_receipt_after_a_change_to_gossip_mode() {
    let (hub, nodes, name) = leader_first().await;
    let send = async |id| send_if(&nodes[1], &name, Condition::Absent, identified(id, "a")).await;
    let first = send("id").await.unwrap();
    nodes[0].switch(&name, Mode::Gossip, None).await;
    hub.until_switched(&nodes).await;

    assert_eq!(send("id").await.unwrap()[0].offset, first[0].offset);
    assert_mentions(send("other").await.unwrap_err(), "gossip");
}

#[tokio::test(start_paused = true)]
async fn a_condition_waits_for_the_late_messages_of_a_hub_that_missed_the_change() {
    let (hub, nodes) = Hub::of(3).await;
    let name = nodes[0]
        .create(topic_in_mode("t", Mode::Gossip, None))
        .await
        .name;
    let away = &nodes[2];
    set(&nodes[0], &name, "old").await;
    let old = unchanged(&look_up(away, &name).await);
    hub.set_down(away.id, true);
    hub.move_to_minority(away.id);
    set(away, &name, "late").await;
    nodes[0].switch(&name, Mode::Leader, Some(1)).await;
    sleep(Duration::from_secs(5)).await;

    let marks = look_up(&nodes[0], &name).await.unavailable;
    assert_mentions(&marks[0].reason, "node 2 was away");
    let refused = set_if(&nodes[0], &name, old, "x").await;
    assert_mentions(refused.unwrap_err(), "node 2 was away");

    hub.set_down(away.id, false);
    hub.return_to_majority(away.id);
    assert_code!(set_if(&nodes[0], &name, old, "x").await, "condition_failed");

    // A later outage of that hub holds nothing up, on any node.
    sleep(Duration::from_secs(5)).await;
    hub.set_down(away.id, true);
    assert_eq!(value_of(&nodes[1], &name).await.unwrap(), "late");
}

#[tokio::test(start_paused = true)]
async fn a_condition_needs_the_other_partitions_too() {
    let (hub, nodes, name) = Hub::with_topic(3, replicated_topic("t", 3, 1)).await;
    set(&nodes[0], &name, "old").await;
    let found = look_up(&nodes[0], &name).await;
    let partitions = nodes[0].topic(&name).unwrap().partitions;
    let own = found.record.as_ref().unwrap().partition.0 as usize;
    let other = &partitions[(own + 1) % 3];
    sleep(Duration::from_millis(5)).await;
    let placed = Publish {
        partition: Some(other.index),
        ..Publish::new(&name, vec![keyed("k", "new")])
    };
    nodes[0].submit(placed).await;

    hub.set_down(other.leader.unwrap(), true);
    let node = nodes.iter().find(|it| Some(it.id) != other.leader).unwrap();
    let refused = set_if(node, &name, unchanged(&found), "x").await;
    assert_code!(refused, "leader_unavailable");
}

#[tokio::test(start_paused = true)]
async fn checks_do_not_scan_the_topic() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    write(&node, &name, 0..20_000).await;
    let create = async |key: u32| {
        let records = vec![keyed(&format!("new {key}"), "v")];
        send_if(&node, &name, Condition::Absent, records)
            .await
            .unwrap();
    };
    create(0).await;

    let before = store.bytes_read();
    for key in 1..50 {
        create(key).await;
    }
    let read = store.bytes_read() - before;
    assert!(read < node.extent(&name, 0).bytes as usize / 10, "{read}");
}

#[tokio::test(start_paused = true)]
async fn a_condition_that_cannot_hold_is_refused() {
    let (_hub, nodes, name) = leader_first().await;
    let refusal = async |publish: Publish, acks: Acks| {
        let sent = nodes[1].publish_if(publish, Condition::Absent, acks);
        sent.await.unwrap_err()
    };
    let one = Publish::new(&name, vec![keyed("k", "v")]);
    let placed = Publish {
        partition: Some(PartitionIndex(0)),
        ..one.clone()
    };
    assert_mentions(refusal(placed, Acks::Usual).await, "partition");
    assert_mentions(refusal(one.clone(), Acks::Leader).await, "acks");
    for records in [vec![record("v")], vec![keyed("k", "v"), keyed("l", "v")]] {
        assert_mentions(
            refusal(Publish::new(&name, records), Acks::Usual).await,
            "key",
        );
    }

    nodes[0].switch(&name, Mode::Gossip, None).await;
    assert_mentions(refusal(one, Acks::Usual).await, "gossip");
}

#[tokio::test(start_paused = true)]
async fn a_condition_needs_the_rights_to_read_and_to_write() {
    let read = "allow ann read topic t";
    let write = "allow ann write topic t";
    for rules in [&[read][..], &[write], &[read, write]] {
        let (node, name) = Node::with_topic(Engine::Log, 1).await;
        let ann = ann(&node.broker, &node.broker, rules).await;
        match set_if(&ann, &name, Condition::Absent, "v").await {
            Ok(_) => assert_eq!(rules.len(), 2),
            refused => assert_code!(refused, "not_authorized"),
        }
        assert_eq!(node.read_all(&name).await.len(), rules.len() - 1);
    }
}
