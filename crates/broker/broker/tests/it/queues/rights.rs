//! A queue's failed topic gives no access to the queue's topic.

use std::time::Duration;

use broker::{
    Acks, Client, DelayedMessage, DeliveryTime, NewQueue, Publish, QueueSettingsChange, ReadStart,
};
use model::{Header, Record};

use super::{create, take};
use crate::access::ann;
use crate::calls::Calls as _;
use crate::fixtures::{assert_code, error_code, record, topic};
use crate::node::{Engine, Node};

const SUPPORT: [&str; 4] = [
    "allow ann alter group q",
    "allow ann read topic dead",
    "allow ann write topic dead",
    "allow ann write topic archive",
];

fn with_failed_topic() -> QueueSettingsChange {
    QueueSettingsChange {
        failed_topic: Some(Some(topic("dead"))),
        ..QueueSettingsChange::default()
    }
}

async fn support(node: &Node, more: &[&str]) -> Client {
    ann(&node.broker, &node.broker, &[&SUPPORT, more].concat()).await
}

/// Returns a record with the headers of a failed message of `queue`, whose topic is "t".
fn copy_for(queue: &str) -> Record {
    let header = |(name, value): (&str, &str)| Header {
        name: format!("hark-failed-{name}").into(),
        value: Some(value.to_owned().into()),
    };
    Record {
        headers: [("queue", queue), ("topic", "t")].map(header).into(),
        ..record("copy")
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_without_a_topic_gets_a_failed_topic_only_from_a_reader_of_every_topic() {
    let cases: [(&[&str], bool); 4] = [
        (&[], false),
        (&["allow ann read topic t"], false),
        (&["allow ann read topic *", "deny ann read topic t"], false),
        (&["allow ann read topic *"], true),
    ];
    for (rules, is_allowed) in cases {
        let node = Node::new(Engine::Log).await;
        let ann = support(&node, rules).await;
        let new = |settings| NewQueue {
            name: "q".to_owned(),
            topic: None,
            settings,
        };
        if is_allowed {
            ann.create_queue(new(with_failed_topic())).await.unwrap();
            ann.configure_queue("q", with_failed_topic()).await.unwrap();
            continue;
        }
        let created = ann.create_queue(new(with_failed_topic()));
        assert_eq!(error_code!(created), "not_authorized", "{rules:?}");
        ann.create_queue(new(QueueSettingsChange::default()))
            .await
            .unwrap();
        let configured = ann.configure_queue("q", with_failed_topic());
        assert_eq!(error_code!(configured), "not_authorized", "{rules:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_writer_of_the_failed_topic_cannot_add_a_message_to_the_queue() {
    let node = Node::new(Engine::Log).await;
    node.add_topic("t", 1).await;
    create(&node.broker, with_failed_topic()).await;
    let ann = support(&node, &[]).await;
    let publish =
        |to: &str, queue| Publish::new(&topic(to), vec![record("other"), copy_for(queue)]);

    let refused = ann.publish(publish("dead", "q"), Acks::Usual).await;
    assert_code!(refused, "not_authorized");
    let refused = ann.publish_each(publish("dead", "q"), Acks::None).await;
    assert_code!(refused, "not_authorized");
    for target in ["dead", "archive"].map(topic) {
        let delayed = DelayedMessage {
            due: DeliveryTime::After(Duration::from_millis(1)),
            partition: None,
            record: copy_for("q"),
        };
        let refused = ann.schedule(&target, vec![delayed], Acks::Usual).await;
        assert_code!(refused, "not_authorized");
    }
    // The queue is hidden behind more sources than are checked.
    let decoys = (0..300).map(|n| copy_for(&format!("decoy-{n}")));
    let hidden = Publish::new(&topic("dead"), decoys.chain([copy_for("q")]).collect());
    assert_code!(ann.publish(hidden, Acks::Usual).await, "not_authorized");

    // This queue may be created while the publish is in flight.
    let early = ann.publish(publish("archive", "later"), Acks::Usual);
    assert_code!(early.await, "not_authorized");

    ann.submit(publish("archive", "q")).await;
    assert_eq!(ann.redrive("q", None).await.unwrap().count, 0);
    take(&node.broker, []).await;
}

#[tokio::test(start_paused = true)]
async fn a_writer_of_both_topics_may_publish_a_corrected_copy() {
    let node = Node::new(Engine::Log).await;
    node.add_topic("t", 1).await;
    let ann = support(
        &node,
        &["allow ann read topic t", "allow ann write topic t"],
    )
    .await;
    let new = NewQueue {
        name: "q".to_owned(),
        topic: Some((topic("t"), ReadStart::Earliest)),
        settings: with_failed_topic(),
    };
    ann.create_queue(new).await.unwrap();
    let copy = Publish::new(&topic("dead"), vec![copy_for("q")]);
    ann.submit(copy).await;
    assert_eq!(ann.redrive("q", None).await.unwrap().count, 1);
    take(&node.broker, ["copy"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_denial_of_the_queues_topic_covers_the_failed_topic_unless_a_rule_names_that() {
    let all = "allow ann read topic *";
    let denial = "deny ann read topic t";
    let cases: [(&[&str], bool); 3] = [
        (&[all, "deny ann write topic t"], true),
        (&[all, denial], false),
        (&["allow ann read topic dead", denial], true),
    ];
    for (rules, is_allowed) in cases {
        let node = Node::new(Engine::Log).await;
        node.add_topic("t", 1).await;
        let new = NewQueue {
            name: "q".to_owned(),
            topic: Some((topic("t"), ReadStart::Earliest)),
            settings: with_failed_topic(),
        };
        node.broker.create_queue(new).await.unwrap();
        let ann = ann(&node.broker, &node.broker, rules).await;
        let dead = topic("dead");
        assert_eq!(ann.last(&dead).await.is_ok(), is_allowed, "{rules:?}");
    }
}
