//! Operations of share groups' members, and of the tools that administer the groups.
//!
//! The operations need the same rights as in Kafka, with two exceptions. First, a member must be allowed to read the
//! topics that it subscribes to. Second, changing a queue that was created through another protocol also needs `alter`,
//! as it does in that protocol.

use broker_api::error::{AccessDenied, FetchError, GroupError, QueueError, TopicRef};
use broker_api::{
    AssignedTopic, ChangeMode, ShareAssignment, ShareFetch, ShareFetchOutcome,
    ShareGroupConfigChange, ShareGroupDescription, ShareGroupSummary, ShareHeartbeat,
    ShareMemberError, ShareProgress, ShareSettings,
};
use broker_groups::message::share::{ShareRequest, ShareResponse};
use broker_groups::message::wrong_response;
use model::{Offset, PartitionIndex, TopicId, TopicName};

use super::Operation::{self, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read};
use super::Resource::{Group, Topic};
use super::{Call, Client, call};
use crate::services::Services;

type ShareCall<'a, T> = Call<'a, T, GroupError>;

impl Client {
    /// Joins a share group, or keeps the membership alive. The group starts reading a topic when the first member
    /// subscribes to it.
    pub fn share_heartbeat(
        &self,
        group: &str,
        beat: ShareHeartbeat,
    ) -> ShareCall<'_, Result<ShareAssignment, ShareMemberError>> {
        let granted = self.authorize_member(group, beat.topics.iter().flatten());
        let group = group.to_owned();
        call(granted, |services| async {
            let request = ShareRequest::Heartbeat { group, beat };
            let ShareResponse::Assigned(mut assigned) =
                self.as_tenant(services.groups.call_share(request)).await?
            else {
                return Err(wrong_response());
            };
            // Check the assignment too: the subscription may predate a rule that denies the topic, or another user may
            // have made the subscription.
            if let Ok(assigned) = &mut assigned {
                assigned.topics.retain(|it| self.may_describe(&it.name));
            }
            Ok(assigned)
        })
    }

    pub fn share_leave(&self, group: &str, member: &str) -> ShareCall<'_, ()> {
        let granted = self.authorize(Read, Group(group));
        let group = group.to_owned();
        let member = member.to_owned();
        call(granted, |services| async {
            let request = ShareRequest::Leave { group, member };
            match services.groups.call_share(request).await {
                Ok(_) | Err(GroupError::Unknown { .. }) => Ok(()),
                Err(error) => Err(error),
            }
        })
    }

    /// Returns the topic that a member names by this id, if the caller may read it.
    pub fn share_topic(&self, id: TopicId) -> Result<AssignedTopic, FetchError> {
        let chain = self.authorize_login()?.topics.chain_by_id(id);
        let chain = chain.ok_or(FetchError::UnknownTopic(TopicRef::Id(id)))?;
        let name = chain.current().name.clone();
        let partitions = chain.partitions();
        self.check(Read, Topic(&name))?;
        Ok(AssignedTopic {
            name,
            id,
            partitions,
        })
    }

    /// Applies the member's verdicts to leases, then waits for messages and leases them. The verdicts and the new
    /// leases are on disk when it returns.
    pub fn share_fetch(&self, mut fetch: ShareFetch) -> ShareCall<'_, ShareFetchOutcome> {
        fetch.wait = self.caller().limit(fetch.wait);
        let topics = Vec::from_iter(fetch.topics.iter().map(|it| it.name.clone()));
        let group = fetch.group.clone();
        let granted = move || self.authorize_member(&group, &topics);
        let fetched = call(granted(), |services| {
            self.as_tenant(services.groups.share_fetch(fetch))
        });
        Box::pin(self.while_allowed(fetched, move || granted().map(drop)))
    }

    /// Returns an empty reservation in the node's memory pool for groups. A door grows it by the memory of a member's
    /// share session.
    pub fn share_session_memory(&self, group: &str) -> Result<memory::PoolShare, AccessDenied> {
        let services = self.authorize(Read, Group(group))?;
        Ok(services.node.budget.groups.share())
    }

    /// Returns the share groups that this node coordinates.
    #[inline]
    pub fn local_share_groups(&self) -> ShareCall<'_, Vec<ShareGroupSummary>> {
        call(self.authorize_login(), |services| async {
            let mut groups = services.groups.local_share_groups().await?;
            groups.retain(|it| self.may(Describe, Group(it.group.as_str())));
            Ok(groups)
        })
    }

    #[inline]
    pub fn share_group(&self, group: &str) -> ShareCall<'_, ShareGroupDescription> {
        let granted = self.authorize(Describe, Group(group));
        let group = group.to_owned();
        call(granted, |services| async {
            let request = ShareRequest::Describe { group };
            let ShareResponse::Described(mut group) = services.groups.call_share(request).await?
            else {
                return Err(wrong_response());
            };
            for member in &mut group.members {
                member.topics.retain(|it| self.may_describe(it));
                member
                    .assignment
                    .retain(|it| member.topics.contains(&it.name));
            }
            Ok(group)
        })
    }

    #[inline]
    pub fn share_progress(&self, group: &str) -> ShareCall<'_, Vec<ShareProgress>> {
        let granted = self.authorize(Describe, Group(group));
        let group = group.to_owned();
        call(granted, |services| async {
            let request = ShareRequest::Progress { group };
            let ShareResponse::Progress(mut topics) = services.groups.call_share(request).await?
            else {
                return Err(wrong_response());
            };
            topics.retain(|it| self.may_describe(&it.name));
            Ok(topics)
        })
    }

    /// Resets the offsets of an empty share group in some partitions of a topic, and discards its open messages there.
    #[inline]
    pub fn share_seek(
        &self,
        group: &str,
        topic: TopicName,
        offsets: Vec<(PartitionIndex, Offset)>,
    ) -> ShareCall<'_, ()> {
        let entry = self.audit("reset a group", format_args!("{group}, topic {topic}"));
        let group = group.to_owned();
        entry.around(call(self.check(Read, Topic(&topic)), |()| async {
            let services = self.authorize_share_change(Read, &group).await?;
            let request = ShareRequest::Seek {
                group,
                topic,
                offsets,
            };
            self.as_tenant(services.groups.call_share(request))
                .await
                .map(drop)
        }))
    }

    /// Deletes a share group's progress in a topic. The group must have no members. Returns false if it has no progress
    /// in that topic.
    #[inline]
    pub fn share_forget(&self, group: &str, topic: TopicName) -> ShareCall<'_, bool> {
        let entry = self.audit(
            "deleted a group's offsets",
            format_args!("{group}, topic {topic}"),
        );
        let group = group.to_owned();
        entry.around(call(self.check(Read, Topic(&topic)), |()| async {
            let services = self.authorize_confirmed(Delete, Group(&group)).await?;
            let request = ShareRequest::Forget { group, topic };
            match services.groups.call_share(request).await? {
                ShareResponse::Forgotten(was_known) => Ok(was_known),
                _ => Err(wrong_response()),
            }
        }))
    }

    /// Returns the settings of a share group, or the defaults if there is none of this name.
    #[inline]
    pub fn share_settings(&self, group: &str) -> ShareCall<'_, ShareSettings> {
        let granted = self.authorize(DescribeConfigs, Group(group));
        let group = group.to_owned();
        call(granted, |services| async {
            let request = ShareRequest::Settings { group };
            let mut settings = match services.groups.call_share(request).await {
                Ok(ShareResponse::Settings(settings)) => settings,
                Ok(_) => return Err(wrong_response()),
                Err(GroupError::Unknown { .. } | GroupError::Queue(_)) => ShareSettings::default(),
                Err(error) => return Err(error),
            };
            for name in [
                &mut settings.queue.failed_topic,
                &mut settings.sharing.failed_topic,
            ] {
                name.take_if(|it| !self.may_describe(it));
            }
            Ok(settings)
        })
    }

    /// Changes the settings of a share group, which need not exist. Members may later subscribe to any topic, so
    /// choosing a failed topic needs the right to read all topics.
    #[inline]
    pub fn configure_share_group(
        &self,
        group: &str,
        change: ShareGroupConfigChange,
        mode: ChangeMode,
    ) -> ShareCall<'_, ()> {
        let entry = self.audit("configured a group", group).with_mode(mode);
        let group = group.to_owned();
        entry.around(Box::pin(async move {
            let services = self.authorize_share_change(AlterConfigs, &group).await?;
            if mode == ChangeMode::Validate {
                return Ok(());
            }
            self.prepare_settings(services, &change.queues, None)
                .await?;
            let request = ShareRequest::Configure { group, change };
            self.as_tenant(services.groups.call_share(request))
                .await
                .map(drop)
        }))
    }

    /// Authorizes a change for which Kafka requires `operation`. The caller also needs `alter`, as through the other
    /// doors, unless the queue was created by a share group. Having share group members does not prove that it was,
    /// because any worker can join a queue as a share group.
    #[inline]
    async fn authorize_share_change(
        &self,
        operation: Operation,
        group: &str,
    ) -> Result<&Services, GroupError> {
        let services = self.authorize_confirmed(operation, Group(group)).await?;
        let Err(denied) = self.check(Alter, Group(group)) else {
            return Ok(services);
        };
        let request = ShareRequest::Settings {
            group: group.to_owned(),
        };
        match services.groups.call_share(request).await {
            // `caps_failed` identifies a queue that a share group has created: only those have it, and it never
            // changes.
            Ok(ShareResponse::Settings(it)) if it.sharing.caps_failed => Ok(services),
            Ok(_) => Err(denied.into()),
            Err(GroupError::Unknown { .. } | GroupError::Queue(QueueError::NotQueue)) => {
                Ok(services)
            }
            Err(error) => Err(error),
        }
    }
}
