//! One busy key, unavailable partition or full queue stops no other.

use std::time::Duration;

use broker::{Broker, LeaseRequest, NewQueue, Publish, QueueSettingsChange, ReadStart};
use model::{Mode, PartitionIndex};
use test_broker::{options, until};

use super::{NACK, ack, answer_to, create, groups_log, request, take, text, until_queue};
use crate::calls::Calls as _;
use crate::cluster::{Hub, until_applied};
use crate::fixtures::{assert_code, keyed, replicated_topic, three_replicas, topic};
use crate::node::{Engine, Node};

async fn send_to(broker: &Broker, partition: u32, key: &str, count: usize) {
    let records = (0..count)
        .map(|it| keyed(key, &format!("{key}{it}")))
        .collect();
    let publish = Publish {
        partition: Some(PartitionIndex(partition)),
        ..Publish::new(&topic("t"), records)
    };
    broker.submit(publish).await;
}

#[tokio::test(start_paused = true)]
async fn a_busy_key_leaves_room_for_other_partitions_and_keeps_its_order_across_a_change() {
    let (node, name) = Node::with_topic(Engine::Log, 3).await;
    let broker = &node.broker;
    let settings = QueueSettingsChange {
        max_open: Some(Some(20)),
        ..QueueSettingsChange::default()
    };
    create(broker, settings).await;
    send_to(broker, 0, "a", 60).await;
    let [mut job] = take(broker, ["a0"]).await;
    until_queue(broker, |it| it.is_full).await;
    send_to(broker, 1, "b", 1).await;
    let [other] = take(broker, ["b0"]).await;
    ack(broker, &other).await;

    broker.switch(&name, Mode::Leader, Some(2)).await;
    broker
        .submit(Publish::new(&name, vec![keyed("a", "a60")]))
        .await;
    for number in 1..=60 {
        ack(broker, &job).await;
        [job] = take(broker, [&format!("a{number}")]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn queues_that_use_up_their_memory_leave_room_for_others() {
    let mut options = options();
    options.memory.queues = 1 << 20;
    let node = Node::new(Engine::Log)
        .await
        .reopen_at(Engine::Log, options, 1_000_000)
        .await;
    let broker = &node.broker;
    node.add_topic("t", 1).await;
    // No key is busy enough to be parked.
    for key in 0..400 {
        send_to(broker, 0, &format!("k{key}"), 100).await;
    }
    create(broker, QueueSettingsChange::default()).await;
    let taken = async || broker.take(request(1_000, Duration::ZERO)).await.unwrap();
    until(taken, |it| it.records.is_empty()).await;
    until_queue(broker, |it| it.is_full).await;
    node.send(&topic("mail"), &["x"; 300]).await;
    let other = LeaseRequest {
        group: "mail".to_owned(),
        topic: topic("mail"),
        ..request(1_000, Duration::ZERO)
    };
    let mut leased = 0;
    for _ in 0..10 {
        leased += broker.take(other.clone()).await.unwrap().records.len();
    }
    assert_eq!(leased, 300);
}

#[tokio::test(start_paused = true)]
async fn the_messages_of_an_unavailable_partition_wait_without_delaying_others() {
    let (hub, nodes) = Hub::with_options(3, three_replicas()).await;
    let created = nodes[0].create(replicated_topic("t", 3, 1)).await;
    create(&nodes[0].broker, QueueSettingsChange::default()).await;
    until_applied(&nodes).await;
    let coordinator = hub.catalog().partition(groups_log()).unwrap().leader;
    let broker = &nodes[usize::from(coordinator.unwrap().0)].broker;
    let up = created
        .partitions
        .iter()
        .find(|it| it.leader == coordinator)
        .unwrap();
    let down = created
        .partitions
        .iter()
        .find(|it| it.leader != coordinator)
        .unwrap();
    broker
        .send_to(&topic("t"), down.index.0, &["x"; 3_000])
        .await
        .unwrap();
    // The first delivery empties the cache.
    let mut jobs = Vec::new();
    while jobs.len() < 3_000 {
        jobs.extend(
            broker
                .take(request(1_000, Duration::ZERO))
                .await
                .unwrap()
                .records,
        );
    }
    for jobs in jobs.chunks(1_000) {
        let mut nack = answer_to(&jobs[0], NACK);
        nack.leases = jobs.iter().map(|it| it.lease.to_string()).collect();
        broker.answer(nack).await.unwrap();
    }
    hub.set_down(down.leader.unwrap(), true);
    send_to(broker, up.index.0, "a", 1).await;
    let one = async || broker.take(request(1, Duration::from_secs(1))).await;
    let taken = until(one, Result::is_ok).await.unwrap();
    assert_eq!(Vec::from_iter(taken.records.iter().map(text)), ["a0"]);

    hub.set_down(down.leader.unwrap(), false);
    let taken = until(one, |it| it.as_ref().is_ok_and(|it| !it.records.is_empty())).await;
    assert_eq!(taken.unwrap().records[0].attempt, 2);
}

#[tokio::test(start_paused = true)]
async fn the_limit_on_queues_covers_all_coordinators_of_a_node() {
    let (node, _store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    let create = async |number: usize| {
        let new = NewQueue {
            name: format!("q{number}"),
            topic: Some((name.clone(), ReadStart::Earliest)),
            settings: QueueSettingsChange::default(),
        };
        node.create_queue(new).await
    };
    for number in 0..1_000 {
        create(number).await.unwrap();
    }
    assert_code!(create(1_000).await, "limit_reached");
    node.delete_group("q0").await.unwrap();
    create(1_000).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_busy_key_stops_no_other_key_of_its_partition_and_keeps_its_order_across_a_restart() {
    let (mut node, _) = Node::with_topic(Engine::Log, 1).await;
    let settings = QueueSettingsChange {
        max_open: Some(Some(100)),
        ..QueueSettingsChange::default()
    };
    create(&node.broker, settings).await;
    send_to(&node.broker, 0, "a", 300).await;
    send_to(&node.broker, 0, "b", 1).await;
    let [mut job, other] = take(&node.broker, ["a0", "b0"]).await;
    ack(&node.broker, &other).await;
    until_queue(&node.broker, |it| it.open.blocked == 299).await;
    for number in 1..300 {
        if number % 120 == 0 {
            node = node.reopen(Engine::Log).await;
        }
        ack(&node.broker, &job).await;
        [job] = take(&node.broker, [&format!("a{number}")]).await;
    }
}
