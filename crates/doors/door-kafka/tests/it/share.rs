//! Share groups: the fixture of a member, and its heartbeats.

mod admin;
mod batches;
mod fetch;
mod rights;
mod topics;

use std::time::Duration;

use broker::QueueDescription;
use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use kafka_protocol::messages::{
    IncrementalAlterConfigsRequest, ShareFetchRequest, ShareFetchResponse,
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use model::Record;
use uuid::Uuid;
use wire::Batch;

use crate::server::{Connection, Server, encode, text, topic};

const GROUP_RESOURCE: i8 = 32;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

/// A record's partition, offset and delivery count.
type Delivery = (i32, i64, i16);
/// The partition, the first and the last offset, and the types of acknowledgements.
type Ack<'a> = (i32, i64, i64, &'a [i8]);

/// A member of the group `g`, with a share session for the topic `t`.
struct Member {
    connection: Connection,
    id: &'static str,
    topic: Uuid,
    epoch: i32,
    partitions: Vec<i32>,
}

fn failure(code: i16) -> Option<ResponseError> {
    ResponseError::try_from_code(code)
}

fn beat(member: &str, epoch: i32, topics: Option<&[&str]>) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text(member))
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(topics.map(|it| it.iter().copied().map(topic).collect()))
}

fn assigned(response: &ShareGroupHeartbeatResponse) -> Option<Vec<usize>> {
    let topics = response.assignment.as_ref()?.topic_partitions.iter();
    Some(topics.map(|it| it.partitions.len()).collect())
}

/// Sets or deletes a setting of the group `g`.
async fn configure(server: &Server, name: &str, value: Option<&str>) -> Option<ResponseError> {
    let config = AlterableConfig::default()
        .with_name(text(name))
        .with_config_operation(value.is_none().into())
        .with_value(value.map(text));
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(text("g"))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    failure(server.connect().call(1, &request).await.responses[0].error_code)
}

async fn queue(server: &Server) -> Box<QueueDescription> {
    server
        .door
        .client()
        .group("g")
        .await
        .unwrap()
        .queue
        .unwrap()
}

/// Returns the acquired records, and checks that the batches hold exactly those.
fn deliveries(response: &ShareFetchResponse) -> Vec<Delivery> {
    assert_eq!(failure(response.error_code), None);
    let mut all = Vec::new();
    for row in response.responses.iter().flat_map(|it| &it.partitions) {
        let acquired = row.acquired_records.iter().flat_map(|it| {
            (it.first_offset..=it.last_offset)
                .map(|at| (row.partition_index, at, it.delivery_count))
        });
        let mut bytes = row.records.clone().unwrap().to_vec();
        let mut offsets = Vec::new();
        while !bytes.is_empty() {
            assert_eq!(bytes[12..16], [0xff; 4], "the leader epoch");
            bytes[12..16].fill(0);
            let batch = Batch::parse_first(&bytes.clone().into()).unwrap();
            let records = compress::records(&batch).unwrap().map(Result::unwrap);
            offsets.extend(records.map(|(at, _): (_, Record)| at.to_wire()));
            bytes.drain(..batch.bytes().len());
        }
        assert_eq!(offsets, Vec::from_iter(acquired.clone().map(|it| it.1)));
        all.extend(acquired);
    }
    all
}

impl Member {
    async fn join(server: &Server, id: &'static str) -> Self {
        let mut connection = server.connect();
        let joined = connection.call(1, &beat(id, 0, Some(&["t"]))).await;
        assert_eq!(failure(joined.error_code), None);
        let own = joined.assignment.unwrap().topic_partitions.remove(0);
        Self {
            connection,
            id,
            topic: own.topic_id,
            epoch: 0,
            partitions: own.partitions,
        }
    }

    /// Returns the next request of the session.
    fn request(&mut self, max_records: i32, acks: &[Ack<'_>]) -> ShareFetchRequest {
        let partition = |index: &i32| {
            let batches = acks.iter().filter(|it| it.0 == *index).map(|it| {
                AcknowledgementBatch::default()
                    .with_first_offset(it.1)
                    .with_last_offset(it.2)
                    .with_acknowledge_types(it.3.to_vec())
            });
            FetchPartition::default()
                .with_partition_index(*index)
                .with_acknowledgement_batches(batches.collect())
        };
        let partitions = self.partitions.iter().map(partition).collect();
        self.epoch += 1;
        ShareFetchRequest::default()
            .with_group_id(Some(text("g").into()))
            .with_member_id(Some(text(self.id)))
            .with_share_session_epoch(self.epoch - 1)
            .with_max_wait_ms(500)
            .with_max_records(max_records)
            .with_topics(vec![
                FetchTopic::default()
                    .with_topic_id(self.topic)
                    .with_partitions(partitions),
            ])
    }

    async fn call(&mut self, max_records: i32, acks: &[Ack<'_>]) -> ShareFetchResponse {
        let request = self.request(max_records, acks);
        self.connection.call(1, &request).await
    }

    /// Sends a request in version 2, whose acquire mode and flag for renewals follow the batch size.
    async fn call_version_2(
        &mut self,
        request: ShareFetchRequest,
        added: [u8; 2],
    ) -> ShareFetchResponse {
        let mut frame = encode(1, 77, &request.with_batch_size(0x7777_7777)).to_vec();
        let end = frame.windows(4).position(|it| it == [0x77; 4]).unwrap() + 4;
        frame.splice(end..end, added);
        frame[3] = 2;
        self.connection.send_frame(&frame).await;
        self.connection.receive(1, 77).await
    }

    async fn fetch(&mut self, max_records: i32) -> Vec<Delivery> {
        deliveries(&self.call(max_records, &[]).await)
    }

    /// Acknowledges in a fetch without records, and returns the first error.
    async fn acknowledge(&mut self, acks: &[Ack<'_>]) -> Option<ResponseError> {
        let response = self.call(0, acks).await;
        assert_eq!(deliveries(&response), []);
        let mut rows = response.responses[0].partitions.iter();
        rows.find_map(|it| failure(it.acknowledge_error_code))
    }

    /// Accepts records until none is left, and returns their partitions and offsets.
    async fn drain(&mut self) -> Vec<(i32, i64)> {
        let mut all = Vec::new();
        while let found = self.fetch(100).await
            && !found.is_empty()
        {
            let acks = Vec::from_iter(found.iter().map(|it| (it.0, it.1, it.1, &[ACCEPT][..])));
            assert_eq!(self.acknowledge(&acks).await, None);
            all.extend(found.iter().map(|it| (it.0, it.1)));
        }
        all.sort_unstable();
        all
    }

    async fn leave(mut self) {
        let left = self.connection.call(1, &beat(self.id, -1, None)).await;
        assert_eq!((left.error_code, left.member_epoch), (0, -1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_gets_its_assignment_when_it_changes_or_a_response_was_lost() {
    let (server, mut connection) = Server::with_topic(2).await;
    let joined = connection
        .call(1, &beat("a", 0, Some(&["t", "u", "no topic"])))
        .await;
    let seen = |it: &ShareGroupHeartbeatResponse| {
        (it.member_epoch, it.heartbeat_interval_ms, assigned(it))
    };
    assert_eq!(seen(&joined), (1, 1000, Some(vec![2])));
    assert_eq!(
        seen(&connection.call(1, &beat("a", 1, None)).await),
        (1, 1000, None)
    );
    server.create_topic("u", 1).await;
    server.repartition(3).await;
    for _ in 0..2 {
        let changed = connection.call(1, &beat("a", 1, None)).await;
        assert_eq!(seen(&changed), (2, 5000, Some(vec![3, 1])));
    }
    tokio::time::sleep(Duration::from_secs(48)).await;
    let expired = connection.call(1, &beat("a", 2, None)).await;
    assert_eq!(failure(expired.error_code), Some(UnknownMemberId));
}

#[tokio::test(start_paused = true)]
async fn bad_heartbeats_are_refused_with_a_reason() {
    let (server, mut connection) = Server::with_topic(1).await;
    Member::join(&server, "a").await;
    let reset = server.door.client().clone();
    let commit = broker::CursorCommit {
        group: "consumers".to_owned(),
        consumer: None,
        cursor: wire::Cursor::new(
            reset.route(&"t".parse().unwrap()).unwrap().id,
            [(model::PartitionIndex(0), model::Offset::ZERO)],
        ),
    };
    reset.commit(commit).await.unwrap();
    let join = || beat("b", 0, Some(&["t"]));
    let long = "x".repeat(250);
    for (request, expected) in [
        (beat("", 0, Some(&["t"])), InvalidRequest),
        (beat(&long, 0, Some(&["t"])), InvalidRequest),
        (beat("b", 0, None), InvalidRequest),
        (beat("b", 0, Some(&["t"; 1001])), InvalidRequest),
        (beat("b", -2, None), InvalidRequest),
        (beat("b", 1, None), UnknownMemberId),
        (beat("a", 9, None), FencedMemberEpoch),
        (join().with_group_id(text("").into()), InvalidRequest),
        (
            join().with_group_id(text("consumers").into()),
            GroupIdNotFound,
        ),
    ] {
        let response = connection.call(1, &request).await;
        assert_eq!(failure(response.error_code), Some(expected), "{response:?}");
        assert!(response.error_message.is_some());
    }
}
