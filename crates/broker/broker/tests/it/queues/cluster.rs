//! Work queues across failovers and network partitions.

use std::sync::Arc;
use std::time::Duration;

use broker::{
    Broker, ConsumedInput, LeaseAnswer, LeaseError, LeaseRequest, NewQueue, QueueSettingsChange,
    ReadStart, TransactRequest, Verdict,
};
use model::{Mode, NodeId};
use parking_lot::Mutex;
use sorted::SortedSet;
use test_broker::{eventually, until};
use wire::Cursor;

use super::{
    HOUR, NACK, ack, answer, answer_to, create, groups_log, request, send, take, text, until_queue,
};
use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{assert_code, group_poll, three_replicas, topic, topic_in_mode};

/// Three nodes with the queue "q". The first node is its coordinator.
pub(super) struct Cluster {
    pub(super) hub: Arc<Hub>,
    nodes: Vec<ClusterNode>,
}

impl Cluster {
    pub(super) async fn new(mode: Mode) -> Self {
        let (hub, mut nodes) = Hub::with_options(3, three_replicas()).await;
        nodes[0].create(topic_in_mode("t", mode, Some(3))).await;
        create(&nodes[0].broker, QueueSettingsChange::default()).await;
        let state = || Arc::clone(hub.catalog().partition(groups_log()).unwrap());
        eventually("the queue has three replicas", || state().isr.len() == 3).await;
        until_applied(&nodes).await;
        nodes.sort_by_key(|node| Some(node.id) != state().leader);
        Self { hub, nodes }
    }

    pub(super) fn node(&self, index: usize) -> (NodeId, &Broker) {
        (self.nodes[index].id, &self.nodes[index].broker)
    }
}

#[tokio::test(start_paused = true)]
async fn leases_attempts_and_acks_survive_a_failover() {
    let cluster = Cluster::new(Mode::Leader).await;
    let (old, _) = cluster.node(0);
    let (_, other) = cluster.node(1);
    send(other, &["a1", "a2", "b1", "c1"]).await;
    let [a1, b1, c1] = take(other, ["a1", "b1", "c1"]).await;
    ack(other, &b1).await;
    answer(other, &c1, NACK).await.unwrap();

    cluster.hub.set_down(old, true);
    let [again] = take(other, ["c1"]).await;
    assert_eq!(again.attempt, 2);
    let answered = answer(other, &c1, Verdict::Ack).await;
    assert_eq!(answered, Err(LeaseError::Ended));
    ack(other, &b1).await;
    ack(other, &a1).await;
    take(other, ["a2"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_deposed_coordinator_does_not_refuse_the_leases_of_its_successor() {
    let cluster = Cluster::new(Mode::Leader).await;
    let (old, deposed) = cluster.node(0);
    let (_, other) = cluster.node(1);
    send(other, &["a1"]).await;
    cluster.hub.set_down(old, true);
    let [job] = take(other, ["a1"]).await;
    let stale = deposed.answer(answer_to(&job, Verdict::Ack));
    let stale = tokio::time::timeout(Duration::from_millis(300), stale).await;
    assert!(!matches!(stale, Ok(Ok(_))), "{stale:?}");
    ack(other, &job).await;
}

#[tokio::test(start_paused = true)]
async fn a_take_whose_response_was_lost_gets_its_messages_when_it_is_retried() {
    let cluster = Cluster::new(Mode::Leader).await;
    let (coordinator, _) = cluster.node(0);
    let (_, other) = cluster.node(1);
    send(other, &["a1"]).await;
    cluster.hub.reroute_answers(coordinator, 1);
    let [job] = take(other, ["a1"]).await;
    assert_eq!(job.attempt, 1);
}

#[tokio::test(start_paused = true)]
async fn a_take_that_is_abandoned_on_another_node_gets_no_message() {
    let cluster = Cluster::new(Mode::Leader).await;
    let (_, other) = cluster.node(1);
    tokio::select! {
        biased;
        taken = other.take(request(1, HOUR)) => panic!("{taken:?}"),
        () = until_queue(other, |it| it.waiting_takes == 1) => {}
    }
    until_queue(other, |it| it.waiting_takes == 0).await;
    send(other, &["a1"]).await;
    let [job] = take(other, ["a1"]).await;
    assert_eq!(job.attempt, 1);
}

/// Takes and acknowledges messages until it has had `last`. Returns all that it had.
async fn work_until(broker: &Broker, last: &[&str]) -> SortedSet<String> {
    let done = Mutex::new(SortedSet::new());
    let round = async || {
        let taken = broker.take(request(100, Duration::from_millis(100))).await;
        for job in taken.unwrap_or_default().records {
            // A lease of the fallback coordinator ends with the partition.
            let _ = broker.answer(answer_to(&job, Verdict::Ack)).await;
            done.lock().insert(text(&job));
        }
        done.lock().clone()
    };
    until(round, |done| last.iter().all(|it| done.contains(*it))).await
}

#[tokio::test(start_paused = true)]
async fn both_sides_of_a_partition_work_on_a_gossip_topic() {
    let cluster = Cluster::new(Mode::Gossip).await;
    let (_, coordinator) = cluster.node(0);
    let (id, alone) = cluster.node(1);
    send(alone, &["a1"]).await;
    work_until(coordinator, &["a1"]).await;
    send(alone, &["h1"]).await;
    let [held] = take(alone, ["h1"]).await;

    cluster.hub.part([id]);
    cluster.hub.move_to_minority(id);
    cluster.hub.fence(id, true);
    send(coordinator, &["b1"]).await;
    send(alone, &["c1", "d1"]).await;
    work_until(coordinator, &["b1"]).await;
    let taken = async || alone.take(request(100, Duration::from_millis(100))).await;
    let has_last = |jobs: &[_]| jobs.iter().any(|it| text(it) == "d1");
    let jobs = until(taken, |it| {
        it.as_ref().is_ok_and(|it| has_last(&it.records))
    })
    .await;
    for job in jobs.unwrap().records.iter().filter(|it| text(it) != "d1") {
        ack(alone, job).await;
    }
    // A worker that was busy when the partition began must not retry its answer until the network heals.
    let answered = answer(alone, &held, Verdict::Ack).await;
    assert_eq!(answered, Err(LeaseError::Foreign));

    // The job that the isolated side did not finish is not lost.
    cluster.hub.part([]);
    cluster.hub.fence(id, false);
    cluster.hub.return_to_majority(id);
    let done = work_until(coordinator, &["d1"]).await;
    assert!(!done.contains("a1") && !done.contains("b1"), "{done:?}");
}

#[tokio::test(start_paused = true)]
async fn the_clients_of_a_group_that_began_at_a_fallback_coordinator_can_continue() {
    begin_at_fallback(Cluster::new(Mode::Gossip).await).await;
    // The cluster has no coordinators yet.
    let (hub, nodes, _) = Hub::with_topic(3, topic_in_mode("t", Mode::Gossip, Some(3))).await;
    begin_at_fallback(Cluster { hub, nodes }).await;
}

async fn begin_at_fallback(cluster: Cluster) {
    let (id, alone) = cluster.node(1);
    send(alone, &["a1"]).await;
    cluster.hub.part([id]);
    cluster.hub.move_to_minority(id);
    let take = LeaseRequest {
        group: "new".to_owned(),
        ..request(1, HOUR)
    };
    let leases = vec![
        alone.take(take.clone()).await.unwrap().records[0]
            .lease
            .to_string(),
    ];
    let polled = alone.poll_group(group_poll(&topic("t"), "reader")).await;
    let cursor = polled.polled.cursor;
    cluster.hub.part([]);
    cluster.hub.return_to_majority(id);

    let answer = LeaseAnswer {
        group: take.group.clone(),
        leases: leases.clone(),
        verdict: Verdict::Ack,
    };
    assert_eq!(
        alone.answer(answer).await.unwrap(),
        [Err(LeaseError::Foreign)]
    );
    let ack = ConsumedInput::Ack {
        group: take.group.clone(),
        leases,
    };
    let commit = ConsumedInput::Commit {
        group: "g".to_owned(),
        from: Cursor::new(cursor.topic(), []),
        cursor,
    };
    for (input, code) in [(ack, "lease_lost"), (commit, "commit_conflict")] {
        let request = TransactRequest {
            id: input.group().to_owned(),
            messages: Vec::new(),
            input: Some(input),
        };
        assert_code!(alone.transact(request).await, code);
    }
    assert_eq!(text(&alone.take(take).await.unwrap().records[0]), "a1");
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_began_at_a_fallback_coordinator_delivers_the_past_of_its_topic() {
    let cluster = Cluster::new(Mode::Leader).await;
    let (id, alone) = cluster.node(1);
    send(alone, &["a1"]).await;
    alone.switch(&topic("t"), Mode::Gossip, None).await;
    cluster.hub.until_switched(&cluster.nodes).await;
    send(alone, &["b1"]).await;

    cluster.hub.part([id]);
    cluster.hub.move_to_minority(id);
    let take = LeaseRequest {
        group: "new".to_owned(),
        ..request(1, HOUR)
    };
    assert_eq!(
        text(&alone.take(take.clone()).await.unwrap().records[0]),
        "a1"
    );
    cluster.hub.part([]);
    cluster.hub.return_to_majority(id);

    // The regular coordinator adopts the queue before its first take.
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(alone.group("new").await.unwrap().queue.is_some());
    for expected in ["a1", "b1"] {
        let taken = alone.take(take.clone()).await.unwrap();
        assert_eq!(text(&taken.records[0]), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_continues_a_backlog_from_before_a_change_of_mode() {
    for (done, expected) in [
        (&[][..], &["a1", "b1", "c1"][..]),
        (&["a1", "b1", "c1"], &[]),
    ] {
        let cluster = Cluster::new(Mode::Leader).await;
        let (id, alone) = cluster.node(1);
        send(alone, &["a1", "b1"]).await;
        alone.switch(&topic("t"), Mode::Gossip, None).await;
        cluster.hub.until_switched(&cluster.nodes).await;
        send(alone, &["c1"]).await;
        if !done.is_empty() {
            work_until(alone, done).await;
        }
        // The coordinator shares its progress.
        tokio::time::sleep(Duration::from_secs(10)).await;

        cluster.hub.part([id]);
        cluster.hub.move_to_minority(id);
        send(alone, &["d1"]).await;
        let delivered = Vec::from_iter(work_until(alone, &["d1"]).await);
        assert_eq!(delivered, [expected, &["d1"]].concat());
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_does_not_repeat_partitions_that_were_finished_in_leader_mode() {
    let cluster = Cluster::new(Mode::Leader).await;
    let (id, alone) = cluster.node(1);
    alone.switch(&topic("t"), Mode::Leader, Some(2)).await;
    cluster.hub.until_switched(&cluster.nodes).await;
    alone.send_one(&topic("t"), 0, "done").await;
    work_until(alone, &["done"]).await;
    alone.send_one(&topic("t"), 1, "open").await;
    take(alone, ["open"]).await;

    // The queue's cursor leaves both partitions before the topic enters gossip mode.
    alone.switch(&topic("t"), Mode::Leader, Some(3)).await;
    cluster.hub.until_switched(&cluster.nodes).await;
    send(alone, &["a1"]).await;
    work_until(alone, &["a1"]).await;
    alone.switch(&topic("t"), Mode::Gossip, None).await;
    cluster.hub.until_switched(&cluster.nodes).await;
    // The coordinator shares its progress.
    tokio::time::sleep(Duration::from_secs(10)).await;

    cluster.hub.part([id]);
    cluster.hub.move_to_minority(id);
    send(alone, &["b1"]).await;
    let delivered = work_until(alone, &["b1"]).await;
    assert!(!delivered.contains("done"), "{delivered:?}");
}

#[tokio::test(start_paused = true)]
async fn a_reset_on_a_gossip_topic_survives_an_immediate_failover() {
    let cluster = Cluster::new(Mode::Gossip).await;
    let (old, coordinator) = cluster.node(0);
    let (_, other) = cluster.node(1);
    send(other, &["a1"]).await;
    work_until(other, &["a1"]).await;
    // The coordinator shares its progress.
    tokio::time::sleep(Duration::from_secs(10)).await;

    let name = topic("t");
    let reset = coordinator.reset_group("q", &name, &ReadStart::Earliest);
    reset.await.unwrap();
    cluster.hub.set_down(old, true);
    take(other, ["a1"]).await;
}

/// Returns a cluster whose topic has "a1" from before a change to gossip mode.
async fn with_backlog_in_predecessor() -> Cluster {
    let cluster = Cluster::new(Mode::Leader).await;
    let (_, broker) = cluster.node(0);
    send(broker, &["a1"]).await;
    broker.switch(&topic("t"), Mode::Gossip, None).await;
    cluster.hub.until_switched(&cluster.nodes).await;
    // Each node copies the predecessor.
    tokio::time::sleep(Duration::from_secs(10)).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_backlog_from_before_a_change_of_mode_that_an_isolated_node_finished_is_not_repeated() {
    let cluster = with_backlog_in_predecessor().await;
    let (_, coordinator) = cluster.node(0);
    let (id, alone) = cluster.node(1);

    cluster.hub.part([id]);
    cluster.hub.move_to_minority(id);
    send(alone, &["b1"]).await;
    work_until(alone, &["a1", "b1"]).await;
    // The fallback coordinator records its progress.
    tokio::time::sleep(Duration::from_secs(10)).await;

    cluster.hub.part([]);
    cluster.hub.return_to_majority(id);
    // The regular coordinator adopts that progress.
    tokio::time::sleep(Duration::from_secs(10)).await;
    send(coordinator, &["c1"]).await;
    let delivered = work_until(coordinator, &["c1"]).await;
    assert_eq!(Vec::from_iter(delivered), ["c1"]);
}

fn take_from_new_queue() -> LeaseRequest {
    LeaseRequest {
        group: "new".to_owned(),
        ..request(1, Duration::from_secs(60))
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_its_isolated_coordinator_could_not_store_begins_at_the_earliest_message() {
    // One of the three is the coordinator.
    for index in 0..3 {
        let cluster = with_backlog_in_predecessor().await;
        let (id, alone) = cluster.node(index);

        // The node has not noticed its isolation yet.
        cluster.hub.part([id]);
        let early = alone.take(take_from_new_queue());
        let early = tokio::time::timeout(Duration::from_secs(2), early).await;
        assert!(!matches!(early, Ok(Ok(_))), "{early:?}");

        cluster.hub.move_to_minority(id);
        let taken = until(
            async || alone.take(take_from_new_queue()).await,
            Result::is_ok,
        )
        .await;
        assert_eq!(
            Vec::from_iter(taken.unwrap().records.iter().map(text)),
            ["a1"]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_begins_an_unused_queue_at_its_start() {
    for (start, expected) in [(ReadStart::Earliest, "a1"), (ReadStart::Latest, "b1")] {
        for index in 0..3 {
            let cluster = with_backlog_in_predecessor().await;
            let (id, alone) = cluster.node(index);
            let new = NewQueue {
                name: "new".to_owned(),
                topic: Some((topic("t"), start.clone())),
                settings: QueueSettingsChange::default(),
            };
            alone.create_queue(new).await.unwrap();
            // The coordinator shares the queue.
            tokio::time::sleep(Duration::from_secs(10)).await;

            cluster.hub.part([id]);
            cluster.hub.move_to_minority(id);
            send(alone, &["b1"]).await;
            let taken = until(
                async || alone.take(take_from_new_queue()).await,
                Result::is_ok,
            )
            .await;
            assert_eq!(text(&taken.unwrap().records[0]), expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn failed_and_waiting_messages_do_not_make_an_isolated_node_repeat_later_ones() {
    let cluster = Cluster::new(Mode::Gossip).await;
    let (_, coordinator) = cluster.node(0);
    let (id, alone) = cluster.node(1);
    send(alone, &["a1", "b1", "c1"]).await;
    let [failed, waiting, done] = take(coordinator, ["a1", "b1", "c1"]).await;
    let retry_later = Verdict::Nack {
        delay: Some(HOUR),
        counts: true,
        reason: None,
    };
    answer(coordinator, &failed, Verdict::Reject { reason: None })
        .await
        .unwrap();
    answer(coordinator, &waiting, retry_later).await.unwrap();
    ack(coordinator, &done).await;
    send(alone, &["d1"]).await;

    // Repeats until the mark has arrived. The pause lets the last fallback coordinator stop.
    let take_in_isolation = async || {
        tokio::time::sleep(Duration::from_millis(500)).await;
        cluster.hub.part([id]);
        cluster.hub.move_to_minority(id);
        let taken = alone.take(request(100, Duration::ZERO)).await;
        cluster.hub.part([]);
        cluster.hub.return_to_majority(id);
        Vec::from_iter(taken.unwrap_or_default().records.iter().map(text))
    };
    until(take_in_isolation, |jobs| *jobs == ["d1"]).await;
    until_queue(coordinator, |it| {
        (it.open.failed, it.open.waiting) == (1, 1)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_long_job_does_not_make_an_isolated_node_repeat_later_ones() {
    let cluster = Cluster::new(Mode::Gossip).await;
    let (_, coordinator) = cluster.node(0);
    let (id, alone) = cluster.node(1);
    send(alone, &["a1", "b1", "c1", "d1"]).await;
    let [_long, b1, c1, _other] = take(coordinator, ["a1", "b1", "c1", "d1"]).await;
    ack(coordinator, &b1).await;
    ack(coordinator, &c1).await;
    tokio::time::sleep(Duration::from_secs(5)).await;

    cluster.hub.part([id]);
    cluster.hub.move_to_minority(id);
    take(alone, ["a1", "d1"]).await;
}

#[tokio::test(start_paused = true)]
async fn the_messages_of_an_emptied_topic_are_not_delivered_and_count_as_lost() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let cluster = Cluster::new(mode).await;
        let (_, other) = cluster.node(1);
        send(other, &["a1", "a2", "a3"]).await;
        let [a1] = take(other, ["a1"]).await;
        other.empty_topic(&topic("t")).await.unwrap();
        ack(other, &a1).await;
        take(other, []).await;
        until_queue(other, |it| it.totals.lost == 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_lag_is_known_after_a_change_of_mode_that_a_node_has_missed() {
    let (hub, nodes, name) = Hub::with_topic(3, topic_in_mode("t", Mode::Gossip, Some(2))).await;
    let first = &nodes[0];
    let absent = nodes[2].id;
    hub.set_down(absent, true);
    first.switch(&name, Mode::Leader, Some(1)).await;
    hub.set_down(absent, false);
    for (next, job) in [(Mode::Gossip, "a1"), (Mode::Leader, "b1")] {
        hub.until_switched(&nodes).await;
        send(&first.broker, &[job]).await;
        let [job] = take(&first.broker, [job]).await;
        ack(&first.broker, &job).await;
        let commits = first.group("q").await.unwrap().commits;
        assert!(commits.iter().all(|it| it.lag == Some(0)), "{commits:?}");
        first.switch(&name, next, None).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_lag_includes_the_backlog_in_a_closed_link_between_two_others() {
    let (hub, nodes, name) = Hub::with_topic(1, topic_in_mode("t", Mode::Leader, Some(1))).await;
    let node = &nodes[0];
    node.switch(&name, Mode::Gossip, None).await;
    send(node, &["a1"]).await;
    let [job] = take(node, ["a1"]).await;
    ack(node, &job).await;

    // A queue without workers opens only one message.
    tokio::time::sleep(Duration::from_secs(60)).await;
    for job in ["b1", "c1", "d1"] {
        send(node, &[job]).await;
    }
    node.switch(&name, Mode::Leader, Some(1)).await;
    hub.until_switched(&nodes).await;

    assert_eq!(node.group("q").await.unwrap().lag(), Some(3));
}
