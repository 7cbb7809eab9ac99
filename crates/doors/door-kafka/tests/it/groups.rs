//! The group and offset APIs: a test client, and the rules of membership.

mod admin;
mod consumer_protocol;
mod mixed;
mod offsets;

use bytes::Bytes;
use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable as _, Encodable, StrBytes};
use test_broker::until;
use tokio::time::Duration;

use crate::server::{Connection, Server, text, topic};

struct Member {
    connection: Connection,
    request: JoinGroupRequest,
    generation: i32,
}

impl Member {
    /// Connects a consumer of the topic `t` that has not joined yet.
    fn new(server: &Server, group: &str, assignor: &str) -> Self {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text(assignor))
            .with_metadata(subscription(&[]));
        let request = JoinGroupRequest::default()
            .with_group_id(id(group))
            .with_session_timeout_ms(120_000)
            .with_rebalance_timeout_ms(120_000)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol]);
        Self {
            connection: server.connect(),
            request,
            generation: -1,
        }
    }

    /// Joins as the only member, and takes these partitions.
    async fn alone(server: &Server, group: &str, assignor: &str, partitions: &[i32]) -> Self {
        let mut member = Self::new(server, group, assignor);
        assert_eq!(member.join(5).await.error_code, 0);
        let all = [(member.request.member_id.clone(), assignment(partitions))];
        assert_eq!(member.sync(3, &all).await.error_code, 0);
        member
    }

    async fn join(&mut self, version: i16) -> JoinGroupResponse {
        loop {
            let response = self.connection.call(version, &self.request).await;
            self.request.member_id = response.member_id.clone();
            self.generation = response.generation_id;
            if response.error_code != MemberIdRequired.code() {
                return response;
            }
        }
    }

    async fn sync(&mut self, version: i16, all: &[(StrBytes, Bytes)]) -> SyncGroupResponse {
        let assignments = all.iter().map(|(member, bytes)| {
            SyncGroupRequestAssignment::default()
                .with_member_id(member.clone())
                .with_assignment(bytes.clone())
        });
        let mut request = SyncGroupRequest::default()
            .with_group_id(self.request.group_id.clone())
            .with_member_id(self.request.member_id.clone())
            .with_group_instance_id(self.request.group_instance_id.clone())
            .with_generation_id(self.generation)
            .with_assignments(assignments.collect());
        if version >= 5 {
            request.protocol_type = Some(self.request.protocol_type.clone());
            request.protocol_name = Some(self.request.protocols[0].name.clone());
        }
        self.connection.call(version, &request).await
    }

    async fn heartbeat(&mut self, version: i16) -> Option<ResponseError> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.request.group_id.clone())
            .with_member_id(self.request.member_id.clone())
            .with_group_instance_id(self.request.group_instance_id.clone())
            .with_generation_id(self.generation);
        error(self.connection.call(version, &request).await.error_code)
    }

    async fn until_rebalance(&mut self) {
        let heartbeat = async || self.heartbeat(4).await;
        until(heartbeat, |it| *it == Some(RebalanceInProgress)).await;
    }

    async fn commit(&mut self, partition: i32, offset: i64) -> Option<ResponseError> {
        let request = commit(&self.request.group_id, &[(partition, offset)])
            .with_member_id(self.request.member_id.clone())
            .with_group_instance_id(self.request.group_instance_id.clone())
            .with_generation_id_or_member_epoch(self.generation);
        commit_errors(&self.connection.call(8, &request).await)[0]
    }

    async fn leave(&mut self, version: i16) -> Option<ResponseError> {
        let request = LeaveGroupRequest::default().with_group_id(self.request.group_id.clone());
        let member = self.request.member_id.clone();
        let request = match version {
            ..3 => request.with_member_id(member),
            _ => request.with_members(vec![MemberIdentity::default().with_member_id(member)]),
        };
        let response = self.connection.call(version, &request).await;
        let of_member = response.members.first();
        error(of_member.map_or(response.error_code, |it| it.error_code))
    }
}

fn id(group: &str) -> GroupId {
    GroupId(text(group))
}

fn error(code: i16) -> Option<ResponseError> {
    ResponseError::try_from_code(code)
}

fn versioned(version: i16, message: &impl Encodable) -> Bytes {
    let mut bytes = version.to_be_bytes().to_vec();
    message.encode(&mut bytes, version).unwrap();
    bytes.into()
}

fn subscription(owned: &[i32]) -> Bytes {
    let owned = consumer_protocol_subscription::TopicPartition::default()
        .with_topic(topic("t"))
        .with_partitions(owned.to_vec());
    let subscription = ConsumerProtocolSubscription::default()
        .with_topics(vec![text("t")])
        .with_owned_partitions(vec![owned]);
    versioned(3, &subscription)
}

fn assignment(partitions: &[i32]) -> Bytes {
    let assigned = consumer_protocol_assignment::TopicPartition::default()
        .with_topic(topic("t"))
        .with_partitions(partitions.to_vec());
    let assignment = ConsumerProtocolAssignment::default().with_assigned_partitions(vec![assigned]);
    versioned(3, &assignment)
}

fn assigned(bytes: &Bytes) -> Vec<i32> {
    let decoded = ConsumerProtocolAssignment::decode(&mut bytes.slice(2..), 0).unwrap();
    let topics = decoded.assigned_partitions.into_iter();
    topics.flat_map(|it| it.partitions).collect()
}

/// Returns a commit in the topic `t`, without a member.
fn commit(group: &str, offsets: &[(i32, i64)]) -> OffsetCommitRequest {
    let partitions = offsets.iter().map(|&(partition, offset)| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(format!("at {offset}").into()))
    });
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic("t"))
        .with_partitions(partitions.collect());
    OffsetCommitRequest::default()
        .with_group_id(id(group))
        .with_topics(vec![topic])
}

fn commit_errors(response: &OffsetCommitResponse) -> Vec<Option<ResponseError>> {
    let partitions = response.topics.iter().flat_map(|it| &it.partitions);
    partitions.map(|it| error(it.error_code)).collect()
}

#[tokio::test(start_paused = true)]
async fn every_version_finds_the_coordinators_of_groups_and_transactions() {
    let server = Server::start().await;
    let mut connection = server.connect();
    for version in 0..=5 {
        let types = [(0, None), (1, None), (2, Some(InvalidRequest))];
        for (key_type, expected) in types.into_iter().filter(|it| version > 0 || it.0 == 0) {
            let request = FindCoordinatorRequest::default().with_key_type(key_type);
            let request = match version {
                ..4 => request.with_key(text("g")),
                _ => request.with_coordinator_keys(vec![text("other"), text("g")]),
            };
            let response = connection.call(version, &request).await;
            let (code, port) = match response.coordinators.last() {
                Some(found) => (found.error_code, found.port),
                None => (response.error_code, response.port),
            };
            assert_eq!(error(code), expected);
            let own = i32::from(server.address.port());
            assert_eq!(port, expected.map_or(own, |_| -1));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn every_version_joins_syncs_and_leaves() {
    let server = Server::start().await;
    for version in 0..=9 {
        let mut member = Member::new(&server, "g", "range");
        let first = member.connection.call(version, &member.request).await;
        assert_eq!(first.error_code == MemberIdRequired.code(), version >= 4);
        assert!(first.member_id.starts_with("test-"));
        member.request.member_id = first.member_id;
        let joined = member.join(version).await;
        assert_eq!((joined.error_code, &joined.leader), (0, &joined.member_id));
        assert_eq!(joined.protocol_name, Some(text("range")));
        assert_eq!(joined.members[0].metadata, subscription(&[]));
        let own = [(joined.member_id, Bytes::from("any bytes"))];
        let synced = member.sync(version.min(5), &own).await;
        assert_eq!((synced.error_code, &synced.assignment), (0, &own[0].1));
        assert_eq!(member.heartbeat(version.min(4)).await, None);
        assert_eq!(member.leave(version.min(5)).await, None);
        assert_eq!(member.leave(version.min(5)).await, Some(UnknownMemberId));
        assert_eq!(member.heartbeat(4).await, Some(UnknownMemberId));
        let refused = member.sync(version.min(5), &[]).await;
        assert_eq!(error(refused.error_code), Some(UnknownMemberId));
    }
}

#[tokio::test(start_paused = true)]
async fn a_rebalance_fences_the_old_generation() {
    let server = Server::start().await;
    server.create_topic("t", 2).await;
    let mut one = Member::alone(&server, "g", "range", &[0, 1]).await;
    let mut two = Member::new(&server, "g", "range");
    let (follower, leader) = tokio::join!(two.join(9), async {
        one.until_rebalance().await;
        assert_eq!(one.commit(0, 3).await, None, "before it rejoins");
        // The oldest version must cope with the members of the newest.
        one.join(0).await
    });
    assert_eq!((leader.members.len(), follower.members.len()), (2, 0));
    assert_eq!(one.commit(0, 4).await, Some(RebalanceInProgress));
    let shares = [
        (leader.member_id, assignment(&[0])),
        (follower.member_id, assignment(&[1])),
    ];
    let (second, first) = tokio::join!(two.sync(5, &[]), one.sync(0, &shares));
    assert_eq!(assigned(&first.assignment), [0]);
    assert_eq!(assigned(&second.assignment), [1]);
    assert_eq!(two.join(9).await.generation_id, leader.generation_id);
    one.generation -= 1;
    assert_eq!(one.heartbeat(4).await, Some(IllegalGeneration));
    assert_eq!(one.commit(0, 4).await, Some(IllegalGeneration));
    one.generation = -1;
    assert_eq!(one.commit(0, 4).await, Some(IllegalGeneration));
    one.request.member_id = text("");
    assert_eq!(one.commit(0, 4).await, Some(UnknownMemberId));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_static_member_keeps_its_assignment_and_fences_the_old_process() {
    let server = Server::start().await;
    server.create_topic("t", 1).await;
    let start = async || {
        let mut member = Member::new(&server, "g", "range");
        member.request.group_instance_id = Some(text("blue"));
        member
    };
    let mut old = start().await;
    let own = [(old.join(5).await.member_id, assignment(&[0]))];
    old.sync(3, &own).await;
    for version in [5, 9] {
        let mut new = start().await;
        let joined = new.join(version).await;
        assert_eq!(joined.generation_id, old.generation);
        assert_eq!(joined.leader == joined.member_id, version == 9);
        assert_eq!(joined.skip_assignment, version == 9);
        assert_eq!(assigned(&new.sync(3, &[]).await.assignment), [0]);
        assert_eq!(old.heartbeat(3).await, Some(FencedInstanceId));
        assert_eq!(old.commit(0, 1).await, Some(FencedInstanceId));
        old = new;
    }
    // Versions without instance ids still work with such a member in the group.
    let describe = DescribeGroupsRequest::default().with_groups(vec![id("g")]);
    let described = old.connection.call(0, &describe).await;
    assert_eq!(described.groups[0].members.len(), 1);
    let by_instance = |name| MemberIdentity::default().with_group_instance_id(Some(text(name)));
    let leave = LeaveGroupRequest::default()
        .with_group_id(id("g"))
        .with_members(vec![by_instance("red"), by_instance("blue")]);
    let left = old.connection.call(3, &leave).await.members;
    let errors = Vec::from_iter(left.iter().map(|it| error(it.error_code)));
    assert_eq!(errors, [Some(UnknownMemberId), None]);
}

#[tokio::test(start_paused = true)]
async fn invalid_joins_get_the_errors_of_kafka() {
    type Change = fn(&mut JoinGroupRequest);
    let server = Server::start().await;
    Member::alone(&server, "g", "range", &[]).await;
    let other_assignor: Change = |it| it.protocols[0].name = text("sticky");
    let rows: [(Change, ResponseError); 10] = [
        (|it| it.group_id = id(""), InvalidGroupId),
        (|it| it.group_id = id("a\nb"), InvalidGroupId),
        (|it| it.group_id = id(&"g".repeat(250)), InvalidGroupId),
        (|it| it.session_timeout_ms = -1, InvalidSessionTimeout),
        (|it| it.session_timeout_ms = 1 << 30, InvalidSessionTimeout),
        (|it| it.member_id = text("nobody"), UnknownMemberId),
        (|it| it.member_id = text(&"m".repeat(999)), UnknownMemberId),
        (|it| it.protocols.clear(), InconsistentGroupProtocol),
        (|it| it.protocol_type = text(""), InconsistentGroupProtocol),
        (other_assignor, InconsistentGroupProtocol),
    ];
    for (change, expected) in rows {
        let mut member = Member::new(&server, "g", "range");
        change(&mut member.request);
        for version in [0, 6, 7] {
            let refused = member.join(version).await;
            assert_eq!(error(refused.error_code), Some(expected));
            assert_eq!(refused.protocol_name.is_none(), version >= 7);
        }
    }
    for name in ["a b/c:é", "__g", &"0123abcd".repeat(8)] {
        Member::alone(&server, name, "range", &[]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_join_ends_at_shutdown() {
    let server = Server::start().await;
    let mut one = Member::alone(&server, "g", "range", &[]).await;
    let mut two = Member::new(&server, "g", "range");
    let (ended, ()) = tokio::join!(two.join(3), async {
        one.until_rebalance().await;
        server.door.listener().close().await;
    });
    assert_eq!(error(ended.error_code), Some(NotCoordinator));
}
