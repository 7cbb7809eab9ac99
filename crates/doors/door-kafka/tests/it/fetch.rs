//! Fetch: versions, limits, waiting, errors, and offsets without records.

use broker::Acks;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use model::{Mode, Offset, PartitionIndex, Record, Timestamp};
use test_broker::{eventually, switch_with_a_jump, until};
use uuid::Uuid;
use wire::{Batch, BatchBuilder, CompactedRange, Compression};

use crate::server::{Connection, Server, topic};

/// Longer than any test waits for a response.
const FOREVER_MS: i32 = 250_000;

/// Appends one batch with a record of `bytes` for each timestamp, and returns its offset.
pub(crate) async fn append(
    server: &Server,
    name: &str,
    partition: u32,
    times: &[i64],
    bytes: usize,
) -> i64 {
    let mut builder = BatchBuilder::new(Timestamp::default());
    for time in times {
        let record = Record {
            value: Some(vec![b'x'; bytes].into()),
            timestamp: Timestamp::from_millis(*time),
            ..Record::default()
        };
        builder.push(&record).unwrap();
    }
    let compression = match times.len() {
        1 => Compression::None,
        _ => Compression::Zstd,
    };
    let batch = compress::build(builder, compression).unwrap();
    let name = name.parse().unwrap();
    let index = PartitionIndex(partition);
    let appended = server.broker.append(&name, None, index, batch, Acks::Usual);
    appended.await.unwrap().unwrap().offset.to_wire()
}

pub(crate) async fn delete_before(server: &Server, name: &str, before: i64) {
    let name = name.parse().unwrap();
    let before = Offset::from_wire(before).unwrap();
    let broker = &server.broker;
    let index = PartitionIndex(0);
    broker.delete_records(&name, index, before).await.unwrap();
}

/// Builds a request that waits for one byte, with one topic entry for each position.
fn request(server: &Server, positions: &[(&str, i32, i64)]) -> FetchRequest {
    let topics = positions.iter().map(|&(name, partition, offset)| {
        let route = name.parse().ok();
        let route = route.and_then(|name| server.broker.route(&name).ok());
        let partition = FetchPartition::default()
            .with_partition(partition)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1 << 20);
        FetchTopic::default()
            .with_topic(topic(name))
            .with_topic_id(route.map_or(Uuid::max(), |it| Uuid::from_bytes(*it.id.as_bytes())))
            .with_partitions(vec![partition])
    });
    FetchRequest::default()
        .with_max_wait_ms(FOREVER_MS)
        .with_min_bytes(1)
        .with_topics(topics.collect())
}

fn rows(response: FetchResponse) -> Vec<PartitionData> {
    assert_eq!((response.error_code, response.session_id), (0, 0));
    let topics = response.responses.into_iter();
    topics.flat_map(|topic| topic.partitions).collect()
}

async fn fetch(
    client: &mut Connection,
    version: i16,
    request: &FetchRequest,
) -> Vec<PartitionData> {
    rows(client.call(version, request).await)
}

/// Checks that `records` is not null and that leader epochs are -1.
fn batches(row: &PartitionData) -> Vec<Batch> {
    let mut rest = row.records.clone().unwrap();
    let mut all = Vec::new();
    while !rest.is_empty() {
        assert_eq!(rest.get(12..16).unwrap(), [0xff; 4]);
        let batch = Batch::parse_first(&rest).unwrap();
        rest = rest.slice(batch.header().size..);
        all.push(batch);
    }
    all
}

/// Returns the base offsets of each row's batches.
fn offsets(rows: &[PartitionData]) -> Vec<Vec<i64>> {
    let base = |batch: Batch| batch.header().base_offset.to_wire();
    let of_row = |row| batches(row).into_iter().map(base).collect();
    rows.iter().map(of_row).collect()
}

pub(crate) async fn until_waiting(server: &Server, count: u64) {
    let waiting = || server.broker.monitor().counters().polls_waiting;
    eventually("the fetches wait", || waiting() == count).await;
}

#[tokio::test(start_paused = true)]
async fn every_version_returns_whole_batches_and_watermarks() {
    let (server, mut client) = Server::with_topic(2).await;
    append(&server, "t", 0, &[1, 2, 3], 100).await;
    append(&server, "t", 0, &[4], 100).await;
    delete_before(&server, "t", 1).await;
    let request = request(&server, &[("t", 0, 2), ("t", 1, 0)]);
    for version in 4..=17 {
        let rows = fetch(&mut client, version, &request).await;
        assert_eq!(offsets(&rows), [vec![0, 3], vec![]]);
        let marks = |row: &PartitionData| (row.high_watermark, row.last_stable_offset);
        assert_eq!(Vec::from_iter(rows.iter().map(marks)), [(4, 4), (0, 0)]);
        let start = rows.first().unwrap().log_start_offset;
        assert_eq!(start, if version >= 5 { 1 } else { -1 });
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_ends_the_wait_and_spares_other_partitions() {
    use ResponseError::{OffsetOutOfRange, UnknownTopicId, UnknownTopicOrPartition};
    let (server, mut client) = Server::with_topic(2).await;
    append(&server, "t", 0, &[1, 2], 1).await;
    delete_before(&server, "t", 1).await;
    for (version, position, code) in [
        (12, ("t", 0, 0), OffsetOutOfRange),
        (12, ("t", 0, 3), OffsetOutOfRange),
        (12, ("t", 0, -1), OffsetOutOfRange),
        (12, ("t", 0, i64::MAX), OffsetOutOfRange),
        (12, ("t", 0, i64::MAX - 1), OffsetOutOfRange),
        (12, ("t", 2, 0), UnknownTopicOrPartition),
        (13, ("t", -1, 0), UnknownTopicOrPartition),
        (12, ("missing", 0, 0), UnknownTopicOrPartition),
        (12, ("__groups", 0, 0), UnknownTopicOrPartition),
        (4, ("no name", 0, 0), UnknownTopicOrPartition),
        (13, ("missing", 0, 0), UnknownTopicId),
    ] {
        let request = request(&server, &[position, ("t", 1, 0)]);
        let rows = fetch(&mut client, version, &request).await;
        let codes: Vec<_> = rows.iter().map(|row| row.error_code).collect();
        assert_eq!(codes, [code.code(), 0], "{position:?}");
        assert!(offsets(&rows).concat().is_empty());
    }
    assert_eq!(fetch(&mut client, 12, &request(&server, &[])).await, []);
    let incremental = request(&server, &[])
        .with_session_id(7)
        .with_session_epoch(1);
    let code = client.call(12, &incremental).await.error_code;
    assert_eq!(code, ResponseError::FetchSessionIdNotFound.code());
}

#[tokio::test(start_paused = true)]
async fn only_the_first_batch_exceeds_the_limits() {
    let server = Server::start().await;
    for name in ["a", "b", "c"] {
        for _ in 0..3 {
            append(&server, name, 0, &[1], 1000).await;
        }
    }
    let mut client = server.connect();
    for (max_bytes, partition_max_bytes, expected) in [
        (0, 0, [0, 1, 0]),
        (i32::MAX, 10, [0, 1, 0]),
        (10, i32::MAX, [0, 1, 0]),
        (i32::MAX, 2500, [0, 2, 2]),
        (3500, 2500, [0, 2, 1]),
        (i32::MAX, i32::MAX, [0, 3, 3]),
    ] {
        let mut request = request(&server, &[("b", 0, 3), ("c", 0, 0), ("a", 0, 0)]);
        request.max_bytes = max_bytes;
        for partition in request.topics.iter_mut().flat_map(|it| &mut it.partitions) {
            partition.partition_max_bytes = partition_max_bytes;
        }
        let rows = fetch(&mut client, 12, &request).await;
        let counts: Vec<_> = offsets(&rows).iter().map(Vec::len).collect();
        assert_eq!(counts, expected, "{max_bytes}, {partition_max_bytes}");
        assert!(rows.iter().all(|row| row.high_watermark == 3));
    }
    let repeated = request(&server, &[("a", 0, 0), ("b", 0, 2), ("a", 0, 1)]);
    let rows = fetch(&mut client, 12, &repeated).await;
    assert_eq!(offsets(&rows), [vec![1, 2], vec![2]]);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_waits_for_enough_bytes_in_all_topics_together() {
    let server = Server::start().await;
    server.create_topic("a", 1).await;
    server.create_topic("b", 1).await;
    let mut client = server.connect();
    // The broker holds the smaller batches while it waits, and only counts the larger ones.
    for (at, bytes) in [(0, 1000), (1, 100_000)] {
        let request = request(&server, &[("a", 0, at), ("b", 0, at)]).with_min_bytes(bytes * 3 / 2);
        let bytes = bytes.try_into().unwrap();
        append(&server, "a", 0, &[1], bytes).await;
        let id = client.send(12, &request).await;
        until_waiting(&server, 2).await;
        append(&server, "b", 0, &[1], bytes).await;
        assert_eq!(offsets(&rows(client.receive(12, id).await)), [[at], [at]]);
    }
    let too_few = request(&server, &[("a", 0, 1)]).with_min_bytes(i32::MAX);
    let rows = fetch(&mut client, 12, &too_few.with_max_wait_ms(20)).await;
    assert_eq!(offsets(&rows), [[1]]);
}

#[tokio::test(start_paused = true)]
async fn a_gap_batch_advances_a_client_to_the_end_after_a_jump() {
    let server = Server::start().await;
    append(&server, "t", 0, &[1], 1).await;
    let name = "t".parse().unwrap();
    let at_end = request(&server, &[("t", 0, 1)]);
    let id = server.broker.topic(&name).unwrap().id;
    switch_with_a_jump(&server.cluster, id, server.broker.now()).await;
    let mut client = server.connect();
    // The broker switches and closes the topic in the background, and each step ends a waiting fetch.
    let fetched = async || fetch(&mut client, 13, &at_end).await.remove(0);
    let row = until(fetched, |row| !batches(row).is_empty()).await;
    let gaps: Vec<_> = batches(&row).iter().map(CompactedRange::read).collect();
    let [Some(CompactedRange { offsets: gap, .. })] = gaps.as_slice() else {
        panic!("{gaps:?}");
    };
    let end = row.high_watermark;
    assert_eq!((gap.start.to_wire(), gap.end.to_wire()), (end - 1, end));

    // An older client gets no control batch: neither a filler, nor the marker that starts the origin log.
    let id = client.send(10, &at_end).await;
    until_waiting(&server, 1).await;
    let at = append(&server, "t", 0, &[1], 1).await;
    assert_eq!(offsets(&rows(client.receive(10, id).await)), [[at]]);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_fetch_gets_nothing_once_its_right_is_gone() {
    let (server, mut client) = Server::with_topic(1).await;
    let request = request(&server, &[("t", 0, 0)]);
    client.send(13, &request).await;
    until_waiting(&server, 1).await;
    server.add_admin().await;
    append(&server, "t", 0, &[1], 1).await;
    // The first user makes a login necessary, so the connection closes.
    assert_eq!(client.receive_frame().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_continues_at_the_next_offset_after_a_change_of_mode() {
    let (server, mut client) = Server::with_topic(1).await;
    let name = "t".parse().unwrap();
    for (offset, mode) in (0..).zip([Mode::Gossip, Mode::Leader, Mode::Gossip]) {
        server.broker.switch_mode(&name, mode, None).await.unwrap();
        assert_eq!(append(&server, "t", 0, &[1], 1).await, offset);
        let rows = fetch(&mut client, 13, &request(&server, &[("t", 0, offset)])).await;
        assert_eq!(offsets(&rows), [[offset]]);
        assert_eq!(
            (rows[0].log_start_offset, rows[0].high_watermark),
            (0, offset + 1)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_backlog_does_not_starve_the_next_topic() {
    const PARTITIONS: i32 = 12;
    let (server, mut client) = Server::with_topic(PARTITIONS.cast_unsigned()).await;
    for partition in 0..PARTITIONS.cast_unsigned() {
        append(&server, "t", partition, &[1], 900_000).await;
    }
    append(&server, "quiet", 0, &[1], 900_000).await;
    // The client names its topics in the same order each time, and the first alone fills a response.
    let mut request = request(&server, &[("t", 0, 0), ("quiet", 0, 0)]);
    let first = request.topics[0].partitions[0].clone();
    request.topics[0].partitions = (0..PARTITIONS)
        .map(|it| first.clone().with_partition(it))
        .collect();
    let mut served = Vec::new();
    for _ in 0..2 {
        let topics = client.call(11, &request).await.responses;
        let quiet = topics.iter().find(|it| it.topic == topic("quiet")).unwrap();
        served.push(offsets(&quiet.partitions));
    }
    assert_eq!(served, [[vec![]], [vec![0]]]);
}
