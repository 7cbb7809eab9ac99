//! Groups, whichever node is asked: each has one coordinator, and everything about it happens there.
//!
//! The coordinator is the leader of the partition of the internal topic `__groups` that the group's name
//! hashes to. The topic is made together with the first group.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use catalog::{Refusal, Topic};
use model::limits::GROUPS_PARTITIONS;
use model::{LeaderEpoch, NodeId, PartitionIndex};
use tokio::time::{Instant, timeout};

use super::coordinator::Coordinator;
use super::{GROUPS_TOPIC, Groups, STAND_IN, old_log};
use crate::api::{GroupPoll, MemberOptions, NewTopic, Start, deadline};
use crate::environment::ProposeError;
use crate::error::{FetchError, GroupError, Outage};
use crate::node::budget::ResponseMemory;
use crate::remote::message::{GroupRequest, GroupResponse, PartitionEpoch, RequestKind, Response};
use crate::remote::{Remote, RpcError, no_leader, unexpected_response};
use crate::topics::change::creation;
use crate::topics::internal::GROUPS_ID;

/// How long a coordinator has for what needs no wait.
const COORDINATOR_PATIENCE: Duration = Duration::from_secs(10);
/// How long the cluster has to agree on the topic of coordinators.
const MAKE_PATIENCE: Duration = Duration::from_secs(5);
/// How long the next coordinator is waited for after one has failed.
const FAILOVER_PATIENCE: Duration = Duration::from_secs(5);
/// How long after a failure the next coordinator is asked, if nothing is heard.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Who coordinates a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Location {
    Local(PartitionIndex),
    Remote {
        node: NodeId,
        partition: PartitionEpoch,
        revision: u64,
    },
}

impl Groups {
    /// Asks the group's coordinator, which may be this node. After a failure the next one is asked, where
    /// other nodes have copies of what it knew: what is asked twice is done once.
    pub(crate) async fn ask_group(
        &self,
        mut request: GroupRequest,
    ) -> Result<GroupResponse, GroupError> {
        self.check_hindrance(&request)?;
        // Set at the first failure, which may come late in a long poll.
        let mut retry_until = None;
        loop {
            let asked = Instant::now();
            let answer = tokio::select! {
                biased;
                answer = Box::pin(self.ask_group_once(&request)) => answer,
                // Its coordinator may never answer: what it wants to keep is not on enough disks.
                () = self.until_stand_in(&request) => continue,
            };
            let until = retry_until.unwrap_or_else(|| Instant::now() + FAILOVER_PATIENCE);
            match answer {
                Err(GroupError::CoordinatorUnavailable(_) | GroupError::NotDurable(_))
                    if asked < until
                        && (self.has_next_coordinator(request.group())
                            || self.stand_in(&request).is_some()) =>
                {
                    retry_until = Some(until);
                    let mut changes = self.node.cluster.changes();
                    changes.mark_unchanged();
                    let _ = Box::pin(timeout(RETRY_INTERVAL, changes.changed())).await;
                    request.shorten_wait(asked.elapsed());
                }
                Err(GroupError::NotMember { .. } | GroupError::Unknown { .. })
                    if retry_until.is_some() && request.is_removal() =>
                {
                    return Ok(GroupResponse::Done);
                }
                answer => return answer,
            }
        }
    }

    async fn ask_group_once(&self, request: &GroupRequest) -> Result<GroupResponse, GroupError> {
        if matches!(request, GroupRequest::Describe { .. })
            && let Some(node) = self.stand_in_of(request.group())
            && let Ok(Ok(described)) = self.ask_coordinator(self.stand_in_at(node), request).await
        {
            return Ok(described);
        }
        let Some(coordinator) = self.coordinator(request).await? else {
            super::check_name(request.group())?;
            return Err(request.error_without_groups());
        };
        let mut answer = self.ask_coordinator(coordinator, request).await;
        if matches!(answer, Err(RpcError::Moved(_))) {
            self.remote.refresh().await;
            let Some(next) = self.coordinator(request).await? else {
                return Err(request.error_without_groups());
            };
            answer = self.ask_coordinator(next, request).await;
        }
        answer.unwrap_or_else(|trouble| Err(unavailable(trouble)))
    }

    /// Asks a coordinator, which may be this node.
    async fn ask_coordinator(
        &self,
        who: Location,
        request: &GroupRequest,
    ) -> Result<Result<GroupResponse, GroupError>, RpcError> {
        match who {
            Location::Local(index) => {
                let memory = &mut ResponseMemory::default();
                Ok(self.answer_group(index, request.clone(), memory).await)
            }
            there => Box::pin(self.remote.ask_coordinator(there, request.clone())).await,
        }
    }

    fn has_next_coordinator(&self, group: &str) -> bool {
        let catalog = self.node.catalog();
        let topic = catalog.topic_by_id(GROUPS_ID);
        let state = topic.and_then(|topic| topic.partition(partition_of(topic, group)));
        !self.node.is_closed() && state.is_some_and(|state| state.replicas.len() > 1)
    }

    /// What the coordinator answers, as the one. Records are not read before there is `memory` for them.
    pub(crate) async fn answer_group(
        &self,
        index: PartitionIndex,
        request: GroupRequest,
        memory: &mut ResponseMemory,
    ) -> Result<GroupResponse, GroupError> {
        let groups = if index == STAND_IN {
            self.local_stand_in(request.group()).await?
        } else {
            if !matches!(request, GroupRequest::Describe { .. }) {
                self.node.registration.check()?;
            }
            self.local_coordinator(index).await?
        };
        Ok(match request {
            GroupRequest::Poll(poll) => {
                self.answer_poll(&groups, poll, None.into(), memory).await?
            }
            GroupRequest::PollAfter(poll, after) => {
                self.answer_poll(&groups, poll, Some(after).into(), memory)
                    .await?
            }
            GroupRequest::PollWith(poll, options) => {
                self.answer_poll(&groups, poll, options, memory).await?
            }
            GroupRequest::Commit(commit) => {
                Box::pin(self.commit(&groups, commit)).await?;
                GroupResponse::Done
            }
            GroupRequest::Subscribe(subscribe) => {
                GroupResponse::Assigned(Box::pin(self.group_subscribe(&groups, subscribe)).await?)
            }
            GroupRequest::Unsubscribe { group, consumer } => {
                Box::pin(groups.unsubscribe(&group, &consumer)).await?;
                GroupResponse::Done
            }
            GroupRequest::Describe { group } => {
                GroupResponse::Described(self.group(&groups, &group)?)
            }
            GroupRequest::Reset {
                group,
                topic,
                start,
            } => {
                let reset = Box::pin(self.reset_group(&groups, &group, &topic, &start)).await;
                GroupResponse::Described(reset?)
            }
            GroupRequest::Delete { group } => {
                Box::pin(self.delete_group(&groups, &group)).await?;
                GroupResponse::Done
            }
        })
    }

    async fn answer_poll(
        &self,
        coordinator: &Arc<Coordinator>,
        mut poll: GroupPoll,
        mut options: MemberOptions,
        memory: &mut ResponseMemory,
    ) -> Result<GroupResponse, GroupError> {
        let until = deadline(poll.wait);
        let (group, consumer) = (poll.group.clone(), poll.consumer.clone());
        let (name, requested_session) = (poll.topic.clone(), poll.session_timeout);
        loop {
            let (known, topic) = (self.node.catalog(), self.topics.by_name(&name));
            let is_gone = || topic.as_ref().is_none_or(|topic| topic.is_deleted());
            let answer = {
                // By reference, so that a waiting poll holds one copy.
                let answer = pin!(self.group_poll(coordinator, &mut poll, &options, memory));
                coordinator
                    .watching((&group, &consumer, &name), answer)
                    .await
            };
            match answer {
                Err(GroupError::Fetch(FetchError::UnknownTopic(_)))
                    if self.topics.would_create(&name) && is_gone() =>
                {
                    // Once the topic is gone, its positions no longer count.
                    (poll.done, options.after) = (None, None);
                    poll.start = Start::Earliest;
                    poll.wait = until.saturating_duration_since(Instant::now());
                    poll.session_timeout = requested_session;
                }
                Err(GroupError::Fetch(error)) => {
                    let confirmed = self.read.confirm_range(&known, &name, error);
                    return Err(Box::pin(confirmed).await.into());
                }
                polled => return polled.map(GroupResponse::Polled),
            }
        }
    }

    /// Creates `__groups`, if there is none. A node that holds groups from a time before there was such a
    /// topic coordinates all of them.
    pub(crate) async fn create_groups_topic(&self) -> Result<(), ProposeError> {
        let cluster = &self.node.cluster;
        if cluster.catalog().topic_by_id(GROUPS_ID).is_some() {
            return Ok(());
        }
        let home = self.has_old_groups().then(|| cluster.me());
        let name = GROUPS_TOPIC.parse();
        let name = name.map_err(|_| ProposeError::Refused(Refusal::UnknownTopic))?;
        let places = match home {
            Some(_) => None,
            // They come later, if there are none now.
            None => {
                let places = self.topics.places(GROUPS_ID, GROUPS_PARTITIONS, None).await;
                places.ok().flatten()
            }
        };
        let (new, now) = (NewTopic::named(name), self.node.time());
        let places = (GROUPS_PARTITIONS, places);
        let made = cluster.propose(creation(GROUPS_ID, new, places, now, home));
        match made.await {
            // Somebody else has made it a moment ago.
            Err(ProposeError::Refused(Refusal::TopicExists(_))) => {
                if home.is_some() {
                    tracing::error!(
                        "the cluster has groups of its own; those of this node are kept and not served"
                    );
                }
                self.remote.refresh().await;
                Ok(())
            }
            other => other.map(drop),
        }
    }

    /// Whether an earlier release has kept groups here.
    pub(crate) fn has_old_groups(&self) -> bool {
        let bounds = self.node.store.bounds(old_log());
        bounds.is_ok_and(|bounds| bounds.start < bounds.end)
    }

    /// Who coordinates the group that is spoken of; nobody, if there is no group in the cluster and this
    /// request makes none.
    async fn coordinator(&self, request: &GroupRequest) -> Result<Option<Location>, GroupError> {
        if let Some(node) = self.stand_in(request) {
            return Ok(Some(self.stand_in_at(node)));
        }
        match self.remote.coordinator(request.group()) {
            Some(known) => known.map(Some).map_err(unavailable),
            None => Box::pin(self.first_coordinator(request)).await,
        }
    }

    /// The same as long as this node knows of no group at all.
    async fn first_coordinator(
        &self,
        request: &GroupRequest,
    ) -> Result<Option<Location>, GroupError> {
        let group = request.group();
        self.topics.refresh().await.map_err(FetchError::from)?;
        if let Some(known) = self.remote.coordinator(group) {
            return known.map(Some).map_err(unavailable);
        }
        if !request.may_create_group() {
            return Ok(None);
        }
        let made = timeout(MAKE_PATIENCE, self.create_groups_topic()).await;
        let why = match made {
            Ok(Ok(())) => Outage::CoordinatorUnknown,
            Ok(Err(error)) => error.into(),
            Err(_) => Outage::NoMajority,
        };
        let known = self.remote.coordinator(group);
        let known = known.unwrap_or(Err(RpcError::Unavailable(why)));
        known.map(Some).map_err(unavailable)
    }

    /// A node that stands in, as a coordinator.
    fn stand_in_at(&self, node: NodeId) -> Location {
        let (index, epoch) = (STAND_IN, LeaderEpoch(0));
        match node == self.node.id() {
            true => Location::Local(index),
            false => Location::Remote {
                node,
                partition: PartitionEpoch { index, epoch },
                revision: 0,
            },
        }
    }
}

impl Remote {
    /// Who coordinates a group; `None` while the topic that says so does not exist.
    fn coordinator(&self, group: &str) -> Option<Result<Location, RpcError>> {
        let catalog = self.cluster.catalog();
        let topic = catalog.topic_by_id(GROUPS_ID)?;
        let index = partition_of(topic, group);
        let state = topic.partition(index)?;
        Some(match state.leader {
            None => Err(no_leader()),
            Some(node) if node == self.cluster.me() => Ok(Location::Local(index)),
            Some(node) => Ok(Location::Remote {
                node,
                partition: PartitionEpoch {
                    index,
                    epoch: state.leader_epoch,
                },
                revision: catalog.revision(),
            }),
        })
    }

    async fn ask_coordinator(
        &self,
        who: Location,
        request: GroupRequest,
    ) -> Result<Result<GroupResponse, GroupError>, RpcError> {
        let Location::Remote {
            node,
            partition: coordinator,
            revision,
        } = who
        else {
            return Err(no_leader());
        };
        let request_timeout =
            request.wait() + COORDINATOR_PATIENCE.min(self.request_timeout(node) * 2);
        // An earlier release does not understand the second way to poll. By the first one some records come again.
        let plainly = match &request {
            GroupRequest::PollAfter(poll, _) => Some(GroupRequest::Poll(poll.clone())),
            // A plain poll would commit where the group begins.
            GroupRequest::PollWith(poll, options) if !options.never_commits => Some(
                GroupRequest::poll(poll.clone(), options.after.clone().into()),
            ),
            _ => None,
        };
        let asked = RequestKind::Group {
            coordinator,
            request,
        };
        let mut answer = self.request(node, revision, asked, request_timeout).await;
        if let (Err(RpcError::Unavailable(_)), Some(request)) = (&answer, plainly) {
            let asked = RequestKind::Group {
                coordinator,
                request,
            };
            answer = self.request(node, revision, asked, request_timeout).await;
        }
        match answer? {
            Response::Group(answer) => Ok(Ok(*answer)),
            Response::GroupFailed(error) => Ok(Err(error)),
            _ => Err(unexpected_response(node)),
        }
    }
}

/// The partition whose leader coordinates a group.
pub(crate) fn partition_of(topic: &Topic, group: &str) -> PartitionIndex {
    let count = u32::try_from(topic.partitions.len()).unwrap_or(1);
    wire::partition_for_key(group.as_bytes(), count.max(1))
}

fn unavailable(trouble: RpcError) -> GroupError {
    GroupError::CoordinatorUnavailable(trouble.into_cause())
}
