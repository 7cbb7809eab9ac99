//! Publishing through a node that does not lead the partition.

use std::time::Duration;

use broker::{Acks, Broker, PollRequest, Publish, PublishError, ReadStart, Receipt};
use futures_util::future::join_all;
use model::limits::{APPEND_BYTES_IN_FLIGHT_MAX, PEER_APPEND_BYTES_PER_NODE_MAX};
use model::{LeaderEpoch, Mode, NodeId, PartitionIndex, Record, TopicName};
use test_broker::{eventually, options};
use tokio::time::{Instant, sleep, timeout};
use wire::Batch;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{
    assert_code, assert_mentions, new_topic, offset, peek, plain_batch, poll_once, producer_batch,
    publish_of, record, texts,
};
use crate::reconcile::first_led_by;

/// Two nodes and a topic, with a partition that node 1 leads.
struct Pair {
    hub: std::sync::Arc<Hub>,
    nodes: Vec<ClusterNode>,
    name: TopicName,
    theirs: PartitionIndex,
}

impl Pair {
    async fn new() -> Self {
        Self::on(Hub::new(1)).await
    }

    async fn on(hub: std::sync::Arc<Hub>) -> Self {
        (0..2).for_each(|id| hub.register(NodeId(id)));
        let nodes = vec![
            hub.start(NodeId(0), options()).await,
            hub.start(NodeId(1), options()).await,
        ];
        let created = nodes[0].create(new_topic("t", 4)).await;
        Self {
            theirs: first_led_by(&created, NodeId(1)),
            name: created.name,
            hub,
            nodes,
        }
    }

    fn local(&self) -> &Broker {
        &self.nodes[0].broker
    }

    fn there(&self) -> &ClusterNode {
        &self.nodes[1]
    }

    async fn send(&self, texts: &[&str]) -> Result<Vec<Receipt>, PublishError> {
        let publish = publish_of(&self.name, texts).to(self.theirs);
        self.local().publish(publish, Acks::Usual).await
    }

    async fn append(&self, batch: Batch) -> Result<Receipt, PublishError> {
        let name = &self.name;
        let partition = self.theirs.0;
        self.local().append_to(name, partition, batch).await
    }

    async fn written(&self) -> Vec<String> {
        let poll = PollRequest {
            partitions: Some(vec![self.theirs]),
            ..peek(&self.name, ReadStart::Earliest)
        };
        texts(&self.there().poll(poll).await.unwrap().records)
    }
}

#[tokio::test(start_paused = true)]
async fn forwarded_publishes_get_the_leaders_receipts() {
    let pair = Pair::new().await;
    pair.send(&["a"]).await.unwrap();
    let receipts = pair.send(&["b", "c"]).await.unwrap();
    let expected = |at| Receipt {
        mode: Mode::Leader,
        partition: pair.theirs,
        offset: offset(at),
        leader_epoch: LeaderEpoch(0),
        copies: 1,
        nodes: broker::NodeSet::of(NodeId(1)),
        timestamp: receipts[0].timestamp,
        duplicate: false,
    };
    assert_eq!(receipts, [expected(1), expected(2)]);
    assert_eq!(pair.written().await, ["a", "b", "c"]);
    let too_large = "x".repeat(2 << 20);
    assert_code!(pair.send(&[&too_large]).await, "message_too_large");
}

#[tokio::test(start_paused = true)]
async fn forwarded_batches_keep_their_order_behind_a_slow_disk() {
    let pair = Pair::new().await;
    pair.there().store.hold();
    let calls = pair.hub.calls();
    let mut appends = Vec::new();
    for number in 0..200 {
        let built = plain_batch(&[&number.to_string()]);
        let mut append = Box::pin(pair.append(built));
        assert!(poll_once(&mut append).await.is_pending(), "held");
        tokio::task::yield_now().await;
        appends.push(append);
    }
    let counters = pair.local().monitor().counters();
    assert!(
        counters.bytes_in_flight > 0,
        "forwarded batches use local memory"
    );
    pair.there().store.release();
    for (number, append) in appends.into_iter().enumerate() {
        assert_eq!(append.await.unwrap().offset.get(), number as u64);
    }
    let expected: Vec<String> = (0..200).map(|number| number.to_string()).collect();
    assert_eq!(pair.written().await, expected);
    assert!(pair.hub.calls() - calls < 10, "few calls carry many");
    let in_flight = || {
        pair.local().monitor().counters().bytes_in_flight
            + pair.there().monitor().counters().bytes_in_flight
    };
    eventually("all memory is released", || in_flight() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_leader_is_a_retriable_error() {
    let pair = Pair::new().await;
    pair.hub.cut(NodeId(1), true);
    assert_code!(pair.send(&["a"]).await, "leader_unavailable");
    assert_eq!(pair.local().monitor().counters().publishes_failed, 1);
    pair.hub.cut(NodeId(1), false);
    pair.send(&["b"]).await.unwrap();
    assert_eq!(pair.written().await, ["b"]);
}

/// Publishes queued for a hung leader time out as fast as a single one, and report whether they were sent.
#[tokio::test(start_paused = true)]
async fn publishes_to_a_hung_leader_time_out() {
    let pair = Pair::new().await;
    pair.hub.mute(NodeId(1));
    let send = async |after_ms, text| {
        sleep(Duration::from_millis(after_ms)).await;
        let begun = Instant::now();
        let result = timeout(Duration::from_secs(60), pair.send(&[text])).await;
        (
            result.unwrap().unwrap_err().code().as_str(),
            begun.elapsed(),
        )
    };
    let large = "x".repeat(900_000);
    let result = tokio::join!(
        send(0, "first"),
        // This publish has almost reached its deadline when the first call times out, so it is never sent.
        send(500, "second"),
        send(6_000, "third"),
        // Together these exceed the memory budget.
        join_all((0..30).map(|_| send(7_000, &large))),
    );
    let (first, second, third, many) = result;
    assert_eq!(first.0, "outcome_unknown");
    assert_eq!(second.0, "leader_unavailable", "it was not sent");
    assert_eq!(third.0, "outcome_unknown");
    for (code, time) in many.into_iter().chain([first, second, third]) {
        assert!(["outcome_unknown", "leader_unavailable"].contains(&code));
        assert!(time < Duration::from_millis(10_100), "{time:?}");
    }
    let in_flight = || pair.local().monitor().counters().bytes_in_flight;
    eventually("all memory is released", || in_flight() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_fenced_leader_is_not_called() {
    let pair = Pair::new().await;
    pair.hub.fence(NodeId(1), true);
    let calls = pair.hub.calls();
    let refused = pair.send(&["a"]).await.unwrap_err();
    assert_eq!(refused.code().as_str(), "leader_unavailable");
    assert_mentions(refused, "node 1 is down");
    assert_eq!(pair.hub.calls(), calls);
    pair.hub.fence(NodeId(1), false);
    pair.send(&["b"]).await.unwrap();
    assert_eq!(pair.written().await, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_response_means_an_unknown_outcome() {
    let hub = Hub::new(1);
    hub.withhold_producer_ids();
    let pair = Pair::on(hub).await;
    pair.hub.lose_answers(NodeId(1), 1);
    assert_code!(pair.send(&["a"]).await, "outcome_unknown");
    assert_eq!(pair.written().await, ["a"], "it was not tried again");
}

/// Once the forwarding node has producer ids, it retries, and the leader deduplicates the retry.
#[tokio::test(start_paused = true)]
async fn a_lost_response_is_retried_with_a_producer_id() {
    let pair = Pair::new().await;
    pair.local().new_producer().await.unwrap();
    pair.hub.lose_answers(NodeId(1), 1);
    let receipt = pair.send(&["a"]).await.unwrap().remove(0);
    assert!(receipt.offset.get() == 0 && !receipt.duplicate);
    pair.hub.lose_answers(NodeId(1), 2);
    assert_code!(pair.send(&["b"]).await, "outcome_unknown");
    pair.send(&["c"]).await.unwrap();
    assert_eq!(pair.written().await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn an_idempotent_batch_is_sent_again_and_written_once() {
    let pair = Pair::new().await;
    let grant = pair.local().new_producer().await.unwrap();
    let append = |base, text| pair.append(producer_batch(grant, base, &[text]));
    pair.hub.lose_answers(NodeId(1), 1);
    let receipt = append(0, "a").await.unwrap();
    assert_eq!(receipt.offset.get(), 0);
    append(1, "b").await.unwrap();
    pair.hub.lose_answers(NodeId(1), 2);
    assert_code!(append(2, "c").await, "outcome_unknown");
    let receipt = append(2, "c").await.unwrap();
    assert!(receipt.duplicate, "the caller's own retry");
    assert_eq!(pair.written().await, ["a", "b", "c"]);
    assert_code!(append(9, "x").await, "out_of_order_sequence");
}

/// More batches may be in flight than the leader remembers per producer.
#[tokio::test(start_paused = true)]
async fn batches_with_a_lost_response_are_never_reported_as_refused() {
    let pair = Pair::new().await;
    let grant = pair.local().new_producer().await.unwrap();
    let numbered = |number: i32| producer_batch(grant, number, &[&number.to_string()]);
    // After this first append, the producer's batches are queued as soon as their futures are polled.
    pair.append(numbered(0)).await.unwrap();
    pair.hub.lose_answers(NodeId(1), 1);
    let calls = pair.hub.calls();
    let mut appends = Vec::new();
    for number in 1..10 {
        let mut append = Box::pin(pair.append(numbered(number)));
        assert!(
            poll_once(&mut append).await.is_pending(),
            "it waits for its call"
        );
        appends.push((number, append));
    }
    let mut unknown = 0;
    for (number, append) in appends {
        match append.await {
            Ok(receipt) => assert_eq!(receipt.offset.get(), u64::from(number.unsigned_abs())),
            Err(error) => {
                assert_eq!(
                    error.code().as_str(),
                    "outcome_unknown",
                    "{number}: {error}"
                );
                unknown += 1;
            }
        }
    }
    assert_eq!(pair.hub.calls() - calls, 2, "all of them, twice");
    // The last five batches are always recognized as duplicates; earlier ones may have been forgotten.
    assert!(unknown <= 4, "{unknown}");
    let expected: Vec<String> = (0..10).map(|number| number.to_string()).collect();
    assert_eq!(pair.written().await, expected);
}

/// Batches queued for a hung leader must not use up the memory budget of local partitions.
#[tokio::test(start_paused = true)]
async fn a_hung_leader_leaves_memory_for_local_partitions() {
    let pair = Pair::new().await;
    pair.hub.mute(NodeId(1));
    let large = record(&"x".repeat(1_000_000));
    let mut waiting = Vec::new();
    // Exceed the whole memory budget.
    for _ in 0..(APPEND_BYTES_IN_FLIGHT_MAX / 1_000_000 + 2) {
        let publish = Publish::new(&pair.name, vec![large.clone()]).to(pair.theirs);
        let broker = pair.local().clone();
        let mut publish = Box::pin(async move { broker.publish(publish, Acks::Usual).await });
        assert!(poll_once(&mut publish).await.is_pending());
        waiting.push(publish);
    }
    let in_flight = pair.local().monitor().counters().bytes_in_flight;
    assert!(in_flight > 0 && in_flight <= PEER_APPEND_BYTES_PER_NODE_MAX as u64);
    let mine = first_led_by(&pair.local().topic(&pair.name).unwrap(), NodeId(0));
    let published = pair.local().send_to(&pair.name, mine.0, &["mine"]);
    let published = timeout(Duration::from_secs(5), published).await;
    published.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_publish_to_one_unreachable_leader_reports_the_acknowledged_count() {
    let pair = Pair::new().await;
    // Keys spread the records over the partitions of both nodes.
    let keyed = (0..64).map(|number: u32| Record {
        key: Some(bytes::Bytes::copy_from_slice(&number.to_be_bytes())),
        ..record("x")
    });
    let publish = Publish::new(&pair.name, keyed.collect());
    let receipts = pair.local().submit(publish.clone()).await;
    let mine = pair.local().topic(&pair.name).unwrap();
    let is_mine = |p: PartitionIndex| mine.partitions[p.0 as usize].leader == Some(NodeId(0));
    let local = receipts.iter().filter(|r| is_mine(r.partition)).count();
    assert!(local > 0 && local < 64, "{local}");
    pair.hub.cut(NodeId(1), true);
    match pair
        .local()
        .publish(publish, Acks::Usual)
        .await
        .unwrap_err()
    {
        PublishError::Partial {
            acknowledged, of, ..
        } => assert_eq!((acknowledged, of), (local, 64)),
        other => panic!("{other}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_deleted_through_another_node_rejects_publishes() {
    let pair = Pair::new().await;
    pair.hub.set_stale(NodeId(0), true);
    pair.there().delete_topic(&pair.name).await.unwrap();
    assert_code!(pair.send(&["a"]).await, "unknown_topic");
}
