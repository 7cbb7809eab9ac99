//! Fetches that get stored batches, and answers for parts of them.

use std::ops::Range;

use kafka_protocol::ResponseError::InvalidRecordState;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    EndTxnRequest, InitProducerIdRequest, ProduceRequest, ShareFetchResponse,
};
use model::{ProducerEpoch, ProducerId, Record, Sequence, Timestamp};
use test_broker::until;
use wire::batch::Producer;
use wire::{BatchBuilder, BatchHeader, Compression};

use super::{ACCEPT, Delivery, Member, REJECT, RELEASE, deliveries, queue};
use crate::fetch::{append, delete_before};
use crate::server::{Server, text, topic};

const GAP: i8 = 0;

/// Returns a member whose fetches have shown that they take batches of up to 200 records, and then appends compressed batches.
async fn with_batches(sizes: &[usize]) -> (Server, Member) {
    let (server, _) = Server::with_topic(1).await;
    let mut member = Member::join(&server, "a").await;
    assert_eq!(member.fetch(10).await, []);
    for size in sizes {
        append(&server, "t", 0, &vec![7; *size], 10).await;
    }
    let count = sizes.iter().sum::<usize>() as u64;
    until(async || queue(&server).await, |it| it.open.ready == count).await;
    (server, member)
}

fn delivered(offsets: Range<i64>, count: i16) -> Vec<Delivery> {
    offsets.map(|at| (0, at, count)).collect()
}

/// Only a stored batch is compressed.
fn is_stored(response: &ShareFetchResponse) -> bool {
    let records = response.responses[0].partitions[0].records.as_ref();
    let mut bytes = records.unwrap().to_vec();
    bytes[12..16].fill(0);
    BatchHeader::decode(&bytes).unwrap().compression == Compression::Zstd
}

#[tokio::test(start_paused = true)]
async fn a_fetch_gets_a_stored_batch_of_up_to_twenty_times_its_records() {
    let (_server, mut member) = with_batches(&[200, 201]).await;
    for (expected, stored) in [(0..200, true), (200..210, false)] {
        let response = member.call(10, &[]).await;
        assert_eq!(deliveries(&response), delivered(expected, 1));
        assert_eq!(is_stored(&response), stored);
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_with_a_record_limit_gets_the_batches_that_fit_or_else_a_part() {
    let (_server, mut member) = with_batches(&[40; 3]).await;
    for (max, expected, stored) in [(100, 0..80, true), (39, 80..119, false)] {
        let request = member.request(max, &[]);
        let response = member.call_version_2(request, [1, 0]).await;
        assert_eq!(deliveries(&response), delivered(expected, 1));
        assert_eq!(is_stored(&response), stored);
    }
}

#[tokio::test(start_paused = true)]
async fn each_record_of_a_batch_has_its_own_answer() {
    let (server, mut member) = with_batches(&[40]).await;
    assert_eq!(member.fetch(10).await, delivered(0..40, 1));
    let mixed = [ACCEPT, RELEASE, RELEASE, REJECT, GAP, ACCEPT];
    let acks = [(0, 5, 9, &[ACCEPT][..]), (0, 20, 25, &mixed[..])];
    let again = member.call(10, &acks).await;
    assert_eq!(deliveries(&again), [(0, 21, 2), (0, 22, 2), (0, 24, 2)]);
    assert!(!is_stored(&again));

    // This range has first and second deliveries, and records that are answered.
    let all = member.acknowledge(&[(0, 0, 38, &[ACCEPT])]).await;
    assert_eq!(all, Some(InvalidRecordState));
    let queue = queue(&server).await;
    let seen = (queue.totals.acked, queue.open.failed, queue.open.leased);
    assert_eq!(seen, (38, 1, 1));
    assert_eq!(member.acknowledge(&[(0, 39, 39, &[ACCEPT])]).await, None);
}

#[tokio::test(start_paused = true)]
async fn the_deleted_start_of_a_batch_is_not_sent() {
    let (server, _) = Server::with_topic(1).await;
    append(&server, "t", 0, &[7; 40], 10).await;
    delete_before(&server, "t", 3).await;
    super::configure(&server, "share.auto.offset.reset", Some("earliest")).await;
    let mut member = Member::join(&server, "a").await;
    assert_eq!(member.fetch(100).await, delivered(3..40, 1));
}

#[tokio::test(start_paused = true)]
async fn open_and_aborted_batches_and_their_markers_are_not_sent() {
    let (server, mut member) = with_batches(&[]).await;
    let mut connection = server.connect();
    let id = || text("id").into();
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(id()))
        .with_transaction_timeout_ms(60_000);
    let init = until(
        async || connection.call(4, &init).await,
        |it| it.error_code == 0,
    )
    .await;
    let mut producer_id = init.producer_id;
    let mut epoch = init.producer_epoch;
    for (commits, expected) in [(false, 0..0), (true, 41..81), (true, 82..122)] {
        let mut builder = BatchBuilder::new(Timestamp::default()).producer(Producer {
            id: ProducerId(producer_id.0.cast_unsigned()),
            epoch: ProducerEpoch(epoch.cast_unsigned()),
            base_sequence: Sequence::ZERO,
        });
        (0..40).for_each(|_| builder.push(&Record::default()).unwrap());
        let batch = builder.build().unwrap().in_transaction();
        let data = PartitionProduceData::default().with_records(Some(batch.bytes().clone()));
        let data = TopicProduceData::default()
            .with_name(topic("t"))
            .with_partition_data(vec![data]);
        let produce = ProduceRequest::default()
            .with_transactional_id(Some(id()))
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![data]);
        let produced = connection.call(12, &produce).await;
        assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
        assert_eq!(member.fetch(10).await, []);

        let end = EndTxnRequest::default()
            .with_transactional_id(id())
            .with_producer_id(producer_id)
            .with_producer_epoch(epoch)
            .with_committed(commits);
        let ended = connection.call(5, &end).await;
        assert_eq!(ended.error_code, 0);
        producer_id = ended.producer_id;
        epoch = ended.producer_epoch;
        assert_eq!(member.fetch(10).await, delivered(expected, 1));
    }
}
