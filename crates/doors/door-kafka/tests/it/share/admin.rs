//! Lists, describes, resets, configures and deletes share groups.

use broker::{NewTopic, TopicKind};
use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, DeleteShareGroupOffsetsRequest,
    DescribeConfigsRequest, DescribeShareGroupOffsetsRequest, ListGroupsRequest,
    ShareGroupDescribeRequest,
};

use super::{ACCEPT, GROUP_RESOURCE, Member, REJECT, beat, configure, failure, queue};
use crate::server::{Server, text, topic};

type Failure = Option<ResponseError>;

pub(super) async fn seek(server: &Server, offsets: &[(i32, i64)]) -> Failure {
    let partition = |(index, at): &(i32, i64)| {
        AlterShareGroupOffsetsRequestPartition::default()
            .with_partition_index(*index)
            .with_start_offset(*at)
    };
    let moved = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic("t"))
        .with_partitions(offsets.iter().map(partition).collect());
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(text("g").into())
        .with_topics(vec![moved]);
    let response = server.connect().call(0, &request).await;
    let mut rows = response.responses.iter().flat_map(|it| &it.partitions);
    failure(response.error_code).or_else(|| rows.find_map(|it| failure(it.error_code)))
}

pub(super) async fn forget(server: &Server, name: &str) -> Failure {
    let request = DeleteShareGroupOffsetsRequest::default()
        .with_group_id(text("g").into())
        .with_topics(vec![
            DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic(name)),
        ]);
    let response = server.connect().call(0, &request).await;
    failure(response.error_code).or_else(|| failure(response.responses[0].error_code))
}

/// Returns the start offsets of all topics.
pub(super) async fn starts(server: &Server) -> Result<Vec<i64>, ResponseError> {
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(text("g").into())
        .with_topics(None);
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
    let group = server.connect().call(0, &request).await.groups.remove(0);
    let rows = group.topics.iter().flat_map(|it| &it.partitions);
    failure(group.error_code).map_or_else(|| Ok(rows.map(|it| it.start_offset).collect()), Err)
}

/// Returns the settings that differ from their defaults, or were set.
pub(super) async fn own_settings(server: &Server) -> Result<Vec<String>, ResponseError> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(text("g"));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let result = server.connect().call(4, &request).await.results.remove(0);
    let own = result.configs.iter().filter(|it| it.config_source == 8);
    let own = own.map(|it| format!("{}={}", it.name, it.value.as_deref().unwrap()));
    failure(result.error_code).map_or_else(|| Ok(own.collect()), Err)
}

async fn listed(server: &Server, kind: &str) -> Vec<String> {
    let request = ListGroupsRequest::default().with_types_filter(vec![text(kind)]);
    let groups = server.connect().call(5, &request).await.groups;
    Vec::from_iter(
        groups
            .iter()
            .map(|it| format!("{} {}", *it.group_id, it.group_state)),
    )
}

async fn delete(server: &Server) -> Failure {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![text("g").into()]);
    failure(server.connect().call(2, &request).await.results[0].error_code)
}

#[tokio::test(start_paused = true)]
async fn a_group_of_two_topics_is_listed_described_configured_and_deleted_as_one() {
    let (server, mut connection) = Server::with_topic(1).await;
    server.create_topic("u", 2).await;
    assert_eq!(
        configure(&server, "share.delivery.count.limit", Some("7")).await,
        None
    );
    connection.call(1, &beat("a", 0, Some(&["t", "u"]))).await;
    assert_eq!(
        configure(&server, "hark.key.order", Some("true")).await,
        None
    );
    assert_eq!(listed(&server, "Share").await, ["g Stable"]);
    assert_eq!(listed(&server, "classic").await, [""; 0]);
    let describe = ShareGroupDescribeRequest::default().with_group_ids(vec![text("g").into()]);
    let member = connection.call(1, &describe).await.groups[0]
        .members
        .remove(0);
    assert_eq!(
        (&*member.client_id, member.assignment.topic_partitions.len()),
        ("test", 2)
    );
    let queues = async || server.door.client().groups().await.groups;
    let settings = queues()
        .await
        .into_iter()
        .map(|it| (it.name, it.queue.unwrap().settings));
    let settings = Vec::from_iter(settings.map(|(name, it)| (name, it.max_attempts, it.key_order)));
    expect_test::expect![[r#"[("g", 7, true), ("g.u.89", 7, true)]"#]]
        .assert_eq(&format!("{settings:?}"));

    for refused in [
        delete(&server).await,
        forget(&server, "u").await,
        seek(&server, &[(0, 0)]).await,
    ] {
        assert_eq!(refused, Some(NonEmptyGroup));
    }
    connection.call(1, &beat("a", -1, None)).await;
    assert_eq!(listed(&server, "share").await, ["g Empty"]);
    assert_eq!(forget(&server, "t").await, None);
    assert_eq!(forget(&server, "t").await, Some(UnknownTopicOrPartition));
    assert_eq!(starts(&server).await, Ok(vec![0, 0]));
    assert_eq!(delete(&server).await, None);
    assert_eq!(queues().await, []);
    assert_eq!(
        failure(connection.call(1, &describe).await.groups[0].error_code),
        Some(GroupIdNotFound)
    );
}

#[tokio::test(start_paused = true)]
async fn the_start_offset_and_the_lag_pass_over_done_and_failed_records() {
    let (server, _) = Server::with_topic(1).await;
    let mut member = Member::join(&server, "a").await;
    server.publish(0, 6).await;
    assert_eq!(member.fetch(4).await.len(), 4);
    assert_eq!(
        member
            .acknowledge(&[(0, 0, 1, &[REJECT, ACCEPT]), (0, 3, 3, &[ACCEPT])])
            .await,
        None
    );
    assert_eq!(starts(&server).await, Ok(vec![2]));
    let progress = server.door.client().share_progress("g").await.unwrap();
    assert_eq!(progress[0].partitions[0].lag, Some(3));
}

#[tokio::test(start_paused = true)]
async fn each_partition_can_be_reset_to_any_offset_across_a_change_of_partitions() {
    let (server, _) = Server::with_topic(2).await;
    for partitions in [3, 2] {
        server.publish(0, 2).await;
        server.publish(1, 2).await;
        server.repartition(partitions).await;
    }
    let drained = async || {
        let mut member = Member::join(&server, "a").await;
        let all = member.drain().await;
        member.leave().await;
        all
    };
    // The group does not exist yet.
    assert_eq!(seek(&server, &[(0, 1), (1, 3)]).await, None);
    assert_eq!(starts(&server).await, Ok(vec![1, 3, 0]));
    assert_eq!(drained().await, [(0, 1), (0, 2), (0, 3), (1, 3)]);
    assert_eq!(seek(&server, &[(1, 0)]).await, None);
    assert_eq!(drained().await, [(1, 0), (1, 1), (1, 2), (1, 3)]);
    assert_eq!(seek(&server, &[(0, 99), (1, 99)]).await, None);
    server.publish(0, 1).await;
    assert_eq!(drained().await, [(0, 4)]);
    assert_eq!(
        seek(&server, &[(3, 0)]).await,
        Some(UnknownTopicOrPartition)
    );
    assert_eq!(seek(&server, &[(0, -1)]).await, Some(InvalidRequest));
}

#[tokio::test(start_paused = true)]
async fn settings_are_checked_and_apply_before_the_group_has_members() {
    let (server, _) = Server::with_topic(1).await;
    server.publish(0, 1).await;
    let table = NewTopic {
        kind: TopicKind::Compacted,
        ..NewTopic::named("table".parse().unwrap())
    };
    server.door.client().create_topic(table).await.unwrap();
    for (name, value) in [
        ("errors.deadletterqueue.topic.name", "table"),
        ("share.auto.offset.reset", "oldest"),
        ("share.auto.offset.reset", "by_duration:1h"),
        ("share.record.lock.duration.ms", "999"),
        ("share.delivery.count.limit", "0"),
        ("errors.deadletterqueue.topic.name", "no topic"),
        ("errors.deadletterqueue.copy.record.enable", "false"),
        ("no.such.setting", "1"),
    ] {
        assert_eq!(
            configure(&server, name, Some(value)).await,
            Some(InvalidConfig),
            "{name}"
        );
    }
    assert_eq!(
        configure(&server, "share.auto.offset.reset", None).await,
        None
    );
    assert_eq!(own_settings(&server).await, Ok(Vec::new()));
    assert_eq!(listed(&server, "share").await, [""; 0]);

    let own = [
        "share.auto.offset.reset=by_duration:P9999D",
        "share.record.lock.duration.ms=30000",
    ];
    for (name, value) in own.map(|it| it.split_once('=').unwrap()) {
        assert_eq!(configure(&server, name, Some(value)).await, None);
    }
    assert_eq!(own_settings(&server).await.unwrap(), own);
    assert_eq!(Member::join(&server, "a").await.fetch(1).await, [(0, 0, 1)]);
    assert_eq!(
        configure(&server, "share.record.lock.duration.ms", None).await,
        None
    );
    assert_eq!(own_settings(&server).await.unwrap(), own[..1]);
    assert_eq!(
        configure(&server, "errors.deadletterqueue.topic.name", Some("t")).await,
        Some(InvalidConfig)
    );
    assert_eq!(
        queue(&server).await.settings,
        broker::QueueSettings::of_share_group()
    );
}

#[tokio::test(start_paused = true)]
async fn a_setting_with_only_one_behaviour_shows_the_value_in_effect() {
    for (name, set, shown) in [
        (
            "share.isolation.level",
            "read_uncommitted",
            "read_committed",
        ),
        ("share.assignment.interval.ms", "1000", "0"),
        ("share.assignor.offload.enable", "true", "false"),
    ] {
        let server = Server::start().await;
        assert_eq!(configure(&server, name, Some(set)).await, None);
        assert_eq!(
            own_settings(&server).await.unwrap(),
            [format!("{name}={shown}")]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_description_of_the_queue_lists_its_members() {
    let (server, _) = Server::with_topic(2).await;
    let member = Member::join(&server, "a").await;
    let listed = async || server.door.client().group("g").await.unwrap().members;
    let [found] = listed().await.try_into().unwrap();
    assert_eq!((&*found.member_id, found.partitions[0].1.len()), ("a", 2));
    assert!(found.heard.is_some() && found.client.unwrap().ends_with(" (test)"));
    let reset = broker::GroupReset::new("g", &"t".parse().unwrap(), broker::ReadStart::Earliest);
    let refused = server.door.client().reset_group_with(reset).await;
    assert!(matches!(refused, Err(broker::GroupError::NotEmpty)));
    member.leave().await;
    assert_eq!(listed().await, []);
}
