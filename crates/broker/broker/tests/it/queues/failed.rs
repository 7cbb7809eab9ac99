//! Failed messages, and the failed topic.

use broker::{
    Broker, LeaseError, MessageQuery, MessageState, NewTopic, QueueMessage, QueueSettingsChange,
    TopicKind, Verdict,
};
use model::PartitionIndex;

use super::{HOUR, ack, answer, create, send, take, until_queue};
use crate::calls::Calls as _;
use crate::fixtures::{assert_code, message_limit, new_topic, offset, texts, topic};
use crate::node::{Engine, Node};

pub(super) const REJECT: Verdict = Verdict::Reject { reason: None };

pub(super) fn with_failed_topic() -> QueueSettingsChange {
    QueueSettingsChange {
        max_attempts: Some(Some(2)),
        failed_topic: Some(Some(topic("dead"))),
        ..QueueSettingsChange::default()
    }
}

/// Lists the failed messages in pages of one.
pub(super) async fn failed(broker: &Broker) -> Vec<QueueMessage> {
    let mut all = Vec::new();
    let mut after = None;
    loop {
        let query = MessageQuery {
            group: "q".to_owned(),
            state: Some(MessageState::Failed),
            after,
            max: 1,
        };
        let page = broker.queue_messages(query).await.unwrap();
        all.extend(page.messages);
        after = page.next;
        if after.is_none() {
            return all;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_whose_leases_keep_expiring_fails_and_releases_its_key() {
    let node = Node::new(Engine::Log).await;
    send(&node.broker, &["a1", "a2"]).await;
    create(&node.broker, with_failed_topic()).await;
    for attempt in 1..=2 {
        let [job] = take(&node.broker, ["a1"]).await;
        assert_eq!(job.attempt, attempt);
        node.clock.pass(HOUR);
    }
    take(&node.broker, ["a2"]).await;
    until_queue(&node.broker, |it| it.totals.in_failed_topic == 1).await;
    let [listed] = failed(&node.broker).await.try_into().unwrap();
    assert_eq!(
        (listed.attempts, listed.reason.as_deref()),
        (2, Some("the lease expired"))
    );

    let node = node.reopen(Engine::Log).await;
    take(&node.broker, []).await;
    until_queue(&node.broker, |it| it.open.failed == 0).await;
    assert_eq!(texts(&node.read_all(&topic("dead")).await), ["a1"]);
}

#[tokio::test(start_paused = true)]
async fn a_redrive_delivers_deleted_messages_without_republishing_them() {
    let node = Node::new(Engine::Log).await;
    let broker = &node.broker;
    let name = node.add_topic("t", 1).await;
    node.send(&topic("dead"), &["from another publisher"]).await;
    create(broker, with_failed_topic()).await;
    send(broker, &["a1", "b1"]).await;
    let originals = take(broker, ["a1", "b1"]).await;
    for job in &originals {
        answer(broker, job, REJECT).await.unwrap();
    }
    until_queue(broker, |it| it.totals.in_failed_topic == 2).await;
    broker
        .delete_before(&name, PartitionIndex(0), offset(2))
        .await;
    send(broker, &["a2"]).await;
    let [a2] = take(broker, ["a2"]).await;

    assert_eq!(broker.redrive("q", None).await.unwrap().count, 2);
    let [b1] = take(broker, ["b1"]).await;
    assert_eq!((&b1.delivered, b1.attempt), (&originals[1].delivered, 1));
    let answered = answer(broker, &originals[1], Verdict::Ack).await;
    assert_eq!(answered, Err(LeaseError::Ended));
    ack(broker, &a2).await;
    take(broker, ["a1"]).await;
    assert_eq!(failed(broker).await, []);
    assert_eq!(texts(&node.read_all(&name).await), ["a2"]);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_too_large_to_copy_stays_and_holds_back_no_other() {
    let node = Node::new(Engine::Log).await;
    let broker = &node.broker;
    let large = "a".repeat(1_000);
    node.add_topic_with("dead", 1, message_limit(500)).await;
    send(broker, &[&large]).await;
    send(broker, &["b"]).await;
    create(broker, with_failed_topic()).await;
    for job in take(broker, [&large, "b"]).await {
        answer(broker, &job, REJECT).await.unwrap();
    }
    until_queue(broker, |it| {
        it.totals.in_failed_topic == 1 && it.copy_error.is_some()
    })
    .await;
    let places = failed(broker)
        .await
        .into_iter()
        .map(|it| it.is_in_failed_topic);
    assert_eq!(Vec::from_iter(places), [false, true]);
    assert_eq!(broker.redrive("q", None).await.unwrap().count, 2);
    take(broker, [&large, "b"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_listed_copy_has_the_times_of_its_publish_and_of_its_failure() {
    let node = Node::new(Engine::Log).await;
    create(&node.broker, with_failed_topic()).await;
    send(&node.broker, &["a"]).await;
    node.clock.pass(HOUR);
    let [job] = take(&node.broker, ["a"]).await;
    let before = node.broker.now();
    answer(&node.broker, &job, REJECT).await.unwrap();
    until_queue(&node.broker, |it| it.totals.in_failed_topic == 1).await;
    let after = node.broker.now();
    node.clock.pass(HOUR);
    let [listed] = failed(&node.broker).await.try_into().unwrap();
    let record = listed.record.unwrap();
    assert_eq!(record.timestamp, job.delivered.record.timestamp);
    let failed_at = broker::failure_fact(&record, "at").unwrap();
    assert!((before.as_millis()..=after.as_millis()).contains(&failed_at));
}

/// Starts a node whose queue has moved "a" to its failed topic.
async fn with_one_copy(settings: QueueSettingsChange) -> Node {
    let node = Node::new(Engine::Log).await;
    create(&node.broker, settings).await;
    send(&node.broker, &["a"]).await;
    let [job] = take(&node.broker, ["a"]).await;
    answer(&node.broker, &job, REJECT).await.unwrap();
    until_queue(&node.broker, |it| it.totals.in_failed_topic == 1).await;
    node
}

#[tokio::test(start_paused = true)]
async fn the_failed_topic_changes_only_when_no_message_would_be_stranded() {
    let node = with_one_copy(with_failed_topic()).await;
    let change_to = |name: Option<&str>| {
        let change = QueueSettingsChange {
            failed_topic: Some(name.map(topic)),
            ..QueueSettingsChange::default()
        };
        node.configure_queue("q", change)
    };
    assert_code!(change_to(None).await, "invalid_setting");
    assert_code!(change_to(Some("other")).await, "invalid_setting");
    change_to(Some("dead")).await.unwrap();
    assert_eq!(node.redrive("q", None).await.unwrap().count, 1);
    change_to(None).await.unwrap();
    take(&node.broker, ["a"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_backlog_leaves_room_for_a_redrive() {
    let settings = QueueSettingsChange {
        max_open: Some(Some(4)),
        ..with_failed_topic()
    };
    let node = with_one_copy(settings).await;
    // Ends the read that was planned before the message failed.
    take(&node.broker, []).await;
    send(&node.broker, &["b", "c", "d", "e", "f", "g"]).await;
    until_queue(&node.broker, |it| it.open.ready > 0).await;
    assert_eq!(node.redrive("q", None).await.unwrap().count, 1);
}

#[tokio::test(start_paused = true)]
async fn a_compacted_topic_gets_no_failed_messages() {
    let node = Node::new(Engine::Log).await;
    let broker = &node.broker;
    let dead = node.add_topic("dead", 1).await;
    send(broker, &["a1"]).await;
    let [job] = take(broker, ["a1"]).await;
    broker.set_compaction(&dead, true).await.unwrap();
    assert_code!(
        broker.configure_queue("q", with_failed_topic()).await,
        "invalid_setting"
    );

    broker.set_compaction(&dead, false).await.unwrap();
    broker
        .configure_queue("q", with_failed_topic())
        .await
        .unwrap();
    // A new topic of that name has escaped both checks.
    broker.delete_topic(&dead).await.unwrap();
    broker
        .create(NewTopic {
            kind: TopicKind::Compacted,
            ..new_topic("dead", 1)
        })
        .await;
    answer(broker, &job, REJECT).await.unwrap();
    until_queue(broker, |it| it.open.failed == 1 && it.copy_error.is_some()).await;
    assert_eq!(node.read_all(&dead).await, []);
}
