//! Operations of the members of Kafka's classic group protocol, and of the tools that administer their groups.

use broker_api::error::GroupError;
use broker_api::{ClassicGroupError, CommittedOffset, OffsetError, PartitionMap, PartitionSet};
use broker_groups::message::classic::{ClassicRequest, ClassicResponse};
use broker_groups::unexpected_answer;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use groups::consumer_protocol::{
    decode_assignment, decode_subscription, encode_assignment, encode_subscription,
};
use groups::{
    Assignment, Description, Error, GroupName, JoinReply, JoinRequest, LeaveRequest,
    MemberDescription, MemberFence, MemberId, MemberSubscription, SyncReply,
};
use model::{NodeId, TopicName};
use sorted::SortedMap;

use super::Operation::{Delete, Describe, Read};
use super::Resource::{self, Group, Topic};
use super::{Call, Client, Operation, call};

type ClassicCall<'a, T> = Call<'a, T, ClassicGroupError>;

impl Client {
    /// Returns the node that coordinates each group. The groups need not exist.
    pub fn group_coordinators<'a>(
        &'a self,
        groups: &'a [&'a str],
    ) -> BoxFuture<'a, Vec<Result<NodeId, GroupError>>> {
        Box::pin(async move {
            let mut found = Vec::with_capacity(groups.len());
            let mut prepared = None;
            for group in groups {
                found.push(match self.authorize(Describe, Group(group)) {
                    Ok(services) => {
                        if prepared.is_none() {
                            prepared = Some(services.groups.prepare_coordinators(group).await);
                        }
                        let prepared = prepared.clone().unwrap_or(Ok(()));
                        prepared.and_then(|()| services.groups.coordinator_node(group))
                    }
                    Err(denied) => Err(denied.into()),
                });
            }
            found
        })
    }

    /// Returns true if this node is cut off from the majority, so that a group or a transactional id may have a
    /// coordinator that this node cannot discover.
    pub fn is_cut_off_from_coordinator(&self, key: Resource<'_>) -> bool {
        self.authorize(Describe, key).is_ok_and(|it| match key {
            Group(group) => it.groups.is_cut_off_from(group),
            Resource::TransactionalId(id) => it.transactions.is_cut_off_from(id),
            _ => false,
        })
    }

    /// Joins a group, and waits for the end of the rebalance. Takes a consumer's topics from its first protocol.
    pub fn classic_join(&self, mut join: JoinRequest) -> ClassicCall<'_, JoinReply> {
        if let MemberSubscription::ByClient {
            protocol_type,
            protocols,
            topics,
        } = &mut join.subscription
        {
            let is_consumer = **protocol_type == *MemberSubscription::CONSUMER;
            let first = protocols.first().filter(|_| is_consumer);
            let subscription = first.and_then(|(_, metadata)| decode_subscription(metadata));
            *topics = subscription.unwrap_or_default().topics;
            self.keep_readable(topics);
        }
        Box::pin(async move {
            let group = join.group.clone();
            match self.call_as_member(ClassicRequest::Join(join)).await? {
                ClassicResponse::Joined(joined) => {
                    self.note_member(&group, Some(&joined.member), false);
                    Ok(joined)
                }
                _ => Err(unexpected_answer()),
            }
        })
    }

    /// Waits for the member's assignment, which is [`Assignment::Opaque`] even if the coordinator computed it.
    pub fn classic_sync(&self, sync: groups::SyncRequest) -> ClassicCall<'_, SyncReply> {
        Box::pin(async {
            match self.call_as_member(ClassicRequest::Sync(sync)).await? {
                ClassicResponse::Synced(synced) => Ok(synced),
                _ => Err(unexpected_answer()),
            }
        })
    }

    pub fn classic_heartbeat(&self, group: GroupName, fence: MemberFence) -> ClassicCall<'_, ()> {
        Box::pin(async move {
            let member = fence.member.clone();
            let request = ClassicRequest::Heartbeat {
                group: group.clone(),
                fence,
            };
            self.call_as_member(request).await?;
            self.note_member(&group, Some(&member), false);
            Ok(())
        })
    }

    /// Removes members. Returns the error of each departure, in request order.
    pub fn classic_leave(&self, leave: LeaveRequest) -> ClassicCall<'_, Vec<Option<Error>>> {
        Box::pin(async {
            match self.call_as_member(ClassicRequest::Leave(leave)).await? {
                ClassicResponse::Left(errors) => Ok(errors),
                _ => Err(unexpected_answer()),
            }
        })
    }

    /// Commits offsets durably, and deletes the commits that are given as `None`. Returns the partitions that failed.
    /// `fence` identifies the committing member; without it, the group must have no members.
    pub fn commit_offsets(
        &self,
        group: GroupName,
        fence: Option<MemberFence>,
        offsets: PartitionMap<Option<CommittedOffset>>,
    ) -> ClassicCall<'_, PartitionMap<OffsetError>> {
        Box::pin(self.store_offsets(group, fence, None, offsets))
    }

    /// Commits offsets, or stages them in a transaction.
    pub(super) async fn store_offsets(
        &self,
        group: GroupName,
        fence: Option<MemberFence>,
        transaction: Option<groups::Transaction>,
        mut offsets: PartitionMap<Option<CommittedOffset>>,
    ) -> Result<PartitionMap<OffsetError>, ClassicGroupError> {
        let mut failures = self.remove_denied(Read, &mut offsets, || OffsetError::Denied);
        let member = fence.as_ref().map(|fence| fence.member.clone());
        let topics = offsets.0.len();
        let is_commit = transaction.is_none();

        let request = match transaction {
            None => ClassicRequest::Commit {
                group: group.clone(),
                fence,
                offsets,
            },
            Some(transaction) => ClassicRequest::Stage {
                group: group.clone(),
                fence,
                transaction,
                offsets,
            },
        };
        let ClassicResponse::Failures(failed) = self.call_as_member(request).await? else {
            return Err(unexpected_answer());
        };

        if failed.0.len() < topics {
            self.note_member(&group, member.as_ref(), is_commit);
        }
        failures.0.extend(failed.0);
        Ok(failures)
    }

    /// Returns the offsets at which a group continues in these partitions, or in all partitions that the caller may
    /// see. Omits partitions in which the group has no position. If `must_be_stable` is set, an offset that an open
    /// transaction may still change is returned as an error.
    pub fn committed_offsets(
        &self,
        group: GroupName,
        mut partitions: Option<PartitionSet>,
        must_be_stable: bool,
    ) -> ClassicCall<'_, PartitionMap<Result<CommittedOffset, OffsetError>>> {
        let granted = self.authorize(Describe, Group(group.as_str()));
        call(granted, |services| async move {
            let denied = |it| self.remove_denied(Describe, it, || Err(OffsetError::Denied));
            let mut all = partitions.as_mut().map(denied).unwrap_or_default();

            let asked = partitions.clone().filter(|_| must_be_stable);
            let request = if must_be_stable {
                ClassicRequest::FetchStableOffsets { group, partitions }
            } else {
                ClassicRequest::FetchOffsets { group, partitions }
            };
            let (found, unstable) = match services.groups.call_classic(request).await? {
                ClassicResponse::Offsets(found) => (found, PartitionSet::default()),
                ClassicResponse::StableOffsets { offsets, unstable } => (offsets, unstable),
                _ => return Err(unexpected_answer()),
            };

            for (topic, offsets) in found.0.into_iter().filter(|it| self.may_describe(&it.0)) {
                let offsets = offsets.into_iter().map(|(index, it)| (index, Ok(it)));
                all.0.insert(topic, SortedMap::from_iter(offsets));
            }

            for (topic, indexes) in unstable.0.iter().filter(|it| self.may_describe(it.0)) {
                let is_asked = |index: &_| {
                    asked
                        .as_ref()
                        .is_none_or(|it| it.get(topic, *index).is_some())
                };
                for index in indexes.keys().copied().filter(is_asked) {
                    all.insert(topic, index, Err(OffsetError::Unstable));
                }
            }
            Ok(all)
        })
    }

    /// Deletes a group's commits in topics that no member subscribes to. Returns the partitions that failed.
    #[inline]
    pub fn delete_offsets(
        &self,
        group: GroupName,
        mut partitions: PartitionSet,
    ) -> ClassicCall<'_, PartitionMap<OffsetError>> {
        let entry = self.audit("deleted a group's offsets", group.as_str());
        entry.around(Box::pin(async move {
            let granted = self
                .authorize_confirmed(Delete, Group(group.as_str()))
                .await;
            let services = granted.map_err(GroupError::from)?;
            let mut failures = self.remove_denied(Read, &mut partitions, || OffsetError::Denied);
            let request = ClassicRequest::DeleteOffsets { group, partitions };
            let ClassicResponse::Failures(failed) = services.groups.call_classic(request).await?
            else {
                return Err(unexpected_answer());
            };
            failures.0.extend(failed.0);
            Ok(failures)
        }))
    }

    /// Describes a group, with every member's subscription and assignment in the form that the classic protocol uses.
    #[inline]
    pub fn classic_group(&self, group: GroupName) -> ClassicCall<'_, Description> {
        let granted = self.authorize(Describe, Group(group.as_str()));
        call(granted, |services| async move {
            let request = ClassicRequest::Describe(group);
            let ClassicResponse::Described(mut group) =
                services.groups.call_classic(request).await?
            else {
                return Err(unexpected_answer());
            };
            if *group.protocol_type == *MemberSubscription::CONSUMER && !self.has_all_rights()? {
                group.members.iter_mut().for_each(|it| self.hide_topics(it));
            }
            Ok(group)
        })
    }

    pub(super) async fn call_as_member(
        &self,
        request: ClassicRequest,
    ) -> Result<ClassicResponse, ClassicGroupError> {
        let group = request.group().clone();
        let granted = || self.authorize(Read, Group(group.as_str()));
        let response = call(granted(), |it| {
            self.as_tenant(it.groups.call_classic(request))
        });
        self.while_allowed(response, || granted().map(drop)).await
    }

    pub(super) fn note_member(
        &self,
        group: &GroupName,
        member: Option<&MemberId>,
        has_committed: bool,
    ) {
        if let Ok(services) = self.authorize(Read, Group(group.as_str())) {
            let address = self.caller().address;
            let client_id = self.caller().agent.as_deref();
            let member = member.map_or("", MemberId::as_str);
            let groups = &services.groups;
            groups.note_classic_request(group.as_str(), member, address, client_id, has_committed);
        }
    }

    /// Removes the topics on which the caller lacks a right, and returns their partitions with the value `denied`.
    pub(super) fn remove_denied<T, U>(
        &self,
        operation: Operation,
        all: &mut PartitionMap<T>,
        denied: impl Fn() -> U,
    ) -> PartitionMap<U> {
        let is_denied = |name: &TopicName, _: &mut _| self.check(operation, Topic(name)).is_err();
        let removed = all.0.extract_if(.., is_denied).map(|(name, partitions)| {
            let rows = SortedMap::from_iter(partitions.into_keys().map(|it| (it, denied())));
            (name, rows)
        });
        PartitionMap(SortedMap::from_iter(removed))
    }

    /// Removes the topics that the caller may not describe from a member's subscription and assignment. A subscription
    /// or assignment that named such a topic is re-encoded without its user data.
    fn hide_topics(&self, member: &mut MemberDescription) {
        if let Some(mut subscription) = decode_subscription(&member.metadata) {
            let mut named = subscription.topics.iter().chain(subscription.owned.keys());
            if !named.all(|name| self.may_describe(name)) {
                subscription.topics.retain(|name| self.may_describe(name));
                member.metadata = encode_subscription(&subscription.topics);
            }
        } else {
            member.metadata = Bytes::new();
        }
        if let Assignment::Opaque(bytes) = &mut member.assignment {
            match decode_assignment(bytes) {
                Some(partitions) if partitions.keys().all(|name| self.may_describe(name)) => {}
                Some(mut partitions) => {
                    partitions.retain(|name, _| self.may_describe(name));
                    *bytes = encode_assignment(&partitions);
                }
                None => bytes.clear(),
            }
        }
    }
}
