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
use crate::error::{FetchError, GroupError, Outage};
use crate::node::budget::AnswerMemory;
use crate::remote::message::{Ask, GroupAnswer, GroupAsk, Led, Response};
use crate::remote::{Remote, Trouble, nobody, unfitting};
use crate::seams::ProposeError;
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
        partition: Led,
        revision: u64,
    },
}

impl Groups {
    /// Asks the group's coordinator, which may be this node. After a failure the next one is asked, where
    /// other nodes have copies of what it knew: what is asked twice is done once.
    pub(crate) async fn ask_group(&self, mut ask: GroupAsk) -> Result<GroupAnswer, GroupError> {
        self.check_hindrance(&ask)?;
        // Set at the first failure, which may come late in a long poll.
        let mut retry_until = None;
        loop {
            let asked = Instant::now();
            let answer = tokio::select! {
                biased;
                answer = Box::pin(self.ask_group_once(&ask)) => answer,
                // Its coordinator may never answer: what it wants to keep is not on enough disks.
                () = self.until_stand_in(&ask) => continue,
            };
            let until = retry_until.unwrap_or_else(|| Instant::now() + FAILOVER_PATIENCE);
            match answer {
                Err(GroupError::CoordinatorUnavailable(_) | GroupError::NotDurable(_))
                    if asked < until
                        && (self.has_next_coordinator(ask.group())
                            || self.stand_in(&ask).is_some()) =>
                {
                    retry_until = Some(until);
                    let mut changes = self.node.cluster.changes();
                    changes.mark_unchanged();
                    let _ = Box::pin(timeout(RETRY_INTERVAL, changes.changed())).await;
                    ask.shorten_wait(asked.elapsed());
                }
                Err(GroupError::NotMember { .. } | GroupError::Unknown { .. })
                    if retry_until.is_some() && ask.ends_something() =>
                {
                    return Ok(GroupAnswer::Done);
                }
                answer => return answer,
            }
        }
    }

    async fn ask_group_once(&self, ask: &GroupAsk) -> Result<GroupAnswer, GroupError> {
        if matches!(ask, GroupAsk::Describe { .. })
            && let Some(node) = self.stand_in_of(ask.group())
            && let Ok(Ok(described)) = self.ask_coordinator(self.stand_in_at(node), ask).await
        {
            return Ok(described);
        }
        let Some(coordinator) = self.coordinator(ask).await? else {
            super::check_name(ask.group())?;
            return Err(ask.of_no_group());
        };
        let mut answer = self.ask_coordinator(coordinator, ask).await;
        if matches!(answer, Err(Trouble::Moved(_))) {
            self.remote.refresh().await;
            let Some(next) = self.coordinator(ask).await? else {
                return Err(ask.of_no_group());
            };
            answer = self.ask_coordinator(next, ask).await;
        }
        answer.unwrap_or_else(|trouble| Err(unavailable(trouble)))
    }

    /// Asks a coordinator, which may be this node.
    async fn ask_coordinator(
        &self,
        who: Location,
        ask: &GroupAsk,
    ) -> Result<Result<GroupAnswer, GroupError>, Trouble> {
        match who {
            Location::Local(index) => {
                let memory = &mut AnswerMemory::default();
                Ok(self.answer_group(index, ask.clone(), memory).await)
            }
            there => Box::pin(self.remote.ask_coordinator(there, ask.clone())).await,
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
        ask: GroupAsk,
        memory: &mut AnswerMemory,
    ) -> Result<GroupAnswer, GroupError> {
        let groups = if index == STAND_IN {
            self.local_stand_in(ask.group()).await?
        } else {
            if !matches!(ask, GroupAsk::Describe { .. }) {
                self.node.registration.check()?;
            }
            self.local_coordinator(index).await?
        };
        Ok(match ask {
            GroupAsk::Poll(poll) => self.answer_poll(&groups, poll, None.into(), memory).await?,
            GroupAsk::PollAfter(poll, after) => {
                self.answer_poll(&groups, poll, Some(after).into(), memory)
                    .await?
            }
            GroupAsk::PollWith(poll, options) => {
                self.answer_poll(&groups, poll, options, memory).await?
            }
            GroupAsk::Commit(commit) => {
                Box::pin(self.commit(&groups, commit)).await?;
                GroupAnswer::Done
            }
            GroupAsk::Subscribe(subscribe) => {
                GroupAnswer::Assigned(Box::pin(self.group_subscribe(&groups, subscribe)).await?)
            }
            GroupAsk::Unsubscribe { group, consumer } => {
                Box::pin(groups.unsubscribe(&group, &consumer)).await?;
                GroupAnswer::Done
            }
            GroupAsk::Describe { group } => GroupAnswer::Described(self.group(&groups, &group)?),
            GroupAsk::Reset {
                group,
                topic,
                start,
            } => {
                let reset = Box::pin(self.reset_group(&groups, &group, &topic, &start)).await;
                GroupAnswer::Described(reset?)
            }
            GroupAsk::Delete { group } => {
                Box::pin(self.delete_group(&groups, &group)).await?;
                GroupAnswer::Done
            }
        })
    }

    async fn answer_poll(
        &self,
        coordinator: &Arc<Coordinator>,
        mut poll: GroupPoll,
        mut options: MemberOptions,
        memory: &mut AnswerMemory,
    ) -> Result<GroupAnswer, GroupError> {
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
                polled => return polled.map(GroupAnswer::Polled),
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
    async fn coordinator(&self, ask: &GroupAsk) -> Result<Option<Location>, GroupError> {
        if let Some(node) = self.stand_in(ask) {
            return Ok(Some(self.stand_in_at(node)));
        }
        match self.remote.coordinator(ask.group()) {
            Some(known) => known.map(Some).map_err(unavailable),
            None => Box::pin(self.first_coordinator(ask)).await,
        }
    }

    /// The same as long as this node knows of no group at all.
    async fn first_coordinator(&self, ask: &GroupAsk) -> Result<Option<Location>, GroupError> {
        let group = ask.group();
        self.topics.refresh().await.map_err(FetchError::from)?;
        if let Some(known) = self.remote.coordinator(group) {
            return known.map(Some).map_err(unavailable);
        }
        if !ask.makes_group() {
            return Ok(None);
        }
        let made = timeout(MAKE_PATIENCE, self.create_groups_topic()).await;
        let why = match made {
            Ok(Ok(())) => Outage::CoordinatorUnknown,
            Ok(Err(error)) => error.into(),
            Err(_) => Outage::NoMajority,
        };
        let known = self.remote.coordinator(group);
        let known = known.unwrap_or(Err(Trouble::Unavailable(why)));
        known.map(Some).map_err(unavailable)
    }

    /// A node that stands in, as a coordinator.
    fn stand_in_at(&self, node: NodeId) -> Location {
        let (index, epoch) = (STAND_IN, LeaderEpoch(0));
        match node == self.node.id() {
            true => Location::Local(index),
            false => Location::Remote {
                node,
                partition: Led { index, epoch },
                revision: 0,
            },
        }
    }
}

impl Remote {
    /// Who coordinates a group; `None` while the topic that says so does not exist.
    fn coordinator(&self, group: &str) -> Option<Result<Location, Trouble>> {
        let catalog = self.cluster.catalog();
        let topic = catalog.topic_by_id(GROUPS_ID)?;
        let index = partition_of(topic, group);
        let state = topic.partition(index)?;
        Some(match state.leader {
            None => Err(nobody()),
            Some(node) if node == self.cluster.me() => Ok(Location::Local(index)),
            Some(node) => Ok(Location::Remote {
                node,
                partition: Led {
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
        ask: GroupAsk,
    ) -> Result<Result<GroupAnswer, GroupError>, Trouble> {
        let Location::Remote {
            node,
            partition: coordinator,
            revision,
        } = who
        else {
            return Err(nobody());
        };
        let patience = ask.wait() + COORDINATOR_PATIENCE.min(self.patience(node) * 2);
        // An earlier release does not understand the second way to poll. By the first one some records come again.
        let plainly = match &ask {
            GroupAsk::PollAfter(poll, _) => Some(GroupAsk::Poll(poll.clone())),
            // A plain poll would commit where the group begins.
            GroupAsk::PollWith(poll, options) if !options.never_commits => {
                Some(GroupAsk::poll(poll.clone(), options.after.clone().into()))
            }
            _ => None,
        };
        let asked = Ask::Group { coordinator, ask };
        let mut answer = self.ask(node, revision, asked, patience).await;
        if let (Err(Trouble::Unavailable(_)), Some(ask)) = (&answer, plainly) {
            let asked = Ask::Group { coordinator, ask };
            answer = self.ask(node, revision, asked, patience).await;
        }
        match answer? {
            Response::Group(answer) => Ok(Ok(*answer)),
            Response::GroupFailed(error) => Ok(Err(error)),
            _ => Err(unfitting(node)),
        }
    }
}

/// The partition whose leader coordinates a group.
pub(crate) fn partition_of(topic: &Topic, group: &str) -> PartitionIndex {
    let count = u32::try_from(topic.partitions.len()).unwrap_or(1);
    wire::partition_for_key(group.as_bytes(), count.max(1))
}

fn unavailable(trouble: Trouble) -> GroupError {
    GroupError::CoordinatorUnavailable(trouble.into_cause())
}
