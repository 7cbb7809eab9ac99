//! Operations of group members that reconcile their assignment in heartbeats (KIP-848). They commit and fetch offsets
//! like classic members.

use std::sync::Arc;
use std::time::Duration;

use broker_api::ClassicGroupError;
use broker_api::error::{FetchError, GroupError};
use broker_groups::message::classic::{ClassicRequest, ClassicResponse};
use broker_groups::unexpected_answer;
use broker_remote::version::VERSION_OF_RECONCILING;
use groups::{
    GroupName, GroupTargets, MemberEpoch, PatternMatches, PatternUpdate, ReconcileReply,
    ReconcileRequest, TimingSetting,
};
use model::{PartitionId, TopicName};
use sorted::SortedSet;

use super::Operation::{AlterConfigs, Describe, DescribeConfigs, Read};
use super::Resource::{Group, Topic};
use super::{Call, Client, call};
use crate::services::Services;

type ReconcilingCall<'a, T> = Call<'a, T, ClassicGroupError>;

impl Client {
    /// Sends a member's heartbeat. Its subscription omits the topics that the caller may not read.
    pub fn reconcile(
        &self,
        mut heartbeat: Box<ReconcileRequest>,
    ) -> ReconcilingCall<'_, ReconcileReply> {
        let granted = self.authorize(Read, Group(heartbeat.group.as_str()));
        call(granted, |services| async move {
            if heartbeat.epoch == MemberEpoch::Joining {
                require_version(services).await?;
            }
            let matches = heartbeat.pattern.as_mut().map(|it| &mut it.topics);
            for topics in heartbeat.names.iter_mut().chain(matches) {
                self.keep_readable(topics);
            }
            let group = heartbeat.group.clone();
            let request = ClassicRequest::Reconcile(heartbeat);
            let ClassicResponse::Reconciled(reply) = self.call_as_member(request).await? else {
                return Err(unexpected_answer());
            };
            self.note_member(&group, Some(&reply.member), false);
            Ok(reply)
        })
    }

    /// Returns all topics that the caller may read, as the candidates for a pattern.
    pub fn candidates_for(&self, pattern: &str) -> PatternMatches {
        let revision = self.topics_revision();
        let mut topics = SortedSet::from_iter(self.topic_names());
        self.keep_readable(&mut topics);
        PatternMatches {
            pattern: pattern.into(),
            topics,
            revision,
        }
    }

    /// Replaces the matches of a member's pattern. Returns true if they differ from the earlier ones.
    pub fn rematch(&self, mut rematch: PatternUpdate) -> ReconcilingCall<'_, bool> {
        self.keep_readable(&mut rematch.matches.topics);
        Box::pin(async {
            let request = ClassicRequest::Rematch(rematch);
            match self.call_as_member(request).await? {
                ClassicResponse::Rematched { is_changed } => Ok(is_changed),
                _ => Err(unexpected_answer()),
            }
        })
    }

    /// Describes a group with reconciling members, without the topics that the caller may not describe.
    #[inline]
    pub fn group_targets(&self, group: GroupName) -> ReconcilingCall<'_, GroupTargets> {
        let granted = self.authorize(Describe, Group(group.as_str()));
        call(granted, |services| async move {
            let request = ClassicRequest::DescribeTargets(group);
            let ClassicResponse::Targets(mut group) = services.groups.call_classic(request).await?
            else {
                return Err(unexpected_answer());
            };
            let is_visible = |it: &PartitionId| {
                let topic = services.topics.by_id(it.topic);
                topic.is_some_and(|it| self.may_describe(&it.name))
            };
            for member in &mut group.members {
                member
                    .names
                    .retain(|it| !it.is_internal() && self.may_describe(it));
                for partitions in [&mut member.assigned, &mut member.target] {
                    *partitions = partitions.iter().copied().filter(is_visible).collect();
                }
            }
            Ok(group)
        })
    }

    /// Returns the settings that a group has for its reconciling members.
    #[inline]
    pub fn group_timings(
        &self,
        group: GroupName,
    ) -> ReconcilingCall<'_, Vec<(TimingSetting, Duration)>> {
        let granted = self.authorize(DescribeConfigs, Group(group.as_str()));
        call(granted, |services| {
            change_timings(services, group, Vec::new())
        })
    }

    /// Stores settings of a group, which need not exist, and deletes those given as `None`.
    #[inline]
    pub fn set_group_timings(
        &self,
        group: GroupName,
        changes: Vec<(TimingSetting, Option<Duration>)>,
    ) -> ReconcilingCall<'_, ()> {
        let entry = self.audit("configured a group", group.as_str());
        entry.around(Box::pin(async move {
            let granted = self
                .authorize_confirmed(AlterConfigs, Group(group.as_str()))
                .await;
            let services = granted.map_err(GroupError::from)?;
            if changes.iter().any(|(_, it)| it.is_some()) {
                require_version(services).await?;
            }
            self.as_tenant(change_timings(services, group, changes))
                .await
                .map(drop)
        }))
    }

    /// Removes internal topics and those that the caller may not read, so that the coordinator neither reveals nor
    /// assigns them to the member.
    pub(super) fn keep_readable(&self, topics: &mut SortedSet<TopicName>) {
        topics.retain(|name| !name.is_internal() && self.may(Read, Topic(name)));
    }
}

async fn require_version(services: &Services) -> Result<(), GroupError> {
    let required = services.remote.require_version(VERSION_OF_RECONCILING);
    Ok(required.await.map_err(FetchError::from)?)
}

async fn change_timings(
    services: &Arc<Services>,
    group: GroupName,
    changes: Vec<(TimingSetting, Option<Duration>)>,
) -> Result<Vec<(TimingSetting, Duration)>, ClassicGroupError> {
    let request = ClassicRequest::Timings(group, changes);
    match services.groups.call_classic(request).await? {
        ClassicResponse::Timings(timings) => Ok(timings),
        _ => Err(unexpected_answer()),
    }
}
