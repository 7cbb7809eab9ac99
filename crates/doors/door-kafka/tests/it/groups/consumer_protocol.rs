//! Members of the consumer group protocol (KIP-848).

use broker::CursorCommit;
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use uuid::Uuid;

use super::mixed::{poll_after, server_with_records};
use super::offsets::fetch;
use super::*;

type Request = ConsumerGroupHeartbeatRequest;

/// A member of the group `g` that gives up its revoked partitions at once.
struct Consumer {
    connection: Connection,
    id: StrBytes,
    epoch: i32,
    owned: Vec<TopicPartitions>,
    interval_ms: i32,
}

impl Consumer {
    async fn join(server: &Server, request: Request) -> Result<Self, ResponseError> {
        let mut consumer = Self {
            connection: server.connect(),
            id: request.member_id.clone(),
            epoch: 0,
            owned: Vec::new(),
            interval_ms: 0,
        };
        consumer.send(request).await.map(|()| consumer)
    }

    async fn send(&mut self, request: Request) -> Result<(), ResponseError> {
        let response = self.connection.call(1, &request).await;
        error(response.error_code).map_or(Ok(()), Err)?;
        self.epoch = response.member_epoch;
        self.interval_ms = response.heartbeat_interval_ms;
        let topics = response
            .assignment
            .into_iter()
            .flat_map(|it| it.topic_partitions);
        let owned = topics.map(|it| {
            TopicPartitions::default()
                .with_topic_id(it.topic_id)
                .with_partitions(it.partitions)
        });
        self.owned = owned.collect();
        Ok(())
    }

    fn request(&self) -> Request {
        Request::default()
            .with_group_id(id("g"))
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_topic_partitions(Some(self.owned.clone()))
    }

    /// Sends a heartbeat, and returns the partitions of all topics.
    async fn beat(&mut self) -> Vec<i32> {
        self.send(self.request()).await.unwrap();
        self.owned
            .iter()
            .flat_map(|it| it.partitions.clone())
            .collect()
    }

    async fn until_it_has(&mut self, count: usize) -> Vec<i32> {
        until(async || self.beat().await, |it| it.len() == count).await
    }

    async fn commit(&mut self, epoch: i32, partition: i32) -> Option<ResponseError> {
        let request = commit("g", &[(partition, 1)]).with_member_id(self.id.clone());
        let request = request.with_generation_id_or_member_epoch(epoch);
        commit_errors(&self.connection.call(9, &request).await)[0]
    }
}

fn joining(member: &str) -> Request {
    Request::default()
        .with_group_id(id("g"))
        .with_member_id(text(member))
        .with_rebalance_timeout_ms(300_000)
        .with_subscribed_topic_names(Some(vec![topic("t")]))
        .with_topic_partitions(Some(Vec::new()))
}

fn matching(member: &str, pattern: &str) -> Request {
    let request = joining(member).with_subscribed_topic_names(None);
    request.with_subscribed_topic_regex(Some(text(pattern)))
}

async fn describe(server: &Server) -> DescribedGroup {
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![id("g")]);
    server.connect().call(1, &request).await.groups.remove(0)
}

async fn topic_id(server: &Server) -> Uuid {
    let request = MetadataRequest::default().with_topics(None);
    server.connect().call(12, &request).await.topics[0].topic_id
}

#[tokio::test(start_paused = true)]
async fn a_partition_moves_after_its_holder_has_given_it_up() {
    let server = server_with_records(2).await;
    let mut a = Consumer::join(&server, joining("a")).await.unwrap();
    assert_eq!(
        (a.beat().await, a.epoch, a.interval_ms),
        (vec![0, 1], 1, 3000)
    );
    let mut b = Consumer::join(&server, joining("b")).await.unwrap();
    assert_eq!((a.beat().await, a.epoch), (vec![0], 1));
    assert_eq!((b.beat().await, b.interval_ms), (vec![], 200));
    assert_eq!(&*describe(&server).await.group_state, "Reconciling");
    assert_eq!(a.commit(1, 1).await, None);
    assert_eq!((a.beat().await, a.epoch), (vec![0], 2));
    assert_eq!(b.beat().await, [1]);
    assert_eq!(fetch(&mut b.connection, "g", &[1]).await, [1]);

    assert_eq!(a.commit(1, 0).await, None);
    assert_eq!(a.commit(1, 1).await, Some(StaleMemberEpoch));
    assert_eq!(
        a.send(a.request().with_member_epoch(9)).await,
        Err(FencedMemberEpoch)
    );
    assert_eq!(a.send(a.request().with_member_epoch(-1)).await, Ok(()));
    assert_eq!(a.epoch, -1);
    assert_eq!(b.beat().await, [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn the_topic_keeps_its_id_and_its_holders_across_changes_of_partitions() {
    let server = server_with_records(2).await;
    let first = topic_id(&server).await;
    let mut a = Consumer::join(&server, joining("a")).await.unwrap();
    server.repartition(1).await;
    assert_eq!((a.beat().await, a.epoch), (vec![0, 1], 1));
    server.repartition(3).await;
    assert_eq!(a.until_it_has(3).await, [0, 1, 2]);
    assert_eq!(
        (a.owned[0].topic_id, topic_id(&server).await),
        (first, first)
    );
    let described = &describe(&server).await.members[0]
        .assignment
        .topic_partitions[0];
    assert_eq!(
        (&described.topic_name, described.topic_id),
        (&topic("t"), first)
    );
}

#[tokio::test(start_paused = true)]
async fn a_member_waits_for_the_records_that_a_member_of_another_door_holds() {
    let server = server_with_records(2).await;
    let cursor = poll_after(&server, 0, None).await.polled.cursor;
    let mut a = Consumer::join(&server, joining("a")).await.unwrap();
    poll_after(&server, 1, Some(&cursor)).await;
    for _ in 0..3 {
        assert_eq!((a.beat().await, a.interval_ms), (vec![], 200));
    }
    let commit = CursorCommit {
        group: "g".to_owned(),
        consumer: Some("hark".to_owned()),
        cursor,
    };
    server.broker.commit(commit).await.unwrap();
    let own = a.until_it_has(1).await;
    assert_eq!(fetch(&mut a.connection, "g", &own).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn tools_see_the_type_of_a_group_and_of_its_members() {
    let server = server_with_records(2).await;
    let types = async |filter: &str| {
        let request = ListGroupsRequest::default().with_types_filter(vec![text(filter)]);
        let groups = server.connect().call(5, &request).await.groups;
        Vec::from_iter(
            groups
                .iter()
                .map(|it| format!("{} {}", it.group_type, it.group_state)),
        )
    };
    let mut classic = Member::alone(&server, "g", "range", &[0, 1]).await;
    assert_eq!(
        error(describe(&server).await.error_code),
        Some(GroupIdNotFound)
    );
    assert_eq!(types("classic").await, ["classic Stable"]);

    let request = joining("a").with_rack_id(Some(text("east")));
    let mut a = Consumer::join(&server, request).await.unwrap();
    assert_eq!(types("Consumer").await, ["consumer Assigning"]);
    classic.until_rebalance().await;
    classic.join(9).await;
    assert_eq!(assigned(&classic.sync(5, &[]).await.assignment), [1]);
    assert_eq!(a.until_it_has(1).await, [0]);
    let group = describe(&server).await;
    assert_eq!(
        (&*group.group_state, &*group.assignor_name),
        ("Stable", "range")
    );
    let members = group
        .members
        .iter()
        .map(|it| (it.member_type, it.rack_id.as_deref()));
    assert_eq!(Vec::from_iter(members), [(1, Some("east")), (0, None)]);
    assert_eq!(types("classic").await, [""; 0]);

    a.send(a.request().with_member_epoch(-1)).await.unwrap();
    assert_eq!(types("classic").await, ["classic PreparingRebalance"]);
}

#[tokio::test(start_paused = true)]
async fn a_pattern_follows_the_topics_and_the_rights() {
    let server = server_with_records(1).await;
    server.create_topic("tt", 2).await;
    server.add_admin().await;
    server.add_rule("allow anonymous read group g").await;
    let denied = Consumer::join(&server, joining("a")).await.err();
    assert_eq!(denied, Some(TopicAuthorizationFailed));
    server.add_rule("allow anonymous read topic tt").await;

    let mut a = Consumer::join(&server, matching("a", "t|t[0-9]"))
        .await
        .unwrap();
    assert_eq!(a.beat().await, [0; 0]);
    server.add_rule("allow anonymous read topic t").await;
    a.until_it_has(1).await;
    server.add_rule("allow anonymous all topic t1").await;
    server.create_topic("t1", 3).await;
    a.until_it_has(4).await;
    server.remove_rule("allow anonymous read topic t").await;
    assert_eq!(a.until_it_has(3).await, [0, 1, 2]);

    server.remove_rule("allow anonymous read group g").await;
    assert_eq!(a.send(a.request()).await, Err(GroupAuthorizationFailed));
}

#[tokio::test(start_paused = true)]
async fn invalid_heartbeats_are_refused_and_create_no_group() {
    let server = server_with_records(1).await;
    let long = "x".repeat(20_000);
    let many = Vec::from_iter((0..2000).map(|it| topic(&format!("{it:0200}"))));
    for (request, expected) in [
        (joining("a").with_group_id(id("")), InvalidRequest),
        (joining(""), InvalidRequest),
        (joining(&long), InvalidRequest),
        (
            joining("a").with_instance_id(Some(text(""))),
            InvalidRequest,
        ),
        (joining("a").with_rack_id(Some(text(&long))), InvalidRequest),
        (joining("a").with_rebalance_timeout_ms(-1), InvalidRequest),
        (
            joining("a").with_subscribed_topic_names(None),
            InvalidRequest,
        ),
        (
            joining("a").with_subscribed_topic_names(Some(many)),
            InvalidRequest,
        ),
        (joining("a").with_topic_partitions(None), InvalidRequest),
        (joining("a").with_member_epoch(-2), InvalidRequest),
        (joining("a").with_member_epoch(-3), InvalidRequest),
        (joining("a").with_member_epoch(1), UnknownMemberId),
        (
            joining("a").with_server_assignor(Some(text("mine"))),
            UnsupportedAssignor,
        ),
        (matching("a", "t("), InvalidRegularExpression),
        (matching("a", &long), InvalidRequest),
    ] {
        let response = server.connect().call(1, &request).await;
        assert_eq!(error(response.error_code), Some(expected), "{response:?}");
        assert!(response.error_message.is_some());
    }
    assert!(
        server
            .connect()
            .call(5, &ListGroupsRequest::default())
            .await
            .groups
            .is_empty()
    );

    Member::alone(&server, "g", "stream", &[0]).await;
    assert_eq!(
        Consumer::join(&server, joining("a")).await.err(),
        Some(GroupIdNotFound)
    );
}

#[tokio::test(start_paused = true)]
async fn version_0_gets_its_member_id_from_the_coordinator() {
    let server = server_with_records(1).await;
    let response = server.connect().call(0, &joining("")).await;
    assert!(response.member_id.unwrap().starts_with("test-"));
    assert_eq!(
        response.assignment.unwrap().topic_partitions[0].partitions,
        [0]
    );
}

#[tokio::test(start_paused = true)]
async fn a_group_has_its_own_session_timeout() {
    const GROUP: i8 = 32;
    let server = server_with_records(1).await;
    let set = async |settings: &[(&str, &str)]| {
        let configs = settings.iter().map(|(name, value)| {
            AlterableConfig::default()
                .with_name(text(name))
                .with_value(Some(text(value)))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(GROUP)
            .with_resource_name(text("g"));
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![resource.with_configs(configs.collect())]);
        error(server.connect().call(1, &request).await.responses[0].error_code)
    };
    let session = ("consumer.session.timeout.ms", "6000");
    let lock = ("share.record.lock.duration.ms", "6000");
    assert_eq!(set(&[(session.0, "10")]).await, Some(InvalidConfig));
    assert_eq!(set(&[session, lock]).await, Some(InvalidConfig));
    assert_eq!(set(&[session]).await, None);
    assert_eq!(set(&[lock]).await, Some(InvalidConfig));
    let resource = DescribeConfigsResource::default()
        .with_resource_type(GROUP)
        .with_resource_name(text("g"));
    let request = DescribeConfigsRequest::default().with_resources(vec![
        resource.with_configuration_keys(Some(vec![text(session.0)])),
    ]);
    let described = server.connect().call(4, &request).await;
    assert_eq!(
        described.results[0].configs[0].value.as_deref(),
        Some("6000")
    );

    let mut a = Consumer::join(&server, joining("a")).await.unwrap();
    assert_eq!(a.interval_ms, 2000);
    tokio::time::sleep(Duration::from_secs(7)).await;
    assert_eq!(a.send(a.request()).await, Err(UnknownMemberId));
}
