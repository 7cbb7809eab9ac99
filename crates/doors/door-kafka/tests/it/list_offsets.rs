//! ListOffsets and OffsetForLeaderEpoch.

use kafka_protocol::ResponseError::{InvalidRequest, UnknownTopicOrPartition, UnsupportedVersion};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};

use crate::fetch::{append, delete_before};
use crate::server::{Connection, Server, topic};

/// The offset and timestamp, or the error code.
type Found = Result<(i64, i64), i16>;

const NONE: Found = Ok((-1, -1));

async fn list(client: &mut Connection, version: i16, queries: &[(&str, i32, i64)]) -> Vec<Found> {
    let topics = queries.iter().map(|&(name, partition, timestamp)| {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(partition)
            .with_timestamp(timestamp);
        ListOffsetsTopic::default()
            .with_name(topic(name))
            .with_partitions(vec![partition])
    });
    let request = ListOffsetsRequest::default().with_topics(topics.collect());
    let topics = client.call(version, &request).await.topics.into_iter();
    let rows = topics.flat_map(|topic| topic.partitions);
    let found = rows.map(|row| match row.error_code {
        0 => Ok((row.offset, row.timestamp)),
        code => Err(code),
    });
    found.collect()
}

#[tokio::test(start_paused = true)]
async fn every_version_finds_bounds_and_timestamps() {
    let server = Server::start().await;
    server.create_topic("t", 2).await;
    for times in [&[2, 4, 6][..], &[3, 90, 90], &[8]] {
        append(&server, "t", 0, times, 100).await;
    }
    let mut client = server.connect();
    for version in 1..=10 {
        let since = |first, found| {
            if version >= first {
                found
            } else {
                Err(UnsupportedVersion.code())
            }
        };
        for (timestamp, filled, empty) in [
            (-1, Ok((7, -1)), Ok((0, -1))),
            (-2, Ok((0, -1)), Ok((0, -1))),
            (-3, since(7, Ok((4, 90))), since(7, NONE)),
            (-4, since(8, Ok((0, -1))), since(8, Ok((0, -1)))),
            (-5, since(9, NONE), since(9, NONE)),
            (-6, since(11, NONE), since(11, NONE)),
            (0, Ok((0, 2)), NONE),
            (3, Ok((1, 4)), NONE),
            (6, Ok((2, 6)), NONE),
            (7, Ok((4, 90)), NONE),
            (91, NONE, NONE),
            (i64::MAX, NONE, NONE),
        ] {
            let queries = [("t", 0, timestamp), ("t", 1, timestamp)];
            let found = list(&mut client, version, &queries).await;
            assert_eq!(found, [filled, empty], "{timestamp} in version {version}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn deleted_records_of_a_retained_batch_are_not_found() {
    let server = Server::start().await;
    append(&server, "t", 0, &[90, 4], 100).await;
    append(&server, "t", 0, &[8, 5], 100).await;
    delete_before(&server, "t", 1).await;
    let mut client = server.connect();
    for (timestamp, expected) in [
        (-2, Ok((1, -1))),
        (-3, Ok((2, 8))),
        (0, Ok((1, 4))),
        (5, Ok((2, 8))),
        (9, NONE),
    ] {
        let found = list(&mut client, 7, &[("t", 0, timestamp)]).await;
        assert_eq!(found, [expected], "{timestamp}");
    }
    delete_before(&server, "t", 4).await;
    assert_eq!(list(&mut client, 7, &[("t", 0, 0)]).await, [NONE]);
}

#[tokio::test(start_paused = true)]
async fn each_partition_has_its_own_error() {
    let server = Server::start().await;
    server.create_topic("t", 2).await;
    let unknown = UnknownTopicOrPartition.code();
    let repeated = InvalidRequest.code();
    let (queries, expected): (Vec<_>, Vec<_>) = [
        (("t", 0, -1), Err(repeated)),
        (("missing", 0, -1), Err(unknown)),
        (("no name", 0, -1), Err(unknown)),
        (("t", 1, -1), Ok((0, -1))),
        (("t", 2, -1), Err(unknown)),
        (("t", -1, -1), Err(unknown)),
        (("t", 0, -2), Err(repeated)),
    ]
    .into_iter()
    .unzip();
    let mut client = server.connect();
    assert_eq!(list(&mut client, 10, &queries).await, expected);
}

#[tokio::test(start_paused = true)]
async fn every_epoch_ends_at_the_high_watermark() {
    let server = Server::start().await;
    append(&server, "t", 0, &[1, 2], 1).await;
    let asked = [("no name", 0), ("t", 5), ("missing", 0), ("t", -1)];
    let topics = asked.map(|(name, epoch)| {
        let partition = OffsetForLeaderPartition::default().with_leader_epoch(epoch);
        OffsetForLeaderTopic::default()
            .with_topic(topic(name))
            .with_partitions(vec![partition])
    });
    let request = OffsetForLeaderEpochRequest::default().with_topics(topics.into());
    let unknown = (UnknownTopicOrPartition.code(), -1, -1);
    let mut client = server.connect();
    for version in 2..=4 {
        let topics = client.call(version, &request).await.topics.into_iter();
        let rows = topics.flat_map(|topic| topic.partitions);
        let rows = rows.map(|row| (row.error_code, row.leader_epoch, row.end_offset));
        assert_eq!(
            Vec::from_iter(rows),
            [unknown, (0, 5, 2), unknown, (0, -1, -1)]
        );
    }
}
