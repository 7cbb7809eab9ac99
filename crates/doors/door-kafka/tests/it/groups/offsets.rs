//! Committed offsets: their round trip, their errors, and changes of a topic's mode or partitions.

use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic,
};
use model::Mode;

use super::*;

/// Returns the group's offsets in these partitions of `t`.
pub(super) async fn fetch(connection: &mut Connection, group: &str, of: &[i32]) -> Vec<i64> {
    let response = connection.call(7, &fetch_request(group, of)).await;
    let partitions = &response.topics[0].partitions;
    assert!(response.error_code == 0 && partitions.iter().all(|it| it.error_code == 0));
    partitions.iter().map(|it| it.committed_offset).collect()
}

pub(super) async fn store(connection: &mut Connection, group: &str, offsets: &[(i32, i64)]) {
    let response = connection.call(9, &commit(group, offsets)).await;
    assert_eq!(commit_errors(&response), vec![None; offsets.len()]);
}

fn fetch_request(group: &str, partitions: &[i32]) -> OffsetFetchRequest {
    let wanted = OffsetFetchRequestTopic::default()
        .with_name(topic("t"))
        .with_partition_indexes(partitions.to_vec());
    OffsetFetchRequest::default()
        .with_group_id(id(group))
        .with_topics(Some(vec![wanted]))
}

#[tokio::test(start_paused = true)]
async fn every_version_commits_and_fetches_offsets_with_their_metadata() {
    let (server, mut connection) = Server::with_topic(2).await;
    assert_eq!(fetch(&mut connection, "g", &[0, 7, -1]).await, [-1; 3]);
    for version in 1..=9 {
        // Each commit moves backwards.
        let offset = 100 - i64::from(version);
        let request = commit("g", &[(0, offset)]);
        let response = connection.call(version.max(2), &request).await;
        assert_eq!(commit_errors(&response), [None]);
        let expected = (offset, Some(format!("at {offset}").into()), -1);
        if version < 8 {
            let response = connection
                .call(version, &fetch_request("g", &[0, 1, 0]))
                .await;
            let [it, other] = &response.topics[0].partitions[..] else {
                panic!("{response:?}");
            };
            let found = (it.committed_offset, it.metadata.clone());
            assert_eq!((found.0, found.1, it.committed_leader_epoch), expected);
            assert_eq!((other.committed_offset, other.error_code), (-1, 0));
        } else {
            let all = |name| OffsetFetchRequestGroup::default().with_group_id(id(name));
            let groups = ["g", "none", "g"].map(|name| all(name).with_topics(None));
            let request = OffsetFetchRequest::default().with_groups(groups.into());
            let response = connection.call(version, &request).await;
            let [group, none] = &response.groups[..] else {
                panic!("{response:?}");
            };
            let it = &group.topics[0].partitions[0];
            let found = (it.committed_offset, it.metadata.clone());
            assert_eq!((found.0, found.1, it.committed_leader_epoch), expected);
            assert_eq!((none.error_code, none.topics.len()), (0, 0));
        }
    }
    let commits = server.broker.group("g").await.unwrap().commits;
    assert_eq!(commits[0].offset.get(), 91);
    store(&mut connection, "g", &[(0, -1), (1, 5)]).await;
    assert_eq!(fetch(&mut connection, "g", &[0, 1]).await, [-1, 5]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_epoch_and_a_reset_to_the_start_are_read_back() {
    let (server, mut connection) = Server::with_topic(2).await;
    let mut request = commit("g", &[(0, 5), (1, -2)]);
    request.topics[0].partitions[0].committed_leader_epoch = 3;
    assert_eq!(
        commit_errors(&connection.call(9, &request).await),
        [None; 2]
    );
    for (version, epoch) in [(4, -1), (5, 3)] {
        let response = connection.call(version, &fetch_request("g", &[0, 1])).await;
        let found = response.topics[0].partitions.iter();
        let found = found.map(|it| (it.committed_offset, it.committed_leader_epoch));
        assert_eq!(Vec::from_iter(found), [(5, epoch), (-2, -1)]);
    }
    let commits = server.broker.group("g").await.unwrap().commits;
    assert_eq!(commits[1].offset.get(), 0);
}

/// Some clients match the rows of a response to those of the request by position.
#[tokio::test(start_paused = true)]
async fn a_commit_answers_each_partition_in_request_order() {
    let (_server, mut connection) = Server::with_topic(2).await;
    let mut request = commit("g", &[(2, 1), (1, 1), (-1, 1), (0, 1)]);
    request.topics[0].partitions[3].committed_metadata = Some(text(&"m".repeat(4097)));
    for name in ["absent", "not valid", "__groups"] {
        let other = commit("g", &[(0, 1)]).topics.remove(0);
        request.topics.push(other.with_name(topic(name)));
    }
    let unknown = Some(UnknownTopicOrPartition);
    let too_large = Some(OffsetMetadataTooLarge);
    assert_eq!(
        commit_errors(&connection.call(9, &request).await),
        [unknown, None, unknown, too_large, unknown, unknown, unknown]
    );
    assert_eq!(fetch(&mut connection, "g", &[1, 0]).await, [1, -1]);

    let as_member = commit("none", &[(0, 1)]).with_generation_id_or_member_epoch(1);
    for (version, expected) in [(8, IllegalGeneration), (9, GroupIdNotFound)] {
        let response = connection.call(version, &as_member).await;
        assert_eq!(commit_errors(&response), [Some(expected)]);
    }
}

#[tokio::test(start_paused = true)]
async fn version_1_of_a_fetch_reports_a_group_error_in_each_partition() {
    let server = Server::start().await;
    server.add_admin().await;
    server.add_rule("allow anonymous read topic t").await;
    let mut connection = server.connect();
    let old = connection.call(1, &fetch_request("g", &[0])).await;
    let new = connection.call(2, &fetch_request("g", &[0])).await;
    for code in [old.topics[0].partitions[0].error_code, new.error_code] {
        assert_eq!(error(code), Some(GroupAuthorizationFailed));
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_moves_through_a_change_of_partitions_without_a_gap() {
    let (server, mut connection) = Server::with_topic(2).await;
    for partition in [0, 0, 1] {
        server.publish(partition, 1).await;
    }
    store(&mut connection, "g", &[(0, 1), (1, 1)]).await;
    server.repartition(3).await;
    let next = server.publish(0, 1).await;
    let added = server.publish(2, 1).await;
    assert_eq!(fetch(&mut connection, "g", &[0, 1, 2]).await, [1, 1, added]);
    let lag = async || server.broker.group("g").await.unwrap().lag();
    assert_eq!(lag().await, Some(3));

    store(&mut connection, "g", &[(0, next + 1)]).await;
    assert_eq!(fetch(&mut connection, "g", &[0]).await, [next + 1]);
    assert_eq!(lag().await, Some(1), "the earlier link is finished");
    store(&mut connection, "g", &[(0, 2)]).await;
    assert_eq!(fetch(&mut connection, "g", &[0]).await, [2]);
    assert_eq!(lag().await, Some(2), "the later link is unread again");

    // A group that began after the change has no position in the added partition.
    store(&mut connection, "late", &[(0, next + 1)]).await;
    assert_eq!(fetch(&mut connection, "late", &[1, 2]).await, [-1, -1]);
    // Partitions that the current topic lacks still have their commits.
    server.repartition(1).await;
    store(&mut connection, "g", &[(2, added + 9)]).await;
    assert_eq!(fetch(&mut connection, "g", &[2]).await, [added + 9]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_in_a_gossip_topic_may_move_backwards() {
    let server = Server::start().await;
    let name = "t".parse().unwrap();
    server.create_topic("t", 1).await;
    server.publish(0, 1).await;
    let switched = server.broker.switch_mode(&name, Mode::Gossip, None);
    switched.await.unwrap();
    let first = server.publish(0, 1).await;
    let second = server.publish(0, 1).await;
    let mut member = Member::alone(&server, "g", "range", &[0]).await;
    for offset in [second + 1, first + 1, 0, second] {
        assert_eq!(member.commit(0, offset).await, None);
        assert_eq!(fetch(&mut member.connection, "g", &[0]).await, [offset]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumed_topic_waits_for_a_group_that_left_before_its_first_commit() {
    let server = Server::start().await;
    let mut connection = server.connect();
    let policy = [("hark.retention.policy", "consumed")];
    assert_eq!(
        crate::admin::create(&mut connection, "t", &policy).await,
        None
    );
    server.publish(0, 3).await;
    let name = "t".parse().unwrap();
    let records = async || {
        server
            .broker
            .topic_detailed(&name)
            .await
            .unwrap()
            .totals()
            .records
    };

    let mut member = Member::alone(&server, "late", "range", &[0]).await;
    assert_eq!(member.leave(3).await, None);
    store(&mut connection, "other", &[(0, 3)]).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(records().await, 3);
    assert_eq!(fetch(&mut connection, "late", &[0]).await, [-1]);

    let mut member = Member::alone(&server, "late", "range", &[0]).await;
    assert_eq!(member.commit(0, 2).await, None);
    until(records, |it| *it == 1).await;

    server.repartition(2).await;
    Member::alone(&server, "new", "range", &[0, 1]).await;
    assert_eq!(fetch(&mut connection, "new", &[0, 1]).await, [-1, -1]);
}
