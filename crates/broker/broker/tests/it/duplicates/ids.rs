//! A message with an id reaches the readers of a gossip topic once, through whichever node it is repeated.

use std::time::Duration;

use broker::{
    Acks, Broker, DuplicatePolicy, ID_WINDOW, Publish, PublishError, ReadRequest, ReadStart,
};
use model::{Mode, NodeId, Record, TopicName};
use test_broker::{eventually, options, until};
use tokio::time::{advance, sleep};

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{after, peek, record, texts, time, topic_in_mode};
use crate::gossip::Reader;
use crate::ids::{send, with_id};

/// A time after which all nodes have forgotten an id.
const LONG_OUTAGE: Duration = ID_WINDOW.saturating_add(Duration::from_secs(40));

async fn read(broker: &Broker, name: &TopicName, duplicates: DuplicatePolicy) -> Vec<String> {
    let mut read = Vec::new();
    let mut start = ReadStart::Earliest;
    loop {
        let request = ReadRequest {
            duplicates,
            ..peek(name, start).into()
        };
        let polled = broker.poll(request).await.unwrap();
        if polled.records.is_empty() {
            read.sort();
            return read;
        }
        read.extend(texts(&polled.records));
        start = after(&polled);
    }
}

/// Waits until each node has `stored` records, and checks what both kinds of reader get there.
async fn check(nodes: &[ClusterNode], name: &TopicName, stored: usize, expected: &[&str]) {
    for node in nodes {
        let all = async || read(node, name, DuplicatePolicy::All).await;
        until(all, |it| it.len() == stored).await;
        for policy in [DuplicatePolicy::FirstReached, DuplicatePolicy::Primary] {
            assert_eq!(read(node, name, policy).await, expected, "{policy:?}");
        }
    }
}

fn with_old_timestamp(id: &str, text: &str) -> Record {
    Record {
        timestamp: Some(time(1_000)),
        ..with_id(id, text)
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeat_through_another_node_gets_the_first_receipt() {
    let (hub, mut nodes, name) = Hub::with_gossip_topic(3, 3).await;
    let records = vec![with_id("a", "a"), with_old_timestamp("b", "b")];
    let first = nodes[0].publish(Publish::new(&name, records.clone()), Acks::All);
    let first = first.await.unwrap();
    let crashed = hub.crash(nodes.remove(2));
    nodes.push(hub.restart(crashed, options()).await);

    for node in &nodes[1..] {
        let mixed = [records.clone(), vec![record("new")]].concat();
        let again = node.publish(Publish::new(&name, mixed), Acks::All);
        let again = again.await.unwrap();
        for (first, again) in first.iter().zip(&again) {
            assert_eq!(
                (again.partition, again.offset),
                (first.partition, first.offset)
            );
            assert_eq!((again.duplicate, again.copies), (true, 3));
        }
        assert_eq!((again[2].duplicate, again[2].copies), (false, 3));

        let reused = send(node, &name, with_id("a", "other")).await;
        assert_eq!(reused, Err(PublishError::IdReused));
    }
    check(&nodes, &name, 4, &["a", "b", "new", "new"]).await;
}

#[tokio::test(start_paused = true)]
async fn the_copies_of_both_sides_of_a_partition_are_read_once() {
    for (outage, order) in [
        (Duration::ZERO, [0, 1]),
        (Duration::ZERO, [1, 0]),
        (LONG_OUTAGE, [0, 1]),
    ] {
        let (hub, mut nodes, name) = Hub::with_gossip_topic(3, 3).await;
        hub.part([NodeId(0)]);
        for node in order.map(|it| &nodes[it]) {
            let own = with_id("c", &format!("c{}", node.id.0));
            for record in [with_id("a", "a"), with_old_timestamp("b", "b"), own] {
                assert!(!send(node, &name, record).await.unwrap().duplicate);
            }
            sleep(Duration::from_secs(20)).await;
        }
        sleep(outage).await;
        hub.part([]);
        check(&nodes, &name, 6, &["a", "b", "c0", "c1"]).await;

        let crashed = hub.crash(nodes.remove(2));
        nodes.push(hub.restart(crashed, options()).await);
        check(&nodes, &name, 6, &["a", "b", "c0", "c1"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_id_may_be_used_again_after_its_window() {
    let (hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    hub.part([NodeId(2)]);
    send(&nodes[0], &name, with_id("a", "a")).await.unwrap();
    sleep(LONG_OUTAGE).await;

    // This node gets the first message only now.
    hub.part([]);
    Reader::of(&nodes[2], &name, 1).await;
    let again = send(&nodes[2], &name, with_id("a", "a")).await.unwrap();
    assert!(!again.duplicate);
    check(&nodes, &name, 2, &["a", "a"]).await;
}

/// Such a node cannot know the id. Its copy is the later one, which groups skip even if they have received the first.
#[tokio::test(start_paused = true)]
async fn a_repeat_through_a_node_that_lacks_the_topic_is_never_the_primary_copy() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(3, 1).await;
    let mut firsts = Vec::new();
    for (id, node) in nodes.iter().enumerate() {
        let message = with_old_timestamp(&id.to_string(), "m");
        firsts.push(send(node, &name, message.clone()).await.unwrap());
        sleep(Duration::from_secs(1)).await;
        for other in &nodes {
            send(other, &name, message.clone()).await.unwrap();
        }
    }

    Reader::of(&nodes[0], &name, 3).await;
    let request = ReadRequest {
        duplicates: DuplicatePolicy::Primary,
        ..peek(&name, ReadStart::Earliest).into()
    };
    let mut primaries = nodes[0].poll(request).await.unwrap().records;
    primaries.sort_by_key(|it| it.partition);
    assert_eq!(
        Vec::from_iter(primaries.iter().map(|it| (it.partition, it.offset))),
        Vec::from_iter(firsts.iter().map(|it| (it.partition, it.offset)))
    );
}

#[tokio::test(start_paused = true)]
async fn every_node_recognises_a_repeat_after_a_change_to_leader_mode() {
    for replicas in [1, 3] {
        let (hub, nodes, name) = Hub::with_gossip_topic(3, replicas).await;
        for (id, node) in nodes.iter().enumerate() {
            send(node, &name, with_id(&id.to_string(), "m"))
                .await
                .unwrap();
        }
        nodes[0].switch(&name, Mode::Leader, Some(2)).await;
        hub.until_switched(&nodes).await;

        for node in &nodes {
            for id in 0..3 {
                let again = send(node, &name, with_id(&id.to_string(), "m")).await;
                assert!(again.unwrap().duplicate, "{id} of {replicas} replicas");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeat_after_a_change_to_gossip_mode_needs_no_former_leader() {
    let (hub, nodes, name) = Hub::with_topic(3, topic_in_mode("t", Mode::Leader, Some(3))).await;
    send(&nodes[0], &name, with_id("a", "a")).await.unwrap();
    nodes[0].switch(&name, Mode::Gossip, None).await;
    hub.until_switched(&nodes).await;

    for node in &nodes {
        hub.part([node.id]);
        hub.move_to_minority(node.id);
        assert!(
            send(node, &name, with_id("a", "a"))
                .await
                .unwrap()
                .duplicate
        );
        hub.return_to_majority(node.id);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_missed_a_change_republishes_its_messages_under_their_ids() {
    for outage in [Duration::ZERO, LONG_OUTAGE] {
        let (hub, nodes, name) = Hub::with_topic(3, topic_in_mode("t", Mode::Gossip, None)).await;
        let away = NodeId(2);
        hub.set_down(away, true);
        nodes[0].switch(&name, Mode::Leader, Some(1)).await;

        let late = ["retried", "alone", "reused"].map(|it| with_id(it, it));
        let late = [vec![record("first")], late.to_vec(), vec![record("last")]].concat();
        nodes[2].submit(Publish::new(&name, late)).await;
        for record in [with_id("retried", "retried"), with_id("reused", "other")] {
            send(&nodes[0], &name, record).await.unwrap();
        }
        sleep(outage).await;
        hub.fence(away, false);
        hub.cut(away, false);

        let expected = ["retried", "other", "first", "alone", "reused", "last"];
        assert_eq!(Reader::of(&nodes[0], &name, 6).await.all(), expected);
        let is_known = || {
            nodes[2]
                .topic(&name)
                .is_ok_and(|it| it.mode == Mode::Leader)
        };
        eventually("the node knows of the change", is_known).await;
        for node in &nodes {
            let again = send(node, &name, with_id("alone", "alone")).await;
            assert!(again.unwrap().duplicate);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn two_nodes_that_have_missed_a_change_republish_a_message_once() {
    let (hub, nodes, name) = Hub::with_gossip_topic(5, 1).await;
    let replica = nodes[0].subscribers().remove(0).homes[0];
    let (away, present): (Vec<_>, Vec<_>) = nodes.iter().partition(|it| it.id != replica);
    let away = &away[..2];
    // Neither has the other's log, so each must ask for the id.
    for node in away {
        let early = Publish::new(&name, vec![record("early")]);
        node.publish(early, Acks::All).await.unwrap();
        hub.set_down(node.id, true);
    }
    present[0].switch(&name, Mode::Leader, Some(1)).await;

    for node in away {
        send(node, &name, with_id("a", "late")).await.unwrap();
    }
    for node in away {
        hub.fence(node.id, false);
    }
    for node in away {
        hub.cut(node.id, false);
    }
    let mut read = Reader::of(present[0], &name, 3).await.all();
    read.sort();
    assert_eq!(read, ["early", "early", "late"]);
}

#[tokio::test(start_paused = true)]
async fn each_use_of_an_id_is_republished() {
    for is_retried in [false, true] {
        let (hub, nodes, name) = Hub::with_topic(3, topic_in_mode("t", Mode::Gossip, None)).await;
        let away = NodeId(2);
        hub.set_down(away, true);
        nodes[0].switch(&name, Mode::Leader, Some(1)).await;

        send(&nodes[2], &name, with_id("a", "a")).await.unwrap();
        if is_retried {
            send(&nodes[0], &name, with_id("a", "a")).await.unwrap();
        }
        sleep(LONG_OUTAGE).await;
        send(&nodes[2], &name, with_id("a", "a")).await.unwrap();
        send(&nodes[2], &name, record("last")).await.unwrap();
        hub.fence(away, false);
        hub.cut(away, false);

        let read = Reader::of(&nodes[0], &name, 3).await.all();
        assert_eq!(read, ["a", "a", "last"]);
    }
}

/// Such a node cannot know the id by itself, like one that has just resumed and not caught up yet.
#[tokio::test(start_paused = true)]
async fn a_node_that_lacks_the_topic_asks_for_an_id_after_a_pause() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(3, 1).await;
    let replica = nodes[0].subscribers().remove(0).homes[0];
    let paused = nodes.iter().find(|it| it.id != replica).unwrap();
    let replica = &nodes[usize::from(replica.0)];
    let first = send(replica, &name, with_id("a", "old")).await.unwrap();

    advance(Duration::from_secs(1)).await;
    let records = vec![with_id("b", "new"), with_id("a", "old")];
    let receipts = paused.submit(Publish::new(&name, records)).await;
    assert!(!receipts[0].duplicate);
    assert!(receipts[1].duplicate);
    assert_eq!(receipts[1].timestamp, first.timestamp);
    check(std::slice::from_ref(replica), &name, 2, &["new", "old"]).await;
}

#[tokio::test(start_paused = true)]
async fn the_last_messages_count_a_retried_one_once() {
    let (hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
    hub.part([NodeId(0)]);
    for (node, id) in [(0, "a"), (0, "b"), (0, "c"), (1, "c")] {
        send(&nodes[node], &name, with_id(id, id)).await.unwrap();
        sleep(Duration::from_secs(1)).await;
    }
    hub.part([]);
    check(&nodes, &name, 4, &["a", "b", "c"]).await;

    let start = nodes[0].before_last(&name, None, 2, None).await.unwrap();
    let polled = nodes[0].poll_from(&name, ReadStart::Cursor(start)).await;
    assert_eq!(texts(&polled.records), ["b", "c"]);
}
