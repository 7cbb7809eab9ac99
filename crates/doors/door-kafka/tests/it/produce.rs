//! Produce and InitProducerId.

mod failed_copies;
mod idempotence;
mod quotas;
mod transactions;
mod validation;

use std::time::Duration;

use broker::{NewTopic, PollRequest, ReadStart};
use bytes::{Buf as _, BufMut as _, Bytes};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{ApiVersionsRequest, ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::Encodable as _;
use model::{Delivered, Mode, Record, Timestamp};
use wire::{BatchBuilder, Compression};

use crate::server::{Connection, Server, topic};

const VERSION: i16 = 11;

fn builder(values: &[&str]) -> BatchBuilder {
    let mut builder = BatchBuilder::new(Timestamp::from_millis(1000).unwrap());
    for value in values {
        let record = Record {
            value: Some(Bytes::copy_from_slice(value.as_bytes())),
            ..Record::default()
        };
        builder.push(&record).unwrap();
    }
    builder
}

fn batch(values: &[&str]) -> Bytes {
    builder(values).build().unwrap().bytes().clone()
}

fn compressed(value: &str, codec: Compression) -> Bytes {
    let batch = compress::build(builder(&[value]), codec).unwrap();
    assert_eq!(batch.header().compression, codec);
    batch.bytes().clone()
}

fn request(name: &str, batches: impl IntoIterator<Item = (i32, Bytes)>) -> ProduceRequest {
    let partitions = batches.into_iter().map(|(index, batch)| {
        PartitionProduceData::default()
            .with_index(index)
            .with_records(Some(batch))
    });
    let topic = TopicProduceData::default()
        .with_name(topic(name))
        .with_partition_data(partitions.collect());
    ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic])
}

fn rows(response: ProduceResponse) -> Vec<PartitionProduceResponse> {
    let topics = response.responses.into_iter();
    topics.flat_map(|it| it.partition_responses).collect()
}

/// Returns the base offset or the error of each row.
fn outcomes(response: ProduceResponse) -> Vec<Result<i64, ResponseError>> {
    let outcome = |row: PartitionProduceResponse| {
        let error = ResponseError::try_from_code(row.error_code);
        assert_eq!(error.is_some(), row.base_offset == -1);
        error.map_or(Ok(row.base_offset), Err)
    };
    rows(response).into_iter().map(outcome).collect()
}

async fn produce(connection: &mut Connection, batch: Bytes) -> Result<i64, ResponseError> {
    let request = request("news", [(0, batch)]);
    outcomes(connection.call(VERSION, &request).await).remove(0)
}

async fn start(partitions: u32) -> (Server, Connection) {
    let server = Server::start().await;
    server.create_topic("news", partitions).await;
    let connection = server.connect();
    (server, connection)
}

fn poll(start: ReadStart) -> PollRequest {
    PollRequest {
        topic: "news".parse().unwrap(),
        partitions: None,
        start,
        max_records: 100,
        wait: Duration::ZERO,
    }
}

async fn stored(server: &Server) -> Vec<Delivered> {
    let mut start = ReadStart::Earliest;
    let mut all = Vec::new();
    loop {
        let polled = server.broker.poll(poll(start)).await.unwrap();
        if polled.records.is_empty() {
            return all;
        }
        all.extend(polled.records);
        start = ReadStart::Cursor(polled.cursor);
    }
}

async fn values(server: &Server) -> Vec<String> {
    let text = |it: Delivered| String::from_utf8(it.record.value.unwrap().to_vec()).unwrap();
    stored(server).await.into_iter().map(text).collect()
}

#[tokio::test(start_paused = true)]
async fn every_version_appends_batches_and_reports_errors() {
    let (server, mut connection) = start(1).await;
    for (version, offset) in (3..=VERSION).zip((0..).step_by(2)) {
        let batches = [0, 1, -1].map(|index| (index, batch(&["a", "b"])));
        // A timeout of 0 fails nothing where there is no replica to wait for.
        let request = request("news", batches).with_timeout_ms(0);
        let request = request.with_acks(if version % 2 == 0 { 1 } else { -1 });
        let response = connection.call(version, &request).await;
        let unknown = Err(ResponseError::UnknownTopicOrPartition);
        assert_eq!(outcomes(response.clone()), [Ok(offset), unknown, unknown]);
        let row = rows(response).remove(0);
        assert_eq!((row.log_append_time_ms, row.error_message), (-1, None));
        assert_eq!(row.log_start_offset, if version < 5 { -1 } else { 0 });
    }
    let name = "news".parse().unwrap();
    let described = server.broker.topic_detailed(&name).await.unwrap();
    let publishers = described.publishers.iter();
    let publishers = Vec::from_iter(publishers.map(|it| (it.agent.as_deref(), it.records)));
    assert_eq!(publishers, [(Some("test"), 18)]);
}

#[tokio::test(start_paused = true)]
async fn versions_before_3_are_refused_in_their_own_format() {
    let (server, mut connection) = start(1).await;
    let mut body = Vec::new();
    let request = request("news", [(0, batch(&["a"]))]);
    request.encode(&mut body, 3).unwrap();
    for (version, rest) in [(0, 0), (1, 4), (2, 12)] {
        let mut frame = vec![0, 0, 0, version, 0, 0, 0, 9, 0, 0];
        // These versions have no transactional id.
        frame.put_slice(body.get(2..).unwrap());
        connection.send_frame(&frame).await;
        let mut response = connection.receive_frame().await.unwrap();
        let expected = b"\0\0\0\x09\0\0\0\x01\0\x04news\0\0\0\x01\0\0\0\0\0\x23";
        assert_eq!(response.split_to(expected.len()), expected.as_slice());
        assert_eq!((response.get_i64(), response.len()), (-1, rest));
    }
    assert_eq!(stored(&server).await, []);
}

#[tokio::test(start_paused = true)]
async fn acks_0_has_no_response_and_an_error_closes_the_connection() {
    let (_server, mut connection) = start(1).await;
    let silent = |name| request(name, [(0, batch(&["a"]))]).with_acks(0);
    connection.send(VERSION, &silent("news")).await;
    connection.call(0, &ApiVersionsRequest::default()).await;
    assert_eq!(produce(&mut connection, batch(&["b"])).await, Ok(1));
    let invalid = connection.call(VERSION, &silent("news").with_acks(2)).await;
    assert_eq!(outcomes(invalid), [Err(ResponseError::InvalidRequiredAcks)]);
    connection.send(VERSION, &silent("other")).await;
    assert_eq!(connection.receive_frame().await, None);
}

#[tokio::test(start_paused = true)]
async fn producing_creates_no_topic() {
    use ResponseError::{InvalidTopicException, UnknownTopicOrPartition};
    let (server, mut connection) = start(1).await;
    let name = "news".parse().unwrap();
    server.broker.delete_topic(&name).await.unwrap();
    for (name, error) in [
        ("news", UnknownTopicOrPartition),
        ("no/name", UnknownTopicOrPartition),
        ("__groups", InvalidTopicException),
    ] {
        let request = request(name, [(0, batch(&["a"]))]);
        let response = connection.call(VERSION, &request).await;
        assert_eq!(outcomes(response), [Err(error)], "{name}");
    }
    assert_eq!(server.broker.topic_names(), []);
}

/// Compressed batches are checked on another thread, and take longer than the small ones behind them.
#[tokio::test(start_paused = true)]
async fn overlapping_requests_keep_their_order() {
    use Compression::{Gzip, Lz4, Snappy, Zstd};
    let (_server, mut connection) = start(1).await;
    let large = [Gzip, Snappy, Lz4, Zstd].map(|codec| compressed(&"x".repeat(200_000), codec));
    let mut sent = Vec::new();
    for large in large.iter().cycle().take(24) {
        for batches in [
            [large.clone(), batch(&["a"])],
            [batch(&["b"]), batch(&["c"])],
        ] {
            let request = request("news", batches.map(|it| (0, it)));
            sent.push(connection.send(VERSION, &request).await);
        }
    }
    let mut offsets = Vec::new();
    for id in sent {
        offsets.extend(outcomes(connection.receive(VERSION, id).await));
    }
    assert_eq!(offsets, Vec::from_iter((0..96).map(Ok)));
}

#[tokio::test(start_paused = true)]
async fn a_request_may_have_thousands_of_rows() {
    let (_server, mut connection) = start(2).await;
    let batches = (0..10_000).map(|it| (if it < 600 { it % 2 } else { it }, batch(&["a"])));
    let rows = rows(connection.call(VERSION, &request("news", batches)).await);
    let offsets = Vec::from_iter(rows.iter().map(|it| it.base_offset));
    let expected = (0..10_000).map(|it| if it < 600 { it / 2 } else { -1 });
    assert_eq!(offsets, Vec::from_iter(expected));
    let messages = rows.iter().filter(|it| it.error_message.is_some());
    assert_eq!(messages.count(), 2000);
}

#[tokio::test(start_paused = true)]
async fn a_gossip_topic_accepts_batches() {
    let server = Server::start().await;
    let topic = NewTopic {
        mode: Mode::Gossip,
        ..NewTopic::named("news".parse().unwrap())
    };
    server.broker.create_topic(topic).await.unwrap();
    let offset = produce(&mut server.connect(), batch(&["a"])).await;
    let stored = stored(&server).await.remove(0);
    assert_eq!(offset, Ok(stored.offset.to_wire()));
}
