//! Serves the heartbeats of a share group's members, and creates the queues of their topics.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{GroupError, LimitExceeded};
use broker_api::{
    AssignedTopic, GroupMember, ReadStart, ShareAssignment, ShareGroupConfig,
    ShareGroupDescription, ShareGroupSummary, ShareHeartbeat, ShareMemberError,
    ShareMemberIdentity,
};
use groups::InstanceId;
use model::limits::GROUP_TOPICS_PER_MEMBER_MAX;
use model::{PartitionIndex, TopicName};
use sorted::SortedSet;
use tokio::time::Instant;

use crate::activity::with_client_id;
use crate::coordinator::Coordinator;
use crate::member::{name, new_name};
use crate::queues::host::HostState;
use crate::queues::{QueueHost, QueueService, QueueTable};

/// The longest heartbeat interval of a member that has not been assigned all its topics yet.
const INCOMPLETE_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum time that one heartbeat spends creating queues. The remaining queues are created by the next heartbeat.
const CREATION_TIME_MAX: Duration = Duration::from_secs(2);
/// The time for which a member keeps its leases after leaving, because its last acknowledgements may still be on their
/// way.
const LEAVING_GRACE: Duration = Duration::from_secs(2);
/// The memory that a group's members may use even when the node's budget is exhausted.
const MEMBERS_BYTES_MIN: usize = 16 << 10;
/// The maximum total number of partitions that a queue's description lists for its members. Further members are listed
/// with only their topic.
const LISTED_PARTITIONS_MAX: u32 = 10_000;

impl QueueService {
    pub(crate) async fn heartbeat(
        &self,
        coordinator: &Coordinator,
        group: &str,
        beat: ShareHeartbeat,
    ) -> Result<Result<ShareAssignment, ShareMemberError>, GroupError> {
        let id = Arc::clone(&beat.identity.id);
        new_name::<InstanceId>(&id)?;
        if beat.topics.iter().flatten().count() > GROUP_TOPICS_PER_MEMBER_MAX {
            return Err(GroupError::Limit(LimitExceeded::MemberTopics));
        }
        if beat.epoch > 0 && coordinator.queues.get(&name(group)?).is_none() {
            return Ok(Err(ShareMemberError::Unknown));
        }

        let main = self.main_queue(coordinator, group).await?;
        self.adopt(&main).await?;

        // Refresh the catalog if a topic seems to be missing. If it were wrongly taken for missing, it would later be
        // read from its start.
        let is_missing = |name: &TopicName| self.topics.by_name(name).is_none();
        if beat.topics.iter().flatten().any(is_missing) {
            let refreshed = self.topics.refresh().await;
            refreshed.map_err(broker_api::error::FetchError::from)?;
        }

        let subscribed = main.update(|state| {
            let guaranteed = MEMBERS_BYTES_MIN.saturating_sub(state.members.bytes());
            let room = state.free_bytes().max(guaranteed);
            let subscribed = state.members.heartbeat(main.log.clock.now(), beat, room);
            subscribed.inspect(|_| state.members.set_user(&id, self.usage.holders.current()))
        });
        let subscribed = match subscribed {
            Ok(subscribed) => subscribed,
            Err(error) => return Ok(Err(error)),
        };

        let (topics, awaited) = self
            .assignment(coordinator, &main, &id, &subscribed)
            .await?;
        let sharing = main.share_settings().sharing;
        let mut interval = sharing.heartbeat_interval.min(sharing.session_timeout / 3);
        if topics.len() < subscribed.len() {
            interval = interval.min(INCOMPLETE_INTERVAL);
        }

        let epoch = main.update(|state| state.members.assign(&id, topics.clone(), awaited));
        Ok(epoch.map(|epoch| ShareAssignment {
            epoch,
            topics,
            interval,
        }))
    }

    /// Returns the topics that have a queue, and the topics that the member is still waiting for. A topic for which the
    /// member had to wait is read from its start.
    async fn assignment(
        &self,
        coordinator: &Coordinator,
        main: &Arc<QueueHost>,
        member: &str,
        subscribed: &[(TopicName, bool)],
    ) -> Result<(Vec<AssignedTopic>, SortedSet<TopicName>), GroupError> {
        let hosts = coordinator
            .queues
            .of_topics(main, subscribed.iter().map(|(name, _)| name));

        let mut assigned = Vec::new();
        let mut awaited = SortedSet::new();
        let until = Instant::now() + CREATION_TIME_MAX;
        for ((name, was_awaited), mut host) in subscribed.iter().zip(hosts) {
            let topic = self.topics.by_name(name);
            if topic.is_some() && host.is_none() && Instant::now() < until {
                let start = was_awaited.then_some(ReadStart::Earliest);
                host = match self.queue_of_topic(coordinator, main, name, start).await {
                    Ok(host) => Some(host),
                    // Skip this topic for now, so that its failure does not delay the other topics.
                    Err(GroupError::Fetch(_)) => None,
                    Err(error) => return Err(error),
                };
            }

            match (topic, host) {
                (Some(topic), Some(host)) => {
                    host.renew_holder(&mut host.state.lock(), member);
                    let chain = self.topics.chain(&topic);
                    assigned.push(AssignedTopic {
                        name: name.clone(),
                        id: chain.id(),
                        partitions: chain.partitions(),
                    });
                }
                (Some(_), None) if !was_awaited => {}
                _ => drop(awaited.insert(name.clone())),
            }
        }

        Ok((assigned, awaited))
    }
}

impl QueueTable {
    pub(crate) fn leave(&self, main: &Arc<QueueHost>, member: &str) {
        if main.update(|state| state.members.leave(member)) {
            let deadline = self.log.clock.now().after(LEAVING_GRACE);
            for host in self.of_group(main) {
                host.end_holder_at(member, deadline);
            }
        }
    }
}

impl HostState {
    pub(super) fn session_timeout(&self) -> Duration {
        let own = self.queue.sharing().map(|it| it.session_timeout);
        own.unwrap_or_else(|| ShareGroupConfig::default().session_timeout)
    }
}

impl QueueHost {
    pub(crate) fn describe_members(&self) -> ShareGroupDescription {
        let members = &self.state.lock().members;
        ShareGroupDescription {
            epoch: members.epoch(),
            members: members.iter().cloned().collect(),
        }
    }

    /// Returns the members for the queue's description, each with its partitions in the queue's own topic.
    pub(in crate::queues) fn listed_members(&self, state: &HostState) -> Vec<GroupMember> {
        let now = self.log.clock.now();
        let time = self.services.node.time();
        let mut listed = Vec::new();
        let mut left = LISTED_PARTITIONS_MAX;
        for (member, heard) in state.members.heard() {
            let mut assignment = member.assignment.iter();
            let own = assignment.find(|it| state.queue.topic() == Some(&it.name));
            let partitions = own.map(|topic| {
                let count = if left > 0 { topic.partitions } else { 0 };
                left = left.saturating_sub(count);
                (topic.name.clone(), (0..count).map(PartitionIndex).collect())
            });
            listed.push(GroupMember {
                member_id: member.identity.id.to_string(),
                consumer: None,
                partitions: partitions.into_iter().collect(),
                client: client_of(&member.identity),
                heard: Some(time.before(now.since(heard))),
                is_shared: false,
            });
        }
        listed
    }

    /// Returns the summary of this queue's share group, or `None` if this is not the group's main queue.
    pub(crate) fn share_summary(&self) -> Option<ShareGroupSummary> {
        self.owner().is_none().then(|| ShareGroupSummary {
            group: self.name.clone(),
            has_members: !self.state.lock().members.is_empty(),
        })
    }

    pub(in crate::queues) fn expire_members(&self, state: &mut HostState) {
        let timeout = state.session_timeout();
        state.members.expire(self.log.clock.now(), timeout);
    }

    pub(in crate::queues) fn check_no_members(&self) -> Result<(), GroupError> {
        let is_empty = self.state.lock().members.is_empty();
        is_empty.then_some(()).ok_or(GroupError::NotEmpty)
    }
}

fn client_of(identity: &ShareMemberIdentity) -> Option<String> {
    let address = identity.host.strip_prefix('/')?;
    Some(with_client_id(address.to_owned(), &identity.client))
}
