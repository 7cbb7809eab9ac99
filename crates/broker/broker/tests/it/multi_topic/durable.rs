//! Retention by consumption waits for a group that has subscribed to a topic, but has not polled it.

use std::time::Duration;

use broker::{Broker, Client, GroupPollRequest, NewTopic};
use model::Mode;
use test_broker::until;
use tokio::time::sleep;

use super::groups::Member;
use super::{put, set};
use crate::access::ann;
use crate::calls::Calls as _;
use crate::cluster::{Hub, until_applied};
use crate::fixtures::{group_poll, subscription, three_replicas, topic, topic_in_mode};
use crate::node::{Engine, Node};

/// Longer than a member's session, and than the interval between two deletions.
const PAUSE: Duration = Duration::from_secs(400);

async fn create(broker: &Broker, name: &str, mode: Mode) {
    let new = NewTopic {
        deletes_consumed: true,
        partitions: (mode == Mode::Leader).then_some(1),
        ..topic_in_mode(name, mode, None)
    };
    broker.create_topic(new).await.unwrap();
}

/// Publishes a message to each topic, and lets another group finish it. Returns the topics that still have it after a while.
async fn kept<'a>(broker: &Broker, names: &[&'a str]) -> Vec<&'a str> {
    for name in names {
        put(broker, name, "job").await;
        let poll = GroupPollRequest {
            group: "other".to_owned(),
            auto_commit: true,
            ..group_poll(&topic(name), name)
        };
        let finish = async || broker.poll_group(poll.clone()).await;
        until(finish, |it| !it.polled.records.is_empty()).await;
    }
    sleep(PAUSE).await;
    let mut kept = Vec::new();
    for name in names {
        if !broker.read_all(&topic(name)).await.is_empty() {
            kept.push(*name);
        }
    }
    kept
}

/// Starts the group "g" with a member that then dies.
async fn start_group(client: &Client, topics: &str, by_poll: bool) {
    if by_poll {
        Member::new(client, "one", topics).join().await;
    } else {
        let joined = client.group_subscribe_topics(subscription("g", &[]), set(topics));
        joined.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_pattern_keeps_the_messages_of_a_later_topic() {
    for (mode, by_poll) in [(Mode::Leader, true), (Mode::Gossip, false)] {
        let (_hub, nodes) = Hub::with_options(3, three_replicas()).await;
        let broker = &nodes[0].broker;
        for node in &nodes {
            start_group(&node.broker, "t.*,!t.excluded", by_poll).await;
        }
        sleep(PAUSE).await;
        let names = ["t.new", "t.excluded", "unrelated"];
        for name in names {
            create(broker, name, mode).await;
        }
        until_applied(&nodes).await;
        assert_eq!(kept(broker, &names).await, ["t.new"]);
        let described = broker.group("g").await.unwrap();
        assert_eq!(Vec::from_iter(described.topics()), [topic("t.new")]);
        assert_eq!(described.lag(), Some(1));

        let mut member = Member::new(&nodes[1].broker, "two", "t.*,!t.excluded");
        assert_eq!(member.read(1).await, ["t.new:job"]);
        member.join().await;
        let name = topic("t.new");
        until(async || broker.read_all(&name).await, Vec::is_empty).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_keeps_messages_until_its_topic_or_the_group_is_deleted() {
    let node = Node::new(Engine::Log).await;
    let broker = &node.broker;
    create(broker, "old", Mode::Leader).await;
    let names = ["old", "new"].map(topic);
    let subscribe = subscription("g", &names.each_ref());
    broker.group_subscribe(subscribe).await.unwrap();
    sleep(PAUSE).await;
    create(broker, "new", Mode::Leader).await;
    assert_eq!(kept(broker, &["old", "new"]).await, ["old", "new"]);

    broker.delete_topic(&names[0]).await.unwrap();
    create(broker, "old", Mode::Leader).await;
    assert!(kept(broker, &["old"]).await.is_empty());
    broker.delete_group("g").await.unwrap();
    until(async || broker.read_all(&names[1]).await, Vec::is_empty).await;
}

#[tokio::test(start_paused = true)]
async fn a_pattern_keeps_nothing_that_its_user_may_not_read() {
    for by_poll in [true, false] {
        let node = Node::new(Engine::Log).await;
        let broker = &node.broker;
        let rules = ["allow ann read group g", "allow ann read topic ann.*"];
        start_group(&ann(broker, broker, &rules).await, "*", by_poll).await;
        sleep(PAUSE).await;
        let names = ["ann.jobs", "bob.jobs"];
        for name in names {
            create(broker, name, Mode::Leader).await;
        }
        assert_eq!(kept(broker, &names).await, ["ann.jobs"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_that_starts_at_the_end_keeps_nothing_in_partitions_that_are_gone() {
    let (node, _store) = Node::in_memory().await;
    let new = NewTopic {
        deletes_consumed: true,
        partitions: Some(2),
        ..topic_in_mode("t", Mode::Leader, None)
    };
    let name = node.create(new).await.name;
    for text in ["a", "b", "c", "d"] {
        put(&node, "t", text).await;
    }
    node.switch(&name, Mode::Gossip, None).await;
    sleep(Duration::from_secs(5)).await;
    let poll = GroupPollRequest {
        start: broker::ReadStart::Latest,
        ..group_poll(&name, "one")
    };
    node.poll_group(poll).await;
    sleep(PAUSE).await;
    assert!(node.read_all(&name).await.is_empty());
}
