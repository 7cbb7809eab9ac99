//! Transactions in both versions of the protocol, and what readers see of them.

use std::time::Duration;

use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, DescribeProducersRequest, DescribeTransactionsRequest,
    EndTxnRequest, FetchRequest, GroupId, InitProducerIdRequest, ListTransactionsRequest,
    OffsetFetchRequest, TransactionalId, TxnOffsetCommitRequest,
};
use model::{ProducerEpoch, ProducerId, Sequence};
use test_broker::until;
use wire::Batch;

use super::{batch, builder, produce, request, rows, start, values};
use crate::server::{Connection, Server, text, topic};

const TIMEOUT: Duration = Duration::from_secs(20);

struct Producer {
    connection: Connection,
    is_second_version: bool,
    id: i64,
    epoch: i16,
    partition: i32,
    sequence: Sequence,
}

fn id() -> TransactionalId {
    text("id").into()
}

fn result(code: i16) -> Result<(), ResponseError> {
    ResponseError::try_from_code(code).map_or(Ok(()), Err)
}

impl Producer {
    async fn init(server: &Server, is_second_version: bool) -> Self {
        let mut connection = server.connect();
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(id()))
            .with_transaction_timeout_ms(TIMEOUT.as_millis() as i32);
        let response = until(
            async || connection.call(4, &request).await,
            |it| it.error_code == 0,
        )
        .await;
        Self {
            connection,
            is_second_version,
            id: response.producer_id.0,
            epoch: response.producer_epoch,
            partition: 0,
            sequence: Sequence::ZERO,
        }
    }

    async fn send(&mut self, value: &str) -> Result<i64, ResponseError> {
        if !self.is_second_version {
            let added = AddPartitionsToTxnTopic::default()
                .with_name(topic("news"))
                .with_partitions(vec![self.partition]);
            let request = AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(id())
                .with_v3_and_below_producer_id(self.id.into())
                .with_v3_and_below_producer_epoch(self.epoch)
                .with_v3_and_below_topics(vec![added]);
            let response = self.connection.call(3, &request).await;
            result(
                response.results_by_topic_v3_and_below[0].results_by_partition[0]
                    .partition_error_code,
            )?;
        }
        self.produce(value).await
    }

    async fn produce(&mut self, value: &str) -> Result<i64, ResponseError> {
        let producer = wire::batch::Producer {
            id: ProducerId(self.id.cast_unsigned()),
            epoch: ProducerEpoch(self.epoch.cast_unsigned()),
            base_sequence: self.sequence,
        };
        let batch = builder(&[value])
            .producer(producer)
            .build()
            .unwrap()
            .in_transaction();
        let request = request("news", [(self.partition, batch.bytes().clone())]);
        let request = request.with_transactional_id(Some(id()));
        let version = if self.is_second_version { 12 } else { 11 };
        let row = rows(self.connection.call(version, &request).await).remove(0);
        result(row.error_code)?;
        self.sequence = self.sequence.wrapping_add(1);
        Ok(row.base_offset)
    }

    async fn stage(&mut self, offset: i64) {
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(id())
            .with_group_id(GroupId(text("g")))
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_topics(vec![
                TxnOffsetCommitRequestTopic::default()
                    .with_name(topic("news"))
                    .with_partitions(vec![partition]),
            ]);
        let staged =
            async || self.connection.call(5, &request).await.topics[0].partitions[0].error_code;
        until(staged, |code| *code == 0).await;
    }

    async fn end(&mut self, commits: bool) -> Result<(), ResponseError> {
        let request = EndTxnRequest::default()
            .with_transactional_id(id())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(commits);
        let response = self
            .connection
            .call(if self.is_second_version { 5 } else { 3 }, &request)
            .await;
        result(response.error_code)?;
        if self.is_second_version {
            self.id = response.producer_id.0;
            self.epoch = response.producer_epoch;
            self.sequence = Sequence::ZERO;
        }
        Ok(())
    }
}

/// Returns the base offsets of the batches with records, the last stable offset and the high watermark.
async fn fetch(connection: &mut Connection, isolation: i8) -> (Vec<u64>, i64, i64) {
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topics = vec![
        FetchTopic::default()
            .with_topic(topic("news"))
            .with_partitions(vec![partition]),
    ];
    let request = FetchRequest::default()
        .with_isolation_level(isolation)
        .with_topics(topics);
    let row = connection
        .call(12, &request)
        .await
        .responses
        .remove(0)
        .partitions
        .remove(0);
    let mut rest = row.records.unwrap();
    let mut offsets = Vec::new();
    while !rest.is_empty() {
        let header = Batch::parse_first(&rest).unwrap().header();
        offsets.extend(
            (header.record_count > 0 && !header.is_control).then(|| header.base_offset.get()),
        );
        rest = rest.slice(header.size..);
    }
    (offsets, row.last_stable_offset, row.high_watermark)
}

async fn stable_offset(connection: &mut Connection) -> Result<i64, ResponseError> {
    let topics = vec![
        OffsetFetchRequestTopic::default()
            .with_name(topic("news"))
            .with_partition_indexes(vec![0]),
    ];
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_topics(Some(topics))
        .with_require_stable(true);
    let row = connection
        .call(7, &request)
        .await
        .topics
        .remove(0)
        .partitions
        .remove(0);
    result(row.error_code).map(|()| row.committed_offset)
}

async fn until_values(server: &Server, expected: &[&str]) {
    until(async || values(server).await, |it| it == expected).await;
}

#[tokio::test(start_paused = true)]
async fn readers_skip_aborted_records_and_stop_before_open_ones() {
    for is_second_version in [false, true] {
        let (server, mut reader) = start(1).await;
        let mut producer = Producer::init(&server, is_second_version).await;
        for (value, commits) in [("committed", true), ("aborted", false)] {
            producer.send(value).await.unwrap();
            producer.end(commits).await.unwrap();
        }
        assert_eq!(producer.send("open").await, Ok(4));
        assert_eq!(produce(&mut reader, batch(&["plain"])).await, Ok(5));
        assert_eq!(values(&server).await, ["committed"]);
        assert_eq!(fetch(&mut reader, 1).await, (vec![0], 4, 6));
        assert_eq!(fetch(&mut reader, 0).await, (vec![0, 2, 4, 5], 4, 6));
        producer.end(true).await.unwrap();
        until_values(&server, &["committed", "open", "plain"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_successor_or_the_timeout_aborts_an_open_transaction() {
    for is_second_version in [false, true] {
        let (server, mut other) = start(1).await;
        let mut zombie = Producer::init(&server, is_second_version).await;
        zombie.send("fenced").await.unwrap();
        let mut producer = Producer::init(&server, is_second_version).await;
        assert_eq!(zombie.produce("late").await, Err(InvalidProducerEpoch));
        assert_eq!(zombie.end(true).await, Err(ProducerFenced));

        producer.send("timed out").await.unwrap();
        produce(&mut other, batch(&["plain"])).await.unwrap();
        tokio::time::sleep(TIMEOUT).await;
        until_values(&server, &["plain"]).await;
        producer.end(true).await.unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn delayed_requests_of_the_first_version_neither_hang_nor_tear_a_transaction() {
    let (server, _) = start(1).await;
    let mut producer = Producer::init(&server, false).await;
    producer.send("first").await.unwrap();
    let abandoned = std::mem::replace(&mut producer.connection, server.connect());
    assert_eq!(producer.end(true).await, Err(ConcurrentTransactions));
    producer.end(true).await.unwrap();
    until_values(&server, &["first"]).await;
    assert_eq!(producer.produce("outside").await, Err(TransactionAbortable));

    producer.send("second").await.unwrap();
    let live = std::mem::replace(&mut producer.connection, abandoned);
    assert_eq!(producer.end(true).await, Err(ConcurrentTransactions));
    producer.connection = live;
    producer.end(false).await.unwrap();
    producer.send("third").await.unwrap();
    producer.end(true).await.unwrap();
    until_values(&server, &["first", "third"]).await;
}

#[tokio::test(start_paused = true)]
async fn offsets_are_unstable_until_their_transaction_ends() {
    let (server, mut consumer) = start(1).await;
    let mut producer = Producer::init(&server, true).await;
    for (offset, commits) in [(1, true), (2, false)] {
        producer.stage(offset).await;
        assert_eq!(
            stable_offset(&mut consumer).await,
            Err(UnstableOffsetCommit)
        );
        producer.end(commits).await.unwrap();
        assert_eq!(
            until(async || stable_offset(&mut consumer).await, Result::is_ok).await,
            Ok(1)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_committed_transaction_counts_as_a_commit_of_its_group() {
    let (server, mut consumer) = start(1).await;
    let mut producer = Producer::init(&server, true).await;
    for commits in [false, true] {
        producer.stage(1).await;
        producer.end(commits).await.unwrap();
        until(async || stable_offset(&mut consumer).await, Result::is_ok)
            .await
            .unwrap();
        let group = server.door.client().group("g").await;
        assert_eq!(group.is_ok_and(|it| it.committed.is_some()), commits);
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_spans_a_new_partition_count_until_an_operator_aborts_it() {
    for is_second_version in [false, true] {
        let (server, mut other) = start(2).await;
        let mut producer = Producer::init(&server, is_second_version).await;
        producer.send("before").await.unwrap();
        server
            .broker
            .repartition(&"news".parse().unwrap(), 1)
            .await
            .unwrap();
        until(async || producer.send("after").await, Result::is_ok)
            .await
            .unwrap();
        produce(&mut other, batch(&["plain"])).await.unwrap();
        assert_eq!(fetch(&mut other, 1).await.0, [0; 0]);
        let open = server
            .broker
            .transactions()
            .await
            .unwrap()
            .transactions
            .remove(0);
        assert_eq!(open.partitions[0].0.as_str(), "news");
        server.broker.abort_transaction(open.id).await.unwrap();
        let read = until(
            async || fetch(&mut other, 1).await,
            |(_, stable, end)| stable == end,
        )
        .await;
        assert!(read.0.len() <= 1 && !read.0.contains(&0), "{read:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_continues_in_a_removed_partition_that_is_added_back() {
    let (server, _) = start(3).await;
    let name = "news".parse().unwrap();
    server.broker.repartition(&name, 1).await.unwrap();
    let mut producer = Producer::init(&server, false).await;
    producer.partition = 2;
    until(async || producer.send("before").await, Result::is_ok)
        .await
        .unwrap();

    let grown = server
        .broker
        .add_partitions(&name, 4, &[], broker::ChangeMode::Apply);
    grown.await.unwrap();
    // A client adds each partition to its transaction only once.
    until(async || producer.produce("after").await, Result::is_ok)
        .await
        .unwrap();
    until(async || producer.end(true).await, Result::is_ok)
        .await
        .unwrap();
    until_values(&server, &["before", "after"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_described_producer_has_its_last_sequence_and_the_start_of_its_transaction() {
    let (server, mut tool) = start(1).await;
    let mut producer = Producer::init(&server, true).await;
    for value in ["a", "b", "c"] {
        producer.send(value).await.unwrap();
    }
    let asked = TopicRequest::default()
        .with_name(topic("news"))
        .with_partition_indexes(vec![0]);
    let response = tool
        .call(
            0,
            &DescribeProducersRequest::default().with_topics(vec![asked]),
        )
        .await;
    let state = &response.topics[0].partitions[0].active_producers[0];
    assert_eq!(
        (state.last_sequence, state.current_txn_start_offset),
        (2, 0)
    );
}

#[tokio::test(start_paused = true)]
async fn each_request_needs_its_right_on_the_transactional_id() {
    const DENIED: ResponseError = TransactionalIdAuthorizationFailed;
    for is_second_version in [false, true] {
        let (server, _) = start(1).await;
        let mut producer = Producer::init(&server, is_second_version).await;
        producer.send("a").await.unwrap();
        server.add_rule("allow ann write topic news").await;
        server
            .add_rule("allow ann write transactional-id other")
            .await;
        let server = server.with_users().await;
        producer.connection = server.connect_as("ann").await;
        let seen = async |connection: &mut Connection| {
            let listed = connection
                .call(0, &ListTransactionsRequest::default())
                .await
                .transaction_states
                .len();
            let describe =
                DescribeTransactionsRequest::default().with_transactional_ids(vec![id()]);
            (
                listed,
                result(connection.call(0, &describe).await.transaction_states[0].error_code),
            )
        };
        assert_eq!(seen(&mut producer.connection).await, (0, Err(DENIED)));
        server
            .add_rule("allow ann describe transactional-id id")
            .await;
        assert_eq!(seen(&mut producer.connection).await, (1, Ok(())));

        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(id()))
            .with_transaction_timeout_ms(1000);
        assert_eq!(
            result(producer.connection.call(4, &init).await.error_code),
            Err(DENIED)
        );
        assert_eq!(producer.send("added").await, Err(DENIED));
        assert_eq!(producer.produce("appended").await, Err(DENIED));
        assert_eq!(producer.end(false).await, Err(DENIED));

        server.add_rule("allow ann write transactional-id i*").await;
        assert_eq!(producer.send("b").await, Ok(1));
        assert_eq!(producer.end(true).await, Ok(()));
    }
}
