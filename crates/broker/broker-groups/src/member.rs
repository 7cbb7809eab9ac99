//! Group membership: joins, heartbeats and leaves.
//!
//! A consumer's name is its instance id (Kafka's static membership), so the coordinator recognizes it after a node
//! restart. A join runs in its own task, so a cancelled request cannot leave the consumer half joined.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::GroupError;
use broker_api::{Assignment, GroupJoinRequest};
use broker_partitions::node::tenants::{current_tenant, on_behalf_of};
use groups::{
    Error, GroupName, GroupReply, HeartbeatReply, InstanceId, JoinRequest, LeaveRequest,
    LeavingMember, MemberSubscription, Request,
};
use model::limits::{SESSION_TIMEOUT_MAX, SESSION_TIMEOUT_MIN};
use model::{PartitionId, TopicName};
use sorted::{SortedMap, SortedSet};
use tokio::time::{Instant, timeout_at};

use super::Groups;
use super::coordinator::Coordinator;
use super::error::stopping;
use super::order::RequestOrder;
use super::slot::{ConsumerSlot, Membership};
use crate::message::GroupResponse;
use crate::message::multi_topic::Patterns;

/// A coordinator keeps the [`ConsumerSlot`] of one ended session for every this many bytes of the groups' memory
/// budget.
///
/// A slot takes about 5 KiB and a node has up to 32 coordinators, so together they use less than a third of the budget.
const BYTES_PER_ENDED_SESSION: usize = 512 << 10;
const JOIN_WAIT_MIN: Duration = Duration::from_millis(500);

/// A callback that returns the topics to join with. It is called once the consumer's earlier joins are done.
type Subscription<'a> = &'a (dyn Fn() -> SortedSet<TopicName> + Sync);

impl Coordinator {
    /// Validates the names, and returns the consumer's slot, or a temporary one if the consumer is unknown. A request
    /// that may join passes its `order`.
    pub(super) fn known_slot(
        &self,
        group: &str,
        consumer: &str,
        order: Option<RequestOrder>,
    ) -> Result<Arc<ConsumerSlot>, GroupError> {
        let group = name::<GroupName>(group)?;
        let consumer = name::<InstanceId>(consumer)?;
        Ok(self.slots.known(&group, &consumer, order, self.node.now()))
    }

    /// Returns the consumer's stored slot, and creates it if necessary. `known` is the slot that the request began
    /// with.
    pub(super) fn stored_slot(
        &self,
        known: &Arc<ConsumerSlot>,
    ) -> Result<Arc<ConsumerSlot>, GroupError> {
        new_name::<GroupName>(known.group.as_str())?;
        new_name::<InstanceId>(known.consumer.as_str())?;
        let slot = self.slots.stored(known, self.node.now());
        self.evict_ended_sessions();
        Ok(slot)
    }

    pub(super) fn evict_ended_sessions(&self) {
        let kept = self.node.budget.groups.capacity() / BYTES_PER_ENDED_SESSION;
        for ended in self.slots.evict(self.node.now(), kept) {
            self.handovers.forget(&ended);
        }
    }

    /// Sends a heartbeat. Returns the current membership, or `None` if the consumer must rejoin.
    pub(super) async fn heartbeat(
        &self,
        slot: &ConsumerSlot,
        membership: &Arc<Membership>,
    ) -> Result<Option<Arc<Membership>>, GroupError> {
        self.with_deliveries(slot, |it, now| it.touch(now, &slot.consumer));
        let beat = Request::Heartbeat {
            group: slot.group.clone(),
            fence: slot.fence(membership),
        };
        match self.call(beat).await.ok_or_else(stopping)? {
            Ok(GroupReply::Alive(alive)) => Ok(Some(updated(slot, membership, alive))),
            Ok(_) | Err(Error::RebalanceInProgress) => Ok(None),
            Err(Error::UnknownMember | Error::IllegalGeneration | Error::FencedInstance) => {
                slot.forget(membership);
                Ok(None)
            }
            Err(error) => Err(slot.refused(&error)),
        }
    }

    /// Joins the group with a subscription to `topics`, unless the consumer is already a member with that subscription.
    /// The caller must hold [`ConsumerSlot::joining`].
    async fn join(
        &self,
        slot: &ConsumerSlot,
        topics: SortedSet<TopicName>,
        session_timeout: Duration,
    ) -> Result<Arc<Membership>, GroupError> {
        // Send the heartbeat before comparing the subscription, because the heartbeat also discards an expired member
        // id.
        if let Some(membership) = &slot.membership()
            && let Some(alive) = self.heartbeat(slot, membership).await?
            && membership.topics == topics
            && membership.session_timeout == session_timeout
        {
            return Ok(alive);
        }
        if slot.has_left() {
            return Err(slot.refused(&Error::UnknownMember));
        }

        self.slots.note_join(&topics);
        let answer = self.request(Request::Join(JoinRequest {
            group: slot.group.clone(),
            member: slot.membership().map(|it| it.member.clone()),
            instance: Some(slot.consumer.clone()),
            client: Arc::from(slot.consumer.as_str()),
            host: Arc::from(""),
            session_timeout,
            rebalance_timeout: session_timeout,
            subscription: MemberSubscription::ByServer {
                topics: topics.clone(),
            },
            member_id_required: false,
        }));
        if slot.has_left() {
            // The leave request may have overtaken the join.
            self.call_now(leave_request(slot));
        }

        // Wake the other members' polls, so that they rejoin now and not at their next heartbeat.
        slot.changed.notify_waiters();

        match answer.await.map_err(|_| stopping())? {
            Ok(GroupReply::Joined(joined)) => Ok(slot.remember(Membership {
                member: joined.member,
                generation: joined.generation,
                session_timeout,
                topics,
                partitions: joined.partitions.unwrap_or_default(),
            })),
            Ok(_) => Err(GroupError::Rebalanced),
            Err(error) => {
                self.slots.remove(slot);
                Err(slot.refused(&error))
            }
        }
    }

    pub(crate) async fn unsubscribe(
        &self,
        group: &str,
        consumer: &str,
        order: Option<RequestOrder>,
    ) -> Result<(), GroupError> {
        // Record the leave first, so that earlier requests cannot rejoin. Later ones join as a new member.
        if let Some(order) = order {
            self.slots
                .note_leave(&name(group)?, &name(consumer)?, order);
        }
        let slot = &self.known_slot(group, consumer, None)?;
        self.retire(slot);

        let answer = self.call(leave_request(slot)).await.ok_or_else(stopping)?;
        slot.changed.notify_waiters();
        match answer {
            Ok(GroupReply::Left(results)) => {
                let refusal = results.into_iter().find_map(|(_, result)| result.err());
                refusal.map_or(Ok(()), |error| Err(slot.refused(&error)))
            }
            Ok(_) => Ok(()),
            Err(error) => Err(slot.refused(&error)),
        }
    }

    /// Marks a consumer as having left, and forgets its slot and its uncommitted records.
    pub(super) fn retire(&self, slot: &ConsumerSlot) {
        slot.leave();
        self.with_deliveries(slot, |it, _| it.leave(&slot.consumer));
        self.slots.remove(slot);
    }

    /// Joins the group if necessary. Returns `None` if the rebalance outlasts the deadline; the join then continues in
    /// the background for the next poll.
    pub(super) async fn join_before(
        self: &Arc<Self>,
        slot: &Arc<ConsumerSlot>,
        topics: Subscription<'_>,
        session_timeout: Duration,
        deadline: Instant,
    ) -> Result<Option<Arc<Membership>>, GroupError> {
        let join = Box::pin(self.join_group(slot, topics, session_timeout));
        // Even a poll without a wait must allow time to persist a new member.
        timeout_at(deadline.max(Instant::now() + JOIN_WAIT_MIN), join)
            .await
            .ok()
            .transpose()
    }

    /// Joins the group in a task that survives cancellation of the caller. Concurrent calls for one consumer wait
    /// before that task is spawned, so they can still be cancelled. Once they get the lock, they find that the consumer
    /// has already joined.
    async fn join_group(
        self: &Arc<Self>,
        slot: &Arc<ConsumerSlot>,
        topics: Subscription<'_>,
        session_timeout: Duration,
    ) -> Result<Arc<Membership>, GroupError> {
        let joining = Arc::clone(&slot.joining).lock_owned().await;
        let this = Arc::clone(self);
        let slot = Arc::clone(slot);
        let topics = topics();
        let join = on_behalf_of(current_tenant(), async move {
            let _joining = joining;
            this.join(&slot, topics, session_timeout).await
        });
        let join = tokio::spawn(system::panics::contain(join));
        join.await.map_err(|_| stopping())?
    }
}

impl Groups {
    pub(crate) async fn group_subscribe(
        &self,
        coordinator: &Arc<Coordinator>,
        subscribe: GroupJoinRequest,
        patterns: Option<&Patterns>,
        order: Option<RequestOrder>,
    ) -> Result<GroupResponse, GroupError> {
        check_session_timeout(subscribe.session_timeout)?;
        let known = coordinator.known_slot(&subscribe.group, &subscribe.consumer, order)?;
        let slot = coordinator.stored_slot(&known)?;
        coordinator
            .slots
            .earliest_origin(&slot.group, self.topics.origin());
        let mut missing = subscribe.topics.clone();
        missing.retain(|topic| self.topics.by_name(topic).is_none());
        let topics = SortedSet::from_iter(subscribe.topics.iter().cloned());
        slot.begin_subscribe(&topics).await;
        let membership = coordinator
            .join_group(&slot, &|| topics.clone(), subscribe.session_timeout)
            .await?;
        missing
            .iter()
            .for_each(|topic| slot.mark_subscribed_early(topic));
        self.subscribe_durably(coordinator, &slot, &subscribe.topics, patterns)
            .await?;
        Ok(GroupResponse::Assigned(self.assignment(&membership)))
    }

    /// Returns a member's assignment by topic name, omitting deleted topics and predecessors (logs from before a change
    /// of mode or partitions).
    pub(super) fn assignment(&self, membership: &Membership) -> Assignment {
        Assignment {
            generation: membership.generation,
            partitions: self.by_topic(&membership.partitions),
        }
    }

    pub(super) fn by_topic(
        &self,
        partitions: &[PartitionId],
    ) -> Vec<(TopicName, Vec<model::PartitionIndex>)> {
        let mut by_topic: SortedMap<TopicName, Vec<_>> = SortedMap::new();
        for partition in partitions {
            let topic = self.topics.by_id(partition.topic);
            if let Some(topic) = topic.filter(|topic| !topic.is_closed()) {
                let indexes = by_topic.entry(topic.name.clone()).or_default();
                indexes.push(partition.index);
            }
        }
        by_topic.into_iter().collect()
    }
}

pub(crate) fn check_name(group: &str) -> Result<(), GroupError> {
    name::<GroupName>(group).map(drop)
}

/// Parses a group or consumer name. Rejects control characters, which would reach terminals and logs.
pub(super) fn name<N: std::str::FromStr>(text: &str) -> Result<N, GroupError> {
    if text.chars().any(char::is_control) {
        return Err(GroupError::InvalidName);
    }
    text.parse().map_err(|_| GroupError::InvalidName)
}

/// Parses a name that will be stored and listed, and so must not contain a secret.
pub(super) fn new_name<N: std::str::FromStr>(text: &str) -> Result<N, GroupError> {
    let name = name(text)?;
    if redact::group_name_contains_credential(text) {
        Err(GroupError::InvalidName)
    } else {
        Ok(name)
    }
}

pub(super) fn check_session_timeout(timeout: Duration) -> Result<(), GroupError> {
    if (SESSION_TIMEOUT_MIN..=SESSION_TIMEOUT_MAX).contains(&timeout) {
        Ok(())
    } else {
        Err(GroupError::SessionTimeout)
    }
}

fn leave_request(slot: &ConsumerSlot) -> Request {
    Request::Leave(LeaveRequest {
        group: slot.group.clone(),
        members: vec![LeavingMember {
            member: None,
            instance: Some(slot.consumer.clone()),
        }],
    })
}

fn updated(
    slot: &ConsumerSlot,
    membership: &Arc<Membership>,
    alive: HeartbeatReply,
) -> Arc<Membership> {
    let partitions = alive.partitions.unwrap_or_default();
    if alive.generation == membership.generation && partitions == membership.partitions {
        return Arc::clone(membership);
    }
    slot.remember(Membership {
        generation: alive.generation,
        partitions,
        ..Membership::clone(membership)
    })
}
