//! A group's members, with running totals over them.

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::limits::REBALANCE_TIMEOUT_MAX;
use model::{Instant, PartitionId};

use crate::consumer_protocol::is_standard_assignor;
use crate::{
    Assignment, CallId, Error, InstanceId, Join, MemberDescription, MemberId, MemberSubscription,
    StoredMember, WriteId,
};

/// The memory of a member apart from its subscription and assignment: its ids, and its entries in B-trees.
pub(crate) const MEMBER_BYTES: usize = 1536;

#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) id: MemberId,
    pub(crate) instance: Option<InstanceId>,
    client: Arc<str>,
    host: Arc<str>,
    pub(crate) session_timeout: Duration,
    pub(crate) rebalance_timeout: Duration,
    pub(crate) subscription: MemberSubscription,
    pub(crate) assignment: Assignment,
    /// The partitions that a cooperative member of a mixed group reads until it has seen its assignment. Sorted.
    pub(crate) revoked: Arc<[PartitionId]>,
    pub(crate) waiting: Waiting,
    /// The session deadline. It does not apply while the member waits for a reply.
    pub(crate) expires: Instant,
}

/// The event that a member's parked request waits for. A waiting member cannot send heartbeats, so its session does not
/// expire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Waiting {
    /// No parked request, so the session timer runs.
    No,
    /// The end of the join phase.
    Join(CallId),
    /// The leader's assignment.
    Sync(CallId),
    /// The completion of this write. The reply is already queued.
    Write(WriteId),
}

impl Waiting {
    /// Returns the token of a parked request that has no reply queued yet.
    pub(crate) const fn token(self) -> Option<CallId> {
        match self {
            Self::Join(token) | Self::Sync(token) => Some(token),
            Self::No | Self::Write(_) => None,
        }
    }
}

impl Member {
    pub(crate) fn new(id: MemberId, join: Join) -> Self {
        Self {
            id,
            instance: join.instance,
            client: join.client,
            host: join.host,
            session_timeout: join.session_timeout,
            rebalance_timeout: join.rebalance_timeout.min(REBALANCE_TIMEOUT_MAX),
            subscription: join.subscription,
            assignment: Assignment::None,
            revoked: Arc::default(),
            waiting: Waiting::No,
            expires: Instant::ZERO,
        }
    }

    pub(crate) fn restore(stored: &StoredMember, now: Instant) -> Self {
        Self {
            id: stored.member.clone(),
            instance: stored.instance.clone(),
            client: stored.client.clone(),
            host: stored.host.clone(),
            session_timeout: stored.session_timeout,
            rebalance_timeout: stored.rebalance_timeout,
            subscription: stored.subscription.clone(),
            assignment: stored.assignment.clone(),
            revoked: Arc::default(),
            waiting: Waiting::No,
            expires: now.after(stored.session_timeout),
        }
    }

    pub(crate) fn store(&self) -> StoredMember {
        StoredMember {
            member: self.id.clone(),
            instance: self.instance.clone(),
            client: self.client.clone(),
            host: self.host.clone(),
            session_timeout: self.session_timeout,
            rebalance_timeout: self.rebalance_timeout,
            subscription: self.subscription.clone(),
            assignment: self.assignment.clone(),
        }
    }

    pub(crate) fn describe(&self, protocol: Option<&str>) -> MemberDescription {
        MemberDescription {
            member: self.id.clone(),
            instance: self.instance.clone(),
            client: self.client.clone(),
            host: self.host.clone(),
            topics: self.subscription.topics().clone(),
            metadata: protocol
                .map(|name| self.subscription.metadata(name))
                .unwrap_or_default(),
            assignment: self.assignment.clone(),
        }
    }

    pub(crate) fn is_assigned_any(&self, mut wanted: impl Iterator<Item = PartitionId>) -> bool {
        let assigned = self.assignment.partitions();
        assigned.is_some_and(|assigned| wanted.any(|it| assigned.binary_search(&it).is_ok()))
    }

    pub(crate) const fn is_joining(&self) -> bool {
        matches!(self.waiting, Waiting::Join(_))
    }

    pub(crate) fn is_expired(&self, now: Instant) -> bool {
        self.waiting == Waiting::No && self.expires <= now
    }

    /// Returns the approximate stored size, like [`Join::size`].
    pub(crate) fn size(&self) -> usize {
        self.client.len() + self.host.len() + self.subscription.size()
    }

    pub(crate) fn memory(&self) -> usize {
        let assigned = match &self.assignment {
            Assignment::None => 0,
            Assignment::Opaque(bytes) => bytes.len(),
            Assignment::Partitions(partitions) => size_of_val(&**partitions),
        };
        MEMBER_BYTES + self.size() + assigned
    }
}

/// All members of a group. Every change goes through this type, which keeps the totals correct.
#[derive(Debug, Default)]
pub(crate) struct Members {
    by_id: BTreeMap<MemberId, Member>,
    statics: BTreeMap<InstanceId, MemberId>,
    /// The number of `ByClient` members that support each protocol.
    offers: BTreeMap<Arc<str>, usize>,
    by_client: usize,
    joining: usize,
    bytes: usize,
    /// The sum of [`Member::memory`].
    memory: usize,
}

impl Members {
    pub(crate) fn get(&self, id: &MemberId) -> Option<&Member> {
        self.by_id.get(id)
    }

    pub(crate) fn of_instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        self.statics.get(instance)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Member> {
        self.by_id.values()
    }

    pub(crate) fn ids_where(&self, chosen: impl Fn(&Member) -> bool) -> Vec<MemberId> {
        self.iter()
            .filter(|member| chosen(member))
            .map(|member| member.id.clone())
            .collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) const fn memory(&self) -> usize {
        self.memory
    }

    pub(crate) const fn joining(&self) -> usize {
        self.joining
    }

    /// Returns true if any member is `ByServer`, so that the coordinator must assign.
    pub(crate) fn needs_server_assignment(&self) -> bool {
        self.by_client < self.len()
    }

    pub(crate) fn is_mixed(&self) -> bool {
        self.by_client > 0 && self.needs_server_assignment()
    }

    /// Returns the protocols that all `ByClient` members support. In a mixed group, only standard assignors count.
    pub(crate) fn common_protocols(&self) -> impl Iterator<Item = &Arc<str>> {
        self.offers
            .iter()
            .filter(|(_, count)| **count == self.by_client)
            .map(|(name, _)| name)
            .filter(|name| !self.is_mixed() || is_standard_assignor(name))
    }

    /// Returns true if `subscription` shares a protocol with all members other than `except`. If the group would
    /// be mixed, that protocol must be a standard assignor.
    pub(crate) fn is_compatible(
        &self,
        subscription: &MemberSubscription,
        except: Option<&MemberId>,
    ) -> bool {
        let except = except.and_then(|id| self.get(id));
        let mut others = self.iter().filter(|m| except.is_none_or(|e| e.id != m.id));
        let Some(other) = others.next() else {
            return true;
        };
        if other.subscription.protocol_type() != subscription.protocol_type() {
            return false;
        }
        let mine = except.map_or(&[][..], |member| member.subscription.protocols());
        let of_except = |name: &str| usize::from(mine.iter().any(|(own, _)| **own == *name));
        let needed = self.by_client - usize::from(!mine.is_empty());
        let offered = |name: &str| self.offers.get(name).copied().unwrap_or(0) - of_except(name);
        let is_mixed =
            subscription.is_by_server() || needed < self.len() - usize::from(except.is_some());
        let is_usable =
            |name: &Arc<str>| offered(name) == needed && (!is_mixed || is_standard_assignor(name));
        if subscription.is_by_server() {
            needed == 0 || self.offers.keys().any(is_usable)
        } else {
            let mut protocols = subscription.protocols().iter();
            protocols.any(|(name, _)| is_usable(name))
        }
    }

    /// Checks that the member exists, and that `instance`, if given, belongs to it.
    pub(crate) fn check(
        &self,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), Error> {
        if let Some(instance) = instance {
            match self.of_instance(instance) {
                None => return Err(Error::UnknownMember),
                Some(current) if current != member => return Err(Error::FencedInstance),
                Some(_) => {}
            }
        }
        if self.by_id.contains_key(member) {
            Ok(())
        } else {
            Err(Error::UnknownMember)
        }
    }

    pub(crate) fn insert(&mut self, member: Member) {
        assert!(!self.by_id.contains_key(&member.id), "duplicate member id");
        if let Some(instance) = &member.instance {
            self.statics.insert(instance.clone(), member.id.clone());
        }
        self.count(&member);
        self.by_id.insert(member.id.clone(), member);
    }

    pub(crate) fn remove(&mut self, id: &MemberId) -> Option<Member> {
        let member = self.by_id.remove(id)?;
        if let Some(instance) = &member.instance {
            self.statics.remove(instance);
        }
        self.discount(&member);
        Some(member)
    }

    /// Updates a member from its rejoin request. Keeps its id, instance id and assignment.
    pub(crate) fn update(&mut self, id: &MemberId, join: Join) {
        let Some(old) = self.remove(id) else { return };
        let mut member = Member::new(
            old.id,
            Join {
                instance: old.instance,
                ..join
            },
        );
        member.assignment = old.assignment;
        member.revoked = old.revoked;
        member.waiting = old.waiting;
        member.expires = old.expires;
        self.insert(member);
    }

    pub(crate) fn set_assignment(&mut self, id: &MemberId, assignment: Assignment) {
        if let Some(member) = self.by_id.get_mut(id) {
            self.memory -= member.memory();
            member.assignment = assignment;
            self.memory += member.memory();
        }
    }

    pub(crate) fn set_revoked(&mut self, id: &MemberId, revoked: Arc<[PartitionId]>) {
        if let Some(member) = self.by_id.get_mut(id) {
            member.revoked = revoked;
        }
    }

    /// Sets what a member waits for. Returns the token of the parked request that this replaces.
    pub(crate) fn set_waiting(&mut self, id: &MemberId, waiting: Waiting) -> Option<CallId> {
        let member = self.by_id.get_mut(id)?;
        self.joining -= usize::from(member.is_joining());
        let before = core::mem::replace(&mut member.waiting, waiting);
        self.joining += usize::from(member.is_joining());
        before.token()
    }

    pub(crate) fn touch(&mut self, id: &MemberId, now: Instant) -> Option<Instant> {
        let member = self.by_id.get_mut(id)?;
        member.expires = now.after(member.session_timeout);
        Some(member.expires)
    }

    fn count(&mut self, member: &Member) {
        self.bytes += member.size();
        self.memory += member.memory();
        self.joining += usize::from(member.is_joining());
        self.by_client += usize::from(!member.subscription.is_by_server());
        for (name, _) in member.subscription.protocols() {
            *self.offers.entry(name.clone()).or_insert(0) += 1;
        }
    }

    fn discount(&mut self, member: &Member) {
        self.bytes -= member.size();
        self.memory -= member.memory();
        self.joining -= usize::from(member.is_joining());
        self.by_client -= usize::from(!member.subscription.is_by_server());
        for (name, _) in member.subscription.protocols() {
            if let Entry::Occupied(mut count) = self.offers.entry(name.clone()) {
                *count.get_mut() -= 1;
                if *count.get() == 0 {
                    count.remove();
                }
            }
        }
    }
}
