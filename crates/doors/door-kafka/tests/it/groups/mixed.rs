//! Groups with both Kafka members and members of other doors.

use broker::{CursorCommit, GroupError, GroupPollRequest, GroupPollResponse, ReadStart};
use test_broker::until;
use wire::cursor::Cursor;

use super::offsets::fetch;
use super::*;

/// Polls `t` as the consumer `hark`. A poll that does not wait may return before its join is complete.
async fn try_poll(server: &Server, after: Option<Cursor>) -> Result<GroupPollResponse, GroupError> {
    let poll = GroupPollRequest {
        group: "g".to_owned(),
        consumer: "hark".to_owned(),
        topic: "t".parse().unwrap(),
        done: None,
        start: ReadStart::Earliest,
        auto_commit: false,
        max_records: 100,
        wait: Duration::ZERO,
        session_timeout: Duration::from_secs(120),
    };
    server.broker.group_poll(poll, after).await
}

/// Polls until the group has a generation after `generation`.
pub(super) async fn poll_after(
    server: &Server,
    generation: i32,
    after: Option<&Cursor>,
) -> GroupPollResponse {
    let poll = async || try_poll(server, after.cloned()).await.unwrap();
    until(poll, |it| {
        it.assignment.generation.cast_signed() > generation.max(0)
    })
    .await
}

/// Takes both members through the next rebalance. Returns the Kafka member's partitions and the other's poll.
async fn rebalance(server: &Server, kafka: &mut Member) -> (Vec<i32>, GroupPollResponse) {
    let (polled, joined) = tokio::join!(poll_after(server, kafka.generation, None), async {
        kafka.until_rebalance().await;
        kafka.join(9).await
    });
    assert_ne!(joined.leader, joined.member_id);
    (assigned(&kafka.sync(5, &[]).await.assignment), polled)
}

fn read(polled: &GroupPollResponse) -> Vec<i32> {
    let records = polled.polled.records.iter();
    let mut partitions = Vec::from_iter(records.map(|it| it.partition.0.cast_signed()));
    partitions.sort_unstable();
    partitions
}

pub(super) async fn server_with_records(partitions: u32) -> Server {
    let server = Server::start().await;
    server.create_topic("t", partitions).await;
    for partition in 0..partitions {
        server.publish(partition, 1).await;
    }
    server
}

#[tokio::test(start_paused = true)]
async fn each_partition_has_one_reader_also_across_a_change_of_partitions() {
    let server = server_with_records(4).await;
    let mut kafka = Member::alone(&server, "g", "range", &[0, 1, 2, 3]).await;
    let (own, polled) = rebalance(&server, &mut kafka).await;
    assert_eq!((own, read(&polled)), (vec![2, 3], vec![0, 1]));
    assert_eq!(kafka.commit(0, 1).await, None);
    assert_eq!(fetch(&mut kafka.connection, "g", &[0]).await, [-1]);

    let describe = DescribeGroupsRequest::default().with_groups(vec![id("g")]);
    let described = kafka.connection.call(5, &describe).await.groups.remove(0);
    let hark = &described.members[0];
    assert_eq!(hark.group_instance_id, Some(text("hark")));
    assert_eq!(assigned(&hark.member_assignment), [0, 1]);
    let subscribed = ConsumerProtocolSubscription::decode(&mut hark.member_metadata.slice(2..), 0);
    assert_eq!(subscribed.unwrap().topics, [text("t")]);

    // The other member now reads the predecessor under its own name, which the Kafka member reads as part of `t`.
    server.repartition(1).await;
    let (own, polled) = rebalance(&server, &mut kafka).await;
    assert_eq!((own, read(&polled)), (vec![2, 3], vec![0, 1]));
}

#[tokio::test(start_paused = true)]
async fn a_cooperative_member_commits_a_partition_before_another_member_gets_it() {
    let server = server_with_records(2).await;
    let mut kafka = Member::alone(&server, "g", "cooperative-sticky", &[0, 1]).await;
    kafka.request.protocols[0].metadata = subscription(&[0, 1]);
    let (own, polled) = rebalance(&server, &mut kafka).await;
    assert_eq!((own.len(), read(&polled)), (1, vec![]));
    let revoked = 1 - own[0];
    assert_eq!(kafka.commit(revoked, 1).await, None);
    let second = server.publish(revoked.cast_unsigned(), 1).await;

    kafka.request.protocols[0].metadata = subscription(&own);
    let (polled, _) = tokio::join!(poll_after(&server, kafka.generation, None), kafka.join(9));
    assert_eq!(assigned(&kafka.sync(5, &[]).await.assignment), own);
    assert_eq!(read(&polled), [revoked]);
    assert_eq!(polled.polled.records[0].offset.to_wire(), second);
}

#[tokio::test(start_paused = true)]
async fn a_kafka_member_waits_for_the_records_that_another_member_holds() {
    let server = server_with_records(2).await;
    let cursor = poll_after(&server, 0, None).await.polled.cursor;
    let mut kafka = Member::new(&server, "g", "range");
    tokio::join!(kafka.join(9), poll_after(&server, 1, Some(&cursor)));
    let refused = kafka.sync(5, &[]).await;
    assert_eq!(error(refused.error_code), Some(RebalanceInProgress));

    let commit = CursorCommit {
        group: "g".to_owned(),
        consumer: Some("hark".to_owned()),
        cursor,
    };
    server.broker.commit(commit).await.unwrap();
    kafka.join(9).await;
    let own = assigned(&kafka.sync(5, &[]).await.assignment);
    assert_eq!(fetch(&mut kafka.connection, "g", &own).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn streams_and_connect_do_not_share_a_group_with_other_doors() {
    for (protocol_type, assignor) in [("consumer", "stream"), ("connect", "sessioned")] {
        let server = server_with_records(1).await;
        let mut kafka = Member::new(&server, "g", assignor);
        kafka.request.protocol_type = text(protocol_type);
        assert_eq!(kafka.join(9).await.error_code, 0);
        let refused = until(async || try_poll(&server, None).await, Result::is_err).await;
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains("Kafka Streams"), "{refused}");

        assert_eq!(kafka.leave(5).await, None);
        poll_after(&server, 0, None).await;
        kafka.request.member_id = text("");
        let refused = kafka.join(9).await;
        assert_eq!(error(refused.error_code), Some(InconsistentGroupProtocol));
    }
}
