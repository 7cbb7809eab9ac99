//! CreateTopics, DeleteTopics, CreatePartitions, DeleteRecords and DescribeLogDirs.

use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsAssignment;
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, DescribeLogDirsRequest, MetadataRequest,
};
use uuid::Uuid;

use super::{create, creation, deletion, failure, growth, new_topic, trim};
use crate::server::{Connection, Server, topic};

/// A partition and its brokers.
type Row<'a> = (i32, &'a [i32]);

/// Returns the id and partition count of each topic in `Metadata`.
async fn listed(connection: &mut Connection) -> Vec<(Uuid, usize)> {
    let all = MetadataRequest::default().with_topics(None);
    let topics = connection.call(12, &all).await.topics;
    Vec::from_iter(topics.iter().map(|it| (it.topic_id, it.partitions.len())))
}

#[tokio::test(start_paused = true)]
async fn every_version_creates_and_deletes_a_topic() {
    let server = Server::start().await;
    let mut connection = server.connect();
    for version in 2..=7 {
        let request = creation(new_topic("t", 3, &[("retention.ms", "5000")]));
        let validation = request.clone().with_validate_only(true);
        let checked = connection.call(version, &validation).await;
        assert_eq!(listed(&mut connection).await, []);
        let created = connection.call(version, &request).await;
        let (id, partitions) = listed(&mut connection).await[0];
        assert_eq!(partitions, 3);
        assert_eq!(created.topics[0].topic_id == id, version == 7);
        for row in [&checked.topics[0], &created.topics[0]] {
            assert_eq!((row.error_code, &row.error_message), (0, &None));
            if version >= 5 {
                assert_eq!((row.num_partitions, row.replication_factor), (3, 1));
                let configs = row.configs.iter().flatten();
                let own = configs
                    .filter(|it| it.config_source == 1)
                    .map(|it| &*it.name);
                assert_eq!(Vec::from_iter(own), ["retention.ms"]);
            }
        }
        let again = connection.call(version, &validation).await.topics.remove(0);
        assert_eq!(failure(again.error_code), Some(TopicAlreadyExists));
        let by_name = DeleteTopicsRequest::default().with_topic_names(vec![topic("t")]);
        let (request, unknown) = match version {
            7 => (deletion(None, id), UnknownTopicId),
            _ => (by_name, UnknownTopicOrPartition),
        };
        let row = &connection.call(version - 1, &request).await.responses[0];
        assert_eq!((row.error_code, &row.name), (0, &Some(topic("t"))));
        assert_eq!(listed(&mut connection).await, []);
        let row = &connection.call(version - 1, &request).await.responses[0];
        assert_eq!(failure(row.error_code), Some(unknown));
    }
}

#[tokio::test(start_paused = true)]
async fn a_manual_assignment_needs_consecutive_partitions_and_distinct_live_brokers() {
    let server = Server::start().await;
    let mut connection = server.connect();
    let me = i32::from(server.door.client().node().0);
    let ids = |ids: &[i32]| Vec::from_iter(ids.iter().map(|id| (*id).into()));
    let cases: [(&[Row<'_>], _); 6] = [
        (&[(1, &[me])], Some(InvalidReplicaAssignment)),
        (&[(0, &[me]), (0, &[me])], Some(InvalidReplicaAssignment)),
        (&[(0, &[me, me])], Some(InvalidReplicaAssignment)),
        (&[(0, &[me + 1])], Some(InvalidReplicaAssignment)),
        (&[(0, &[me]), (1, &[])], Some(InvalidReplicaAssignment)),
        (&[(1, &[me]), (0, &[me])], None),
    ];
    for (rows, expected) in cases {
        let assignments = rows.iter().map(|(index, brokers)| {
            CreatableReplicaAssignment::default()
                .with_partition_index(*index)
                .with_broker_ids(ids(brokers))
        });
        let new = new_topic("t", -1, &[]).with_assignments(assignments.collect());
        let response = connection.call(7, &creation(new)).await;
        assert_eq!(failure(response.topics[0].error_code), expected, "{rows:?}");
    }
    for (count, expected) in [(4, Some(InvalidReplicaAssignment)), (3, None)] {
        let mut request = growth("t", count);
        let row = CreatePartitionsAssignment::default().with_broker_ids(ids(&[me]));
        request.topics[0].assignments = Some(vec![row]);
        let code = connection.call(3, &request).await.results[0].error_code;
        assert_eq!(failure(code), expected, "{count}");
    }
    assert_eq!(listed(&mut connection).await[0].1, 3);
}

#[tokio::test(start_paused = true)]
async fn invalid_topics_get_the_errors_of_kafka_and_are_not_created() {
    let server = Server::start().await;
    let mut connection = server.connect();
    let placed = |count| {
        new_topic("t", count, &[]).with_assignments(vec![CreatableReplicaAssignment::default()])
    };
    let copies = |factor| new_topic("t", 1, &[]).with_replication_factor(factor);
    let with = |name, value| new_topic("t", 1, &[(name, value)]);
    let mut null = with("retention.ms", "");
    null.configs[0].value = None;
    let counted = |count| new_topic("t", count, &[]);
    let gossip = new_topic("t", 2, &[("hark.mode", "gossip")]);
    let named = |name| new_topic(name, 1, &[]);
    let mut cases = vec![
        (named("a b"), InvalidTopicException),
        (named("__consumer_offsets"), InvalidTopicException),
        (counted(0), InvalidPartitions),
        (counted(-2), InvalidPartitions),
        (counted(i32::MAX), InvalidPartitions),
        (gossip, InvalidPartitions),
        (copies(0), InvalidReplicationFactor),
        (copies(-2), InvalidReplicationFactor),
        (copies(2), InvalidReplicationFactor),
        (placed(-1), InvalidReplicaAssignment),
        (placed(1), InvalidRequest),
        (null, InvalidConfig),
    ];
    let settings = [
        with("no.such.setting", "1"),
        with("retention.ms", "-2"),
        with("segment.bytes", "-1"),
        with("cleanup.policy", "shred"),
        with("min.insync.replicas", "0"),
        with("max.message.bytes", "-1"),
        with("message.timestamp.type", "Never"),
        with("remote.storage.enable", "yes"),
        with("message.format.version", &"9".repeat(3_000)),
    ];
    cases.extend(settings.map(|topic| (topic, InvalidConfig)));
    for (new, expected) in cases {
        for validate_only in [true, false] {
            let request = creation(new.clone()).with_validate_only(validate_only);
            let row = connection.call(7, &request).await.topics.remove(0);
            assert_eq!(failure(row.error_code), Some(expected), "{new:?}");
            assert_eq!(row.name, new.name);
        }
    }
    assert_eq!(listed(&mut connection).await, []);
}

#[tokio::test(start_paused = true)]
async fn ambiguous_entries_of_a_request_are_refused() {
    let server = Server::start().await;
    let mut connection = server.connect();
    let twice = [("t", 1), ("u", -1), ("t", 2)].map(|(name, count)| new_topic(name, count, &[]));
    let twice = CreateTopicsRequest::default().with_topics(twice.into());
    let rows = connection.call(7, &twice).await.topics;
    let failures: Vec<_> = rows.iter().map(|it| failure(it.error_code)).collect();
    assert_eq!(failures, [Some(InvalidRequest), None]);
    let mut twice = deletion(Some("u"), Uuid::nil());
    twice.topics.push(twice.topics[0].clone());
    for request in [
        twice,
        deletion(None, Uuid::nil()),
        deletion(Some("u"), rows[1].topic_id),
    ] {
        let rows = connection.call(6, &request).await.responses;
        assert_eq!(rows.len(), 1);
        assert_eq!(failure(rows[0].error_code), Some(InvalidRequest));
    }
    assert_eq!(listed(&mut connection).await, [(rows[1].topic_id, 1)]);
}

#[tokio::test(start_paused = true)]
async fn partitions_are_added_in_place() {
    let (server, mut connection) = Server::with_topic(1).await;
    server.publish(0, 2).await;
    let (id, _) = listed(&mut connection).await[0];
    for version in 0..=3_i16 {
        let count = version.cast_unsigned() + 2;
        let request = growth("t", count.into());
        for (validate_only, expected) in [(true, count - 1), (false, count)] {
            let request = request.clone().with_validate_only(validate_only);
            let response = connection.call(version, &request).await;
            assert_eq!(response.results[0].error_code, 0);
            assert_eq!(listed(&mut connection).await, [(id, expected.into())]);
        }
        assert_eq!(server.publish((count - 1).into(), 1).await, 0);
    }
    assert_eq!(server.publish(0, 1).await, 2);
    server.repartition(2).await;
    let gossip = [("hark.mode", "gossip")];
    assert_eq!(create(&mut connection, "u", &gossip).await, None);
    let mut placed = growth("t", 6);
    placed.topics[0].assignments = Some(vec![CreatePartitionsAssignment::default()]);
    let cases = [
        (growth("t", 5), Some(InvalidPartitions)),
        (growth("t", -1), Some(InvalidPartitions)),
        (growth("t", 10_001), Some(InvalidPartitions)),
        (growth("u", 9), Some(InvalidPartitions)),
        (growth("v", 9), Some(UnknownTopicOrPartition)),
        (placed, Some(InvalidReplicaAssignment)),
        (growth("t", 6), None),
    ];
    for (request, expected) in cases {
        let code = connection.call(3, &request).await.results[0].error_code;
        assert_eq!(failure(code), expected, "{request:?}");
    }
    assert_eq!(listed(&mut connection).await[0], (id, 6));
    let offset = server.publish(4, 1).await;
    assert!(offset > 0, "the predecessor has used offset 0");
}

#[tokio::test(start_paused = true)]
async fn deleting_records_spans_a_change_of_partitions() {
    let (server, mut connection) = Server::with_topic(2).await;
    server.publish(0, 5).await;
    server.publish(1, 5).await;
    server.repartition(1).await;
    let next = server.publish(0, 3).await;
    let cases = [
        ((0, next + 4), Err(OffsetOutOfRange)),
        ((0, -2), Err(OffsetOutOfRange)),
        ((1, 6), Err(OffsetOutOfRange)),
        ((2, 0), Err(UnknownTopicOrPartition)),
        ((-1, 0), Err(UnknownTopicOrPartition)),
        ((0, 0), Ok(0)),
        ((0, 2), Ok(2)),
        ((0, 1), Ok(2)),
        ((0, 5), Ok(next)),
        ((0, next + 1), Ok(next + 1)),
        ((0, -1), Ok(next + 3)),
        ((1, -1), Ok(5)),
    ];
    for (version, (asked, expected)) in (0..=2).cycle().zip(cases) {
        let (index, offset) = asked;
        let start = trim(&mut connection, version, "t", index, offset).await;
        assert_eq!(start, expected, "{asked:?}");
    }
    for (name, setting) in [
        ("table", ("cleanup.policy", "compact")),
        ("both", ("cleanup.policy", "compact,delete")),
        ("rumours", ("hark.mode", "gossip")),
    ] {
        create(&mut connection, name, &[setting]).await;
    }
    for (name, expected) in [
        ("table", Err(PolicyViolation)),
        ("both", Ok(0)),
        ("rumours", Err(PolicyViolation)),
        ("none", Err(UnknownTopicOrPartition)),
    ] {
        let start = trim(&mut connection, 2, name, 0, -1).await;
        assert_eq!(start, expected, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_version_lists_the_sizes_of_replicas() {
    let (server, mut connection) = Server::with_topic(2).await;
    server.publish(1, 50).await;
    let asked = DescribableLogDirTopic::default()
        .with_topic(topic("t"))
        .with_partitions(vec![1, 1, 7]);
    for version in 1..=4 {
        for (topics, expected) in [
            (None, vec![0, 1]),
            (Some(vec![asked.clone()]), vec![1]),
            (Some(vec![]), vec![]),
        ] {
            let request = DescribeLogDirsRequest::default().with_topics(topics);
            let directory = connection.call(version, &request).await.results.remove(0);
            assert_eq!(directory.total_bytes > 0, version == 4);
            let rows = Vec::from_iter(directory.topics.iter().flat_map(|it| &it.partitions));
            let indexes = Vec::from_iter(rows.iter().map(|it| it.partition_index));
            assert_eq!(indexes, expected);
            assert!(rows.last().is_none_or(|it| it.partition_size > 300));
        }
    }
}
