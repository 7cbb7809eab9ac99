//! Per-consumer state that is kept between requests.
//!
//! A slot caches the consumer's last known membership. The state machine is authoritative, so a lost or stale slot only
//! costs an extra request to the machine.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use broker_api::Origin;
use broker_api::error::GroupError;
use groups::{Error, GroupName, InstanceId, MemberFence, MemberId};
use model::limits::{GROUP_TOPICS_PER_MEMBER_MAX, SESSION_TIMEOUT_MAX};
use model::{Instant, PartitionId, TopicName};
use parking_lot::Mutex;
use sorted::{Order as _, SortedMap, SortedSet};
use tokio::sync::Notify;

use super::error::refused;
use super::order::{RecentLeaves, RequestOrder};

/// The memory of a [`ConsumerSlot`] with few topics, including the consumer's entry in the `DeliveryTracker`.
///
/// It is also the unit of a slot's *weight*: a slot weighs 1, plus 1 for each further `SLOT_BYTES` that its topics and
/// partitions take.
const SLOT_BYTES: usize = 5 << 10;
/// A lower bound on the memory that the groups' budget charges for a member, per unit of its slot's weight (see
/// [`SLOT_BYTES`]).
///
/// It converts freed memory into the weight of the sessions that may have ended.
const COUNTED_BYTES_PER_WEIGHT: usize = 1 << 10;
/// The memory of a topic in a set, besides its name.
const TOPIC_BYTES: usize = 56;

#[derive(Debug, Default)]
pub(super) struct ConsumerSlots {
    groups: Mutex<SortedMap<GroupName, GroupSlots>>,
    leaves: Mutex<RecentLeaves>,
    /// A countdown to the next eviction scan, in units of slot weight. It decreases when slots are added or grow, and
    /// when sessions may have ended.
    until_eviction: AtomicUsize,
}

#[derive(Debug, Default)]
struct GroupSlots {
    changed: Arc<Notify>,
    beginning: Arc<tokio::sync::Mutex<()>>,
    consumers: SortedMap<InstanceId, Arc<ConsumerSlot>>,
    /// The earliest moment at which a consumer subscribed, or polled several topics.
    origin: Option<Origin>,
}

/// The signal and the lock that the consumers of one group share.
#[derive(Default)]
struct GroupSignals {
    changed: Arc<Notify>,
    beginning: Arc<tokio::sync::Mutex<()>>,
}

impl GroupSlots {
    fn shared(&self) -> GroupSignals {
        GroupSignals {
            changed: Arc::clone(&self.changed),
            beginning: Arc::clone(&self.beginning),
        }
    }
}

#[derive(Debug)]
pub(super) struct ConsumerSlot {
    pub(super) group: GroupName,
    pub(super) consumer: InstanceId,
    /// Notified when a member joins or leaves the group, or a topic changes.
    pub(super) changed: Arc<Notify>,
    /// Held while the group's initial offsets in a topic are committed.
    pub(super) beginning: Arc<tokio::sync::Mutex<()>>,
    pub(super) joining: Arc<tokio::sync::Mutex<()>>,
    /// Serializes the consumer's commits, because a commit is invisible to the next one until it is stored.
    pub(super) committing: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The last known membership; `None` if the consumer is not known to be a member.
    membership: Option<Arc<Membership>>,
    /// True once the consumer has left, so that a poll that is still waiting does not rejoin.
    has_left: bool,
    /// For a temporary slot, the order of its request. `None` if the client's node runs an older release.
    request: Option<RequestOrder>,
    subscription_epoch: SubscriptionEpoch,
    last_active: Instant,
    /// Topics that did not exist yet when the consumer subscribed to them.
    subscribed_early: SortedSet<TopicName>,
}

/// A counter that changes when a consumer replaces its subscription and thereby drops topics. A poll from an older
/// epoch must not rejoin: it may belong to a crashed process, and would restore topics that the new process never
/// reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SubscriptionEpoch(u32);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Membership {
    pub(super) member: MemberId,
    pub(super) generation: u32,
    pub(super) session_timeout: Duration,
    pub(super) topics: SortedSet<TopicName>,
    /// Sorted.
    pub(super) partitions: Arc<[PartitionId]>,
}

impl ConsumerSlots {
    /// Returns a known consumer's slot, or else a temporary slot that is not stored.
    pub(super) fn known(
        &self,
        group: &GroupName,
        consumer: &InstanceId,
        request: Option<RequestOrder>,
        now: Instant,
    ) -> Arc<ConsumerSlot> {
        let groups = self.groups.lock();
        let slots = groups.get(group);
        match slots.and_then(|slots| slots.consumers.get(consumer)) {
            Some(slot) => Arc::clone(slot),
            None => {
                let shared = slots.map(GroupSlots::shared).unwrap_or_default();
                let mut slot = ConsumerSlot::new(group, consumer, shared, now);
                slot.state.get_mut().request = request;
                Arc::new(slot)
            }
        }
    }

    /// Bars the consumer's earlier requests from joining, even those that have not arrived yet.
    pub(super) fn note_leave(&self, group: &GroupName, consumer: &InstanceId, leave: RequestOrder) {
        self.leaves.lock().record(group, consumer, leave);
    }

    /// Returns the stored slot of a consumer, and creates it if necessary. `known` is the slot that the request began
    /// with. If the consumer has left since, returns `known` instead, so that the request cannot rejoin.
    pub(super) fn stored(&self, known: &Arc<ConsumerSlot>, now: Instant) -> Arc<ConsumerSlot> {
        let group = &known.group;
        let consumer = &known.consumer;
        let mut groups = self.groups.lock();

        // Checked under the lock, so that a leave that is recorded later finds the new slot.
        let request = known.state.lock().request;
        if request.is_some_and(|it| self.leaves.lock().has_left_since(group, consumer, it)) {
            known.leave();
        }
        if known.has_left() {
            return Arc::clone(known);
        }

        let slots = groups.entry(group.clone()).or_default();
        let shared = slots.shared();
        let new = || {
            self.note_growth(1);
            Arc::new(ConsumerSlot::new(group, consumer, shared, now))
        };
        let slot = slots.consumers.entry(consumer.clone()).or_insert_with(new);
        slot.state.lock().last_active = now;
        Arc::clone(slot)
    }

    /// Reduces the countdown to the next eviction scan by the weight of the topics that a consumer has joined with.
    pub(super) fn note_join(&self, topics: &SortedSet<TopicName>) {
        // Count the topics twice, because the slot may also list them in `subscribed_early`.
        self.note_growth(2 * bytes_of(topics) / SLOT_BYTES);
    }

    /// Makes the next call of [`Self::evict`] scan the slots.
    ///
    /// [`Self::note_freed`] misses the sessions that end without freeing memory, because the group keeps the expired
    /// member to accept its commits.
    pub(super) fn request_eviction(&self) {
        self.until_eviction.store(0, Relaxed);
    }

    /// Brings the next eviction scan closer after the groups have freed memory.
    ///
    /// Freed memory means that sessions may have ended. The memory budget no longer counts their slots, so only
    /// eviction limits them.
    pub(super) fn note_freed(&self, bytes: usize) {
        if bytes >= COUNTED_BYTES_PER_WEIGHT {
            self.note_growth(bytes / COUNTED_BYTES_PER_WEIGHT);
        }
    }

    /// Records that a consumer began at `origin`. Returns the earliest origin since the group last had no consumers.
    pub(super) fn earliest_origin(&self, group: &GroupName, origin: Origin) -> Origin {
        let mut groups = self.groups.lock();
        let Some(slots) = groups.get_mut(group) else {
            return origin;
        };
        *slots
            .origin
            .insert(slots.origin.map_or(origin, |it| it.min(origin)))
    }

    /// Wakes the waiting polls of a group, so that they notice a rebalance at once.
    pub(super) fn notify(&self, group: &GroupName) {
        if let Some(slots) = self.groups.lock().get(group) {
            slots.changed.notify_waiters();
        }
    }

    pub(super) fn notify_all(&self) {
        let groups = self.groups.lock();
        groups
            .values()
            .for_each(|slots| slots.changed.notify_waiters());
    }

    pub(super) fn remove(&self, slot: &ConsumerSlot) {
        slot.state.lock().membership = None;
        let mut groups = self.groups.lock();
        let Some(slots) = groups.get_mut(&slot.group) else {
            return;
        };
        let known = slots.consumers.get(&slot.consumer);
        if known.is_some_and(|known| std::ptr::eq(&**known, slot)) {
            slots.consumers.remove(&slot.consumer);
        }
        if slots.consumers.is_empty() {
            groups.remove(&slot.group);
        }
    }

    #[cfg(feature = "testing")]
    pub(super) fn count(&self) -> usize {
        let groups = self.groups.lock();
        groups.values().map(|slots| slots.consumers.len()).sum()
    }

    /// Removes and returns the slots whose sessions have ended, except the most recently active ones up to a total
    /// weight of `kept`. Does nothing until enough slots were added or have ended to justify a scan.
    pub(super) fn evict(&self, now: Instant, kept: usize) -> Vec<Arc<ConsumerSlot>> {
        if self.until_eviction.load(Relaxed) > 0 {
            return Vec::new();
        }

        let groups = self.groups.lock();
        let mut ended = Vec::new();
        let mut live_weight = 0;
        for slot in groups.values().flat_map(|it| it.consumers.values()) {
            let state = slot.state.lock();
            let session = state.membership.as_ref().map(|it| it.session_timeout);
            let is_unused = Arc::strong_count(slot) == 1;
            if is_unused && now.since(state.last_active) >= session.unwrap_or_default() {
                ended.push((state.last_active, state.weight(), Arc::clone(slot)));
            } else {
                live_weight += state.weight();
            }
        }

        ended.order_by(|a, b| a.0.cmp(&b.0));
        let mut room = kept;
        while let Some((_, weight, _)) = ended.pop_if(|it| it.1 <= room) {
            room -= weight;
        }
        self.until_eviction
            .store(kept.max(live_weight + kept - room) / 4, Relaxed);
        drop(groups);

        ended
            .into_iter()
            .map(|(_, _, slot)| slot)
            .inspect(|it| self.remove(it))
            .collect()
    }

    /// Drops unused slots that have been idle for longer than the maximum session timeout, unless they are `needed`.
    pub(super) fn forget_silent(&self, now: Instant, needed: impl Fn(&ConsumerSlot) -> bool) {
        let is_recent = |slot: &Arc<ConsumerSlot>| {
            Arc::strong_count(slot) > 1
                || now.since(slot.state.lock().last_active) < SESSION_TIMEOUT_MAX
        };
        let mut groups = self.groups.lock();
        groups.retain(|_, slots| {
            slots
                .consumers
                .retain(|_, slot| is_recent(slot) || needed(slot));
            !slots.consumers.is_empty()
        });
    }

    fn note_growth(&self, weight: usize) {
        let left = self.until_eviction.load(Relaxed).saturating_sub(weight);
        self.until_eviction.store(left, Relaxed);
    }
}

impl ConsumerSlot {
    fn new(group: &GroupName, consumer: &InstanceId, shared: GroupSignals, now: Instant) -> Self {
        Self {
            group: group.clone(),
            consumer: consumer.clone(),
            changed: shared.changed,
            beginning: shared.beginning,
            committing: tokio::sync::Mutex::default(),
            joining: Arc::default(),
            state: Mutex::new(State {
                membership: None,
                has_left: false,
                request: None,
                subscription_epoch: SubscriptionEpoch(0),
                last_active: now,
                subscribed_early: SortedSet::new(),
            }),
        }
    }

    pub(super) fn membership(&self) -> Option<Arc<Membership>> {
        self.state.lock().membership.clone()
    }

    /// Returns `topics` together with the topics that the consumer has already subscribed to.
    pub(super) fn topics_with(&self, mut topics: SortedSet<TopicName>) -> SortedSet<TopicName> {
        topics.extend(self.membership().iter().flat_map(|it| &it.topics).cloned());
        topics
    }

    pub(super) fn subscription_epoch(&self) -> SubscriptionEpoch {
        self.state.lock().subscription_epoch
    }

    /// Starts a new subscription epoch if the consumer has a topic that is not in `topics`.
    pub(super) async fn begin_subscribe(&self, topics: &SortedSet<TopicName>) {
        // A join in progress may still add topics.
        let _joining = self.joining.lock().await;
        let mut state = self.state.lock();
        let known = state.membership.as_ref();
        if known.is_some_and(|known| !known.topics.is_subset(topics)) {
            state.subscription_epoch.0 = state.subscription_epoch.0.wrapping_add(1);
        }
    }

    /// Records that the consumer subscribed to a topic before that topic existed.
    pub(super) fn mark_subscribed_early(&self, topic: &TopicName) {
        let early = &mut self.state.lock().subscribed_early;
        if early.len() < GROUP_TOPICS_PER_MEMBER_MAX {
            early.insert(topic.clone());
        }
    }

    pub(super) fn subscribed_early(&self, topic: &TopicName) -> bool {
        self.state.lock().subscribed_early.contains(topic)
    }

    /// Marks the consumer as having left. If it joins again, it gets a new slot.
    pub(super) fn leave(&self) {
        self.state.lock().has_left = true;
    }

    pub(super) fn has_left(&self) -> bool {
        self.state.lock().has_left
    }

    /// Drops a membership that the state machine rejected, unless another request has cached a newer one.
    pub(super) fn forget(&self, refused: &Membership) {
        let mut state = self.state.lock();
        let same = |known: &Arc<Membership>| {
            known.member == refused.member && known.generation == refused.generation
        };
        state.membership.take_if(|known| same(known));
    }

    pub(super) fn remember(&self, membership: Membership) -> Arc<Membership> {
        let membership = Arc::new(membership);
        let mut state = self.state.lock();
        (state.subscribed_early).retain(|it| membership.topics.contains(it));
        state.membership = Some(Arc::clone(&membership));
        membership
    }

    pub(super) fn fence(&self, membership: &Membership) -> MemberFence {
        MemberFence {
            member: membership.member.clone(),
            instance: Some(self.consumer.clone()),
            generation: membership.generation,
        }
    }

    pub(super) fn refused(&self, error: &Error) -> GroupError {
        refused(error, self.group.as_str(), self.consumer.as_str())
    }
}

impl State {
    fn weight(&self) -> usize {
        let membership = self.membership.as_ref();
        let held = membership.map_or(0, |it| bytes_of(&it.topics) + size_of_val(&*it.partitions));
        1 + (held + bytes_of(&self.subscribed_early)) / SLOT_BYTES
    }
}

fn bytes_of(topics: &SortedSet<TopicName>) -> usize {
    topics
        .iter()
        .map(|it| TOPIC_BYTES + it.as_str().len())
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A late rejection of an old membership must not drop a newer one that another request has cached.
    #[test]
    fn a_late_rejection_keeps_a_newer_membership() {
        let group = "g".parse().unwrap();
        let consumer = "one".parse().unwrap();
        let slot = ConsumerSlots::default().known(&group, &consumer, None, Instant::ZERO);
        let membership = |generation| Membership {
            member: "member".parse().unwrap(),
            generation,
            session_timeout: Duration::from_secs(30),
            topics: SortedSet::new(),
            partitions: Arc::new([]),
        };
        let old = slot.remember(membership(1));
        let new = slot.remember(membership(2));
        slot.forget(&old);
        assert_eq!(slot.membership(), Some(Arc::clone(&new)));
        slot.forget(&new);
        assert_eq!(slot.membership(), None);
    }

    #[test]
    fn a_slot_forgets_the_missing_topics_that_its_consumer_has_given_up() {
        let group = "g".parse().unwrap();
        let consumer = "one".parse().unwrap();
        let slot = ConsumerSlots::default().known(&group, &consumer, None, Instant::ZERO);
        let [kept, dropped] = ["a", "b"].map(|it| it.parse::<TopicName>().unwrap());
        slot.mark_subscribed_early(&kept);
        slot.mark_subscribed_early(&dropped);
        slot.remember(Membership {
            member: "member".parse().unwrap(),
            generation: 1,
            session_timeout: Duration::from_secs(30),
            topics: [kept.clone()].into(),
            partitions: Arc::new([]),
        });
        assert!(slot.subscribed_early(&kept) && !slot.subscribed_early(&dropped));
    }
}
