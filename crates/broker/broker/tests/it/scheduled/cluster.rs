//! Delayed messages in a cluster.

use std::sync::Arc;
use std::time::Duration;

use broker::{Acks, NodeChange, NodeState, ScheduleError};
use model::{NodeId, TopicName};
use test_broker::{eventually, options, until};

use super::{FULL, HOUR, MEASUREMENT, delay, delayed, expect, lower_size_limit, schedule, waiting};
use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{assert_code, replicated_topic, three_replicas, topic};
use crate::reconcile::first_led_by;

const SOON: Duration = Duration::from_millis(500);

/// Starts three nodes, and schedules "later" for an hour from now. Also returns the node that holds it.
async fn replicated() -> (Arc<Hub>, Vec<ClusterNode>, TopicName, usize) {
    let (hub, nodes) = Hub::with_options(3, three_replicas()).await;
    let name = topic("t");
    let scheduled = async || schedule(&nodes[0].broker, &name, delayed("later", HOUR)).await;
    assert_eq!(until(scheduled, Result::is_ok).await.unwrap().copies, 3);
    until_applied(&nodes).await;
    let holds = |node: &ClusterNode| node.monitor().scheduled().messages == 1;
    let holder = nodes.iter().position(holds).unwrap();
    (hub, nodes, name, holder)
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_delivers_what_was_not_cancelled() {
    let (hub, nodes, name, holder) = replicated().await;
    let other = &nodes[(holder + 1) % 3].broker;
    let messages = vec![
        delayed("gone", HOUR),
        delayed("a", SOON),
        delayed("b", SOON),
    ];
    other.schedule(&name, messages, Acks::Usual).await.unwrap();
    other.cancel_scheduled(&name, "gone").await.unwrap();
    hub.set_down(nodes[holder].id, true);
    expect(other, &name, &["a", "b"], &["later"]).await;
    let again = async || schedule(other, &name, delayed("later", HOUR)).await;
    let again = until(again, Result::is_ok).await.unwrap();
    assert_eq!((again.duplicate, again.copies), (true, 2));
    delay(other, &name, "new", HOUR).await;
    // The old leader has a stale index, and must not deny that the message exists.
    let stale = nodes[holder].cancel_scheduled(&name, "new");
    let stale = tokio::time::timeout(SOON, stale).await;
    assert_ne!(stale, Ok(Err(ScheduleError::Unknown)));
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_full_disk_delivers_to_other_leaders_despite_a_lowered_size_limit() {
    let (_hub, nodes, name, holder) = replicated().await;
    let other = &nodes[(holder + 1) % 3].broker;
    let text = "x".repeat(100_000);
    let mut large = delayed("large", 2 * MEASUREMENT);
    large.record.value = Some(text.clone().into());
    schedule(other, &name, large).await.unwrap();
    lower_size_limit(other, &name).await;
    nodes[holder].store.set_space(FULL);
    tokio::time::sleep(2 * MEASUREMENT).await;
    expect(other, &name, &[&text], &["later"]).await;
    assert_eq!(nodes[holder].monitor().scheduled().messages, 1);
}

#[tokio::test(start_paused = true)]
async fn one_skewed_clock_does_not_change_delivery_times() {
    let (hub, nodes, name, holder) = replicated().await;
    hub.set_clock(nodes[holder].id, HOUR * 2);
    let broker = &nodes[holder].broker;
    let scheduled = async || schedule(broker, &name, delayed("a", SOON)).await;
    eventually("all clocks are compared", || {
        broker.monitor().status().clocks_off.len() == 1
    })
    .await;
    until(scheduled, Result::is_ok).await.unwrap();
    expect(broker, &name, &["a"], &["later"]).await;
}

#[tokio::test(start_paused = true)]
async fn an_unavailable_topic_delays_no_other() {
    let (hub, nodes, name, holder) = replicated().await;
    let broker = &nodes[holder].broker;
    let victim = nodes[(holder + 1) % 3].id;
    let fragile = broker.create(replicated_topic("fragile", 3, 1)).await;
    let mut stuck = delayed("stuck", Duration::ZERO);
    stuck.partition = Some(first_led_by(&fragile, victim));
    hub.set_down(victim, true);
    let scheduled = async || schedule(broker, &fragile.name, stuck.clone()).await;
    until(scheduled, Result::is_ok).await.unwrap();
    delay(broker, &name, "a", SOON).await;
    expect(broker, &name, &["a"], &["later"]).await;
    let is_overdue = |node: &ClusterNode| !node.monitor().scheduled().overdue.is_zero();
    assert!(nodes.iter().any(is_overdue));
    hub.fence(victim, false);
    hub.cut(victim, false);
    expect(broker, &fragile.name, &["stuck"], &[]).await;
}

#[tokio::test(start_paused = true)]
async fn a_partitioned_gossip_node_holds_and_delivers_its_messages() {
    let (hub, mut nodes, name) = Hub::with_gossip_topic(3, 3).await;
    let alone = nodes.remove(2);
    let name = &name;
    let first = delayed("first", HOUR);
    let second = delayed("second", HOUR * 2);
    let broker = &nodes[1].broker;
    // As after a retry through another node.
    for holder in [&alone.broker, broker] {
        schedule(holder, name, second.clone()).await.unwrap();
    }
    schedule(broker, name, first).await.unwrap();
    hub.cut(alone.id, true);
    hub.move_to_minority(alone.id);
    let receipt = schedule(&alone.broker, name, delayed("soon", SOON)).await;
    assert_eq!(receipt.unwrap().copies, 1);
    expect(&alone.broker, name, &["soon"], &["second"]).await;
    for code in ["outcome_unknown", "leader_unavailable"] {
        assert_code!(broker.cancel_scheduled(name, "second").await, code);
    }
    let page = broker.scheduled(name, None, 10).await.unwrap();
    assert_eq!((page.total, page.is_incomplete), (1, true));

    // It restarts with a wrong clock, which it cannot compare with any other.
    hub.set_clock(alone.id, HOUR * 3);
    let alone = hub.restart(hub.crash(alone), options()).await;
    let refused = schedule(&alone.broker, name, delayed("third", HOUR));
    assert_code!(refused.await, "cluster_unavailable");
    expect(&alone.broker, name, &["soon"], &["second"]).await;

    hub.return_to_majority(alone.id);
    hub.cut(alone.id, false);
    expect(broker, name, &["soon"], &["first", "second"]).await;
    broker.cancel_scheduled(name, "second").await.unwrap();
    assert_eq!(alone.monitor().scheduled().messages, 0);
}

#[tokio::test(start_paused = true)]
async fn a_drained_gossip_node_hands_its_messages_over() {
    let (hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    let leaving = NodeId(2);
    let broker = &nodes[0].broker;
    delay(&nodes[2].broker, &name, "a", HOUR).await;
    let drain = NodeChange::State(NodeState::Draining);
    broker.change_node(leaving, drain).await.unwrap();
    let remove = NodeChange::Remove {
        lose_partitions: false,
    };
    let removed = async || broker.change_node(leaving, remove).await;
    until(removed, Result::is_ok).await.unwrap();
    hub.cut(leaving, true);
    let ids = async || waiting(broker, &name).await;
    until(ids, |it| *it == Some(vec!["a".into()])).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_skewed_clock_schedules_only_after_comparing_with_a_majority() {
    let hub = Hub::registered(3);
    let name = topic("t");
    let [wrong, prompt, late] = [0, 1, 2].map(NodeId);
    hub.set_clock(wrong, HOUR);
    hub.part([late]);
    let mut nodes = Vec::new();
    for id in [prompt, late, wrong] {
        nodes.push(hub.start(id, options()).await);
    }
    let heal = async {
        tokio::time::sleep(SOON).await;
        hub.part([]);
    };
    let scheduled = async || schedule(&nodes[2].broker, &name, delayed("a", SOON)).await;
    let (receipt, ()) = tokio::join!(until(scheduled, Result::is_ok), heal);
    assert!(receipt.unwrap().deliver_at < nodes[0].now().after(HOUR / 2));
}

#[tokio::test(start_paused = true)]
async fn a_message_that_its_topic_has_stored_gets_a_receipt_as_a_duplicate() {
    for mode in [model::Mode::Leader, model::Mode::Gossip] {
        let (_hub, nodes) = Hub::with_options(3, three_replicas()).await;
        let mut new = crate::fixtures::topic_in_mode("t", mode, Some(1));
        new.partitions = (mode == model::Mode::Leader).then_some(3);
        let broker = &nodes[0].broker;
        let name = nodes[0].create(new).await.name;
        delay(broker, &name, "first", HOUR).await;
        for text in ["a", "b", "c", "d", "e", "f", "g", "h"] {
            broker
                .submit(broker::Publish::new(
                    &name,
                    vec![delayed(text, SOON).record],
                ))
                .await;
            assert!(delay(broker, &name, text, SOON).await.duplicate, "{text}");
        }
        // The id will be forgotten by then.
        assert!(!delay(broker, &name, "a", HOUR).await.duplicate);
        assert_eq!(waiting(broker, &name).await.unwrap(), ["first", "a"]);
    }
}
