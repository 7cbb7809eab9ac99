//! Describes, lists and deletes groups and their offsets.

use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};

use super::offsets::{fetch, store};
use super::*;

/// Deletes the group's offset in a partition of `t`, and returns the error of the group or the partition.
async fn delete_offset(
    connection: &mut Connection,
    group: &str,
    index: i32,
) -> Option<ResponseError> {
    let partition = OffsetDeleteRequestPartition::default().with_partition_index(index);
    let topic = OffsetDeleteRequestTopic::default()
        .with_name(topic("t"))
        .with_partitions(vec![partition]);
    let request = OffsetDeleteRequest::default()
        .with_group_id(id(group))
        .with_topics(vec![topic]);
    let response = connection.call(0, &request).await;
    error(response.error_code).or_else(|| error(response.topics[0].partitions[0].error_code))
}

#[tokio::test(start_paused = true)]
async fn every_version_describes_and_lists_groups() {
    let server = Server::start().await;
    server.create_topic("t", 2).await;
    let mut connection = Member::alone(&server, "g", "range", &[0, 1])
        .await
        .connection;
    store(&mut connection, "simple", &[(0, 0)]).await;
    for version in 0..=6 {
        let request = DescribeGroupsRequest::default()
            .with_groups(vec![id("g"), id("none"), id("g")])
            .with_include_authorized_operations(version >= 3);
        let response = connection.call(version, &request).await;
        let [group, none] = &response.groups[..] else {
            panic!("{response:?}");
        };
        let state = &*group.group_state;
        let protocol = &*group.protocol_data;
        assert_eq!((state, protocol), ("Stable", "range"));
        assert_eq!(group.authorized_operations > 0, version >= 3);
        let member = &group.members[0];
        let client = (&*member.client_id, &*member.client_host);
        assert_eq!(client, ("test", "/127.0.0.1"));
        assert_eq!(member.member_metadata, subscription(&[]));
        assert_eq!(member.member_assignment, assignment(&[0, 1]));
        assert_eq!(&*none.group_state, "Dead");
        let expected = (version == 6).then_some(GroupIdNotFound);
        assert_eq!(error(none.error_code), expected);
    }
    let mut list = async |version, request: ListGroupsRequest| {
        let groups = connection.call(version, &request).await.groups;
        let row = |it: &list_groups_response::ListedGroup| {
            format!("{}:{}", it.group_id.0, it.protocol_type)
        };
        let mut rows = Vec::from_iter(groups.iter().map(row));
        rows.sort();
        rows.join(" ")
    };
    let all = ListGroupsRequest::default;
    for version in 0..=5 {
        assert_eq!(list(version, all()).await, "g:consumer simple:");
    }
    let empty = all().with_states_filter(vec![text("EMPTY")]);
    assert_eq!(list(4, empty).await, "simple:");
    let of_type = |name| all().with_types_filter(vec![text(name)]);
    assert_eq!(list(5, of_type("consumer")).await, "");
    assert_eq!(list(5, of_type("Classic")).await, "g:consumer simple:");
}

#[tokio::test(start_paused = true)]
async fn other_doors_show_a_kafka_member_with_its_partitions_client_id_and_lag() {
    let server = Server::start().await;
    server.create_topic("t", 2).await;
    for partition in [0, 0, 1] {
        server.publish(partition, 1).await;
    }
    let mut member = Member::alone(&server, "g", "range", &[0, 1]).await;
    assert_eq!(member.commit(0, 1).await, None);
    let report = server.broker.group_report("g").await.unwrap();
    let group = &report.group;
    let shown = &report.group.members[0];
    assert_eq!((group.lag(), shown.partitions[0].1.len()), (Some(2), 2));
    assert!(shown.client.as_ref().unwrap().ends_with(" (test)"));
    assert!(shown.heard.is_some() && group.committed.is_some());
    assert_eq!(report.diagnosis, []);
}

#[tokio::test(start_paused = true)]
async fn only_unused_offsets_and_groups_are_deleted() {
    let server = Server::start().await;
    server.create_topic("t", 2).await;
    let mut member = Member::alone(&server, "g", "range", &[0]).await;
    let mut worker = Member::new(&server, "connect", "default");
    worker.request.protocol_type = text("connect");
    worker.join(9).await;
    assert_eq!(member.commit(0, 1).await, None);
    let connection = &mut server.connect();
    store(connection, "simple", &[(0, 4), (1, 5)]).await;
    for (group, partition, expected) in [
        ("none", 0, Some(GroupIdNotFound)),
        ("", 0, Some(InvalidGroupId)),
        ("connect", 0, Some(NonEmptyGroup)),
        ("g", 0, Some(GroupSubscribedToTopic)),
        ("simple", 2, Some(UnknownTopicOrPartition)),
        ("simple", 0, None),
    ] {
        assert_eq!(delete_offset(connection, group, partition).await, expected);
    }
    assert_eq!(fetch(connection, "simple", &[0, 1]).await, [-1, 5]);

    let names = ["g", "none", "", "simple"].map(id);
    let request = DeleteGroupsRequest::default().with_groups_names(names.into());
    let missing = Some(GroupIdNotFound);
    for version in 0..=2 {
        let results = connection.call(version, &request).await.results;
        let errors = Vec::from_iter(results.iter().map(|it| error(it.error_code)));
        let simple = missing.filter(|_| version > 0);
        assert_eq!(errors, [Some(NonEmptyGroup), missing, missing, simple]);
    }
    assert_eq!(fetch(connection, "simple", &[1]).await, [-1]);
    assert_eq!(fetch(connection, "g", &[0]).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn groups_are_listed_among_the_resources_with_settings() {
    let (server, mut connection) = Server::with_topic(1).await;
    Member::alone(&server, "g", "range", &[0]).await;
    let mut list = async |types: &[i8]| {
        let request = ListConfigResourcesRequest::default().with_resource_types(types.to_vec());
        let response = connection.call(1, &request).await;
        let rows = response
            .config_resources
            .iter()
            .map(|it| format!("{} {}", it.resource_type, it.resource_name));
        error(response.error_code).map_or_else(|| Ok(Vec::from_iter(rows).join(", ")), Err)
    };
    assert_eq!(list(&[]).await.as_deref(), Ok("4 0, 2 t, 32 g"));
    assert_eq!(list(&[32, 16]).await.as_deref(), Ok("32 g"));
    assert_eq!(list(&[3]).await, Err(UnsupportedVersion));
    server.add_admin().await;
    server.add_rule("allow anonymous read group g").await;
    assert_eq!(list(&[32]).await, Err(ClusterAuthorizationFailed));
}
