//! Reads by partition and offset through any node, across changes of mode, partition count and leader.

mod gossiped;
mod limits;

use std::sync::Arc;
use std::time::Duration;

use broker::{
    Acks, Broker, ChainPosition, ChainReadRequest, ChainReadResult, FetchError, OffsetQuery,
    PollRequest, ReadAllowance, ReadStart, TopicNameOrId,
};
use model::limits::TAIL_CACHE_BYTES_PER_PARTITION_MAX;
use model::{ErrorCode, Mode, NodeId, Offset, PartitionId, PartitionIndex, TopicName};
use test_broker::Retry;
use tokio::time::Instant;
use wire::BatchBuilder;

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{
    offset, poll, producer_batch, publish_of, replicated_topic, time, timed, topic,
};

const TIMEOUT: Duration = Duration::from_secs(60);

fn name() -> TopicName {
    topic("news")
}

async fn cluster(nodes: u16, partitions: u32, replicas: u16) -> (Arc<Hub>, Vec<ClusterNode>) {
    let new = replicated_topic("news", partitions, replicas);
    let (hub, nodes, _) = Hub::with_topic(nodes, new).await;
    (hub, nodes)
}

/// Returns the current topic's partition and its leader.
fn led(hub: &Hub, index: u32) -> (PartitionId, usize) {
    let catalog = hub.catalog();
    let index = PartitionIndex(index);
    let topic = catalog.topic(&name()).unwrap();
    let leader = topic.partition(index).unwrap().leader.unwrap();
    let topic = topic.id;
    (PartitionId { topic, index }, usize::from(leader.0))
}

async fn append(broker: &Broker, partition: u32, text: &str, millis: u64) -> Offset {
    let mut builder = BatchBuilder::new(time(millis));
    builder.push(&timed(millis, text)).unwrap();
    let name = name();
    let batch = builder.build().unwrap();
    let appended = broker.append_to(&name, partition, batch);
    appended.await.unwrap().offset
}

/// Changes the topic, and waits until every node reads the successor.
async fn switch(hub: &Hub, nodes: &[ClusterNode], mode: Mode, partitions: Option<u32>) {
    nodes[0].switch(&name(), mode, partitions).await;
    hub.until_switched(nodes).await;
}

pub(crate) fn request(positions: &[(u32, Offset)], wait: Duration) -> ChainReadRequest {
    let positions = positions.iter().map(|&(index, offset)| ChainPosition {
        partition: PartitionIndex(index),
        offset,
        max_bytes: usize::MAX,
    });
    ChainReadRequest {
        isolation: broker::Isolation::Committed,
        topics: vec![(TopicNameOrId::Name(name()), positions.collect())],
        min_bytes: 1,
        max_bytes: usize::MAX,
        share: ReadAllowance::default(),
        wait,
        reports_skips: true,
        reads_followers: false,
    }
}

async fn read(broker: &Broker, partition: u32, at: Offset) -> Result<ChainReadResult, FetchError> {
    let request = request(&[(partition, at)], Duration::ZERO);
    broker.read_chains(&request).await.remove(0)
}

fn texts(part: &ChainReadResult) -> Vec<String> {
    assert!(part.batches.iter().all(|it| !it.header().is_control));
    let records = part.batches.iter();
    let records = records.flat_map(|it| compress::records(it).unwrap());
    let values = records.map(|it| it.unwrap().1.value.unwrap());
    values
        .map(|it| String::from_utf8(it.to_vec()).unwrap())
        .collect()
}

async fn find(broker: &Broker, partition: u32, query: OffsetQuery) -> Option<Offset> {
    let queries = vec![(name(), vec![(PartitionIndex(partition), query)])];
    let found = broker
        .find_offsets(queries, broker::Isolation::Committed)
        .await
        .remove(0)
        .unwrap();
    found.map(|it| it.offset)
}

/// Reads from `at` until it has `count` records and has reached the partition's end. Returns them and that end.
async fn drain(
    broker: &Broker,
    partition: u32,
    mut at: Offset,
    count: usize,
) -> (Vec<String>, Offset) {
    let mut all = Vec::new();
    let retry = Retry::start();
    loop {
        let request = request(&[(partition, at)], Duration::from_millis(10));
        let part = broker.read_chains(&request).await.remove(0);
        if !matches!(part, Err(FetchError::LeaderUnavailable(_))) {
            let part = part.unwrap();
            all.extend(texts(&part));
            at = part.next;
            if all.len() >= count && at == part.end {
                return (all, at);
            }
        }
        retry.pause(&(&all, at)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn reads_continue_across_mode_and_partition_changes_on_any_node() {
    let (hub, nodes) = cluster(3, 4, 1).await;
    let broker = |at: usize| &nodes[at].broker;
    append(broker(0), 1, "a", 10).await;
    append(broker(0), 3, "only in the first", 10).await;
    switch(&hub, &nodes, Mode::Leader, Some(2)).await;
    let b = append(broker(0), 1, "b", 40).await;
    switch(&hub, &nodes, Mode::Gossip, None).await;
    let c = append(broker(1), 1, "c", 50).await;
    switch(&hub, &nodes, Mode::Leader, Some(3)).await;
    append(broker(2), 1, "d", 20).await;
    append(broker(2), 2, "only in the last", 20).await;

    for ClusterNode { broker, .. } in &nodes {
        for (partition, expected) in [
            (0, &[][..]),
            (1, &["a", "b", "c", "d"]),
            (2, &["only in the last"]),
            (3, &["only in the first"]),
        ] {
            let (texts, end) = drain(broker, partition, Offset::ZERO, expected.len()).await;
            assert_eq!(texts, expected);
            let latest = find(broker, partition, OffsetQuery::Latest).await;
            assert_eq!(latest, Some(end));
            let beyond = read(broker, partition, end.saturating_add(1)).await;
            assert_eq!(beyond.unwrap_err().code(), ErrorCode::OffsetOutOfRange);
        }
        let unknown = read(broker, 4, Offset::ZERO).await.unwrap_err();
        assert_eq!(unknown.code(), ErrorCode::UnknownPartition);
        for (query, expected) in [
            (OffsetQuery::Earliest, Some(Offset::ZERO)),
            (OffsetQuery::Time(time(10)), Some(Offset::ZERO)),
            (OffsetQuery::Time(time(11)), Some(b)),
            (OffsetQuery::Time(time(41)), Some(c)),
            // The marker that starts the origin log is newer than every record.
            (OffsetQuery::Time(time(51)), None),
            (OffsetQuery::MaxTimestamp, Some(c)),
        ] {
            assert_eq!(find(broker, 1, query).await, expected, "{query:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_emptied_predecessor_resets_only_readers_that_missed_records() {
    let (hub, nodes) = cluster(2, 1, 1).await;
    append(&nodes[0].broker, 0, "a", 1).await;
    switch(&hub, &nodes, Mode::Leader, Some(2)).await;
    let b = append(&nodes[0].broker, 0, "b", 1).await;
    let name = name();
    let delete = |before| nodes[0].delete_records(&name, PartitionIndex(0), before);
    delete(offset(1)).await.unwrap();
    for ClusterNode { broker, .. } in &nodes {
        assert_eq!(find(broker, 0, OffsetQuery::Earliest).await, Some(b));
        assert_eq!(texts(&read(broker, 0, offset(1)).await.unwrap()), ["b"]);
        let missed = read(broker, 0, Offset::ZERO).await.unwrap_err();
        assert_eq!(missed.code(), ErrorCode::OffsetOutOfRange);
    }
    delete(b.saturating_add(1)).await.unwrap();
    for ClusterNode { broker, .. } in &nodes {
        let missed = read(broker, 0, offset(1)).await.unwrap_err();
        assert_eq!(missed.code(), ErrorCode::OffsetOutOfRange);
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_read_gets_records_from_another_leader() {
    let (hub, nodes) = cluster(2, 1, 1).await;
    let leader = led(&hub, 0).1;
    let other = &nodes[1 - leader].broker;
    let leader = &nodes[leader].broker;
    let request = request(&[(0, Offset::ZERO)], TIMEOUT * 4);
    let publish = async {
        other.until_waiting(1).await;
        append(leader, 0, "a", 1).await
    };
    let (mut parts, _) = tokio::join!(other.read_chains(&request), publish);
    let part = parts.remove(0).unwrap();
    assert_eq!((texts(&part), part.end), (vec!["a".to_owned()], offset(1)));
}

#[tokio::test(start_paused = true)]
async fn a_silent_leader_is_unavailable_only_after_the_failure_timeout() {
    let (hub, nodes) = cluster(2, 1, 1).await;
    let leader = led(&hub, 0).1;
    hub.set_failure_grace(Duration::from_secs(8));
    hub.pause(nodes[leader].id);
    let started = Instant::now();
    let request = request(&[(0, Offset::ZERO)], Duration::from_millis(500));
    let parts = nodes[1 - leader].read_chains(&request).await;
    assert!(matches!(parts[0], Err(FetchError::LeaderUnavailable(_))));
    assert!(started.elapsed() >= Duration::from_secs(8));
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_needs_longer_than_the_read_crosses_a_slow_link() {
    let (hub, nodes) = cluster(2, 1, 1).await;
    let leader = led(&hub, 0).1;
    let other = &nodes[1 - leader];
    let leader = &nodes[leader];
    let text = "x".repeat(200_000);
    append(leader, 0, &text, 1).await;
    hub.throttle(leader.id, 8_000);
    for wait in [
        Duration::ZERO,
        Duration::from_millis(500),
        Duration::from_secs(5),
    ] {
        let mut parts = other
            .read_chains(&request(&[(0, Offset::ZERO)], wait))
            .await;
        assert!(texts(&parts.remove(0).unwrap()) == [&*text], "{wait:?}");
        let polled = other
            .poll(PollRequest {
                wait,
                ..poll(&name(), ReadStart::Earliest)
            })
            .await;
        assert_eq!(polled.unwrap().records.len(), 1, "{wait:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_never_reports_a_valid_offset_as_out_of_range() {
    let (hub, nodes) = cluster(3, 1, 3).await;
    append(&nodes[0].broker, 0, "a", 1).await;
    let old = &nodes[led(&hub, 0).1];
    hub.set_down(old.id, true);
    let new = &nodes[led(&hub, 0).1].broker;
    drain(new, 0, Offset::ZERO, 1).await;
    let end = append(new, 0, "b", 1).await.saturating_add(1);
    let at_end = request(&[(0, end)], Duration::ZERO);
    let refused = old.read_chains(&at_end).await.remove(0).unwrap_err();
    assert_eq!(refused.code(), ErrorCode::LeaderUnavailable);
    hub.cut(old.id, false);
    assert_eq!(drain(&old.broker, 0, end, 0).await, (Vec::new(), end));
}

#[tokio::test(start_paused = true)]
async fn only_partitions_of_other_nodes_are_routed_elsewhere() {
    let (hub, nodes) = cluster(2, 2, 1).await;
    let key = TopicNameOrId::Name(name());
    let all = [0, 1, 2].map(PartitionIndex);
    let elsewhere = u32::from(led(&hub, 0).1 == 0);
    let routes = nodes[0].routes_elsewhere(&key, &all);
    let routes: Vec<_> = routes.iter().map(|it| (it.1.0, it.2.leader)).collect();
    assert_eq!(routes, [(elsewhere, Some(NodeId(1)))]);
}

#[tokio::test(start_paused = true)]
async fn damaged_records_are_skipped() {
    let (hub, nodes) = cluster(2, 1, 1).await;
    let long = "x".repeat(TAIL_CACHE_BYTES_PER_PARTITION_MAX / 3);
    for text in ["a", "b", "c", &long, &long, &long, &long] {
        append(&nodes[0].broker, 0, text, 1).await;
    }
    let (id, leader) = led(&hub, 0);
    nodes[leader].store.engine().damage(id, 1);
    for ClusterNode { broker, .. } in &nodes {
        let (mut texts, _) = drain(broker, 0, Offset::ZERO, 6).await;
        texts.retain(|text| text.len() == 1);
        assert_eq!(texts, ["a", "c"]);
    }
}
