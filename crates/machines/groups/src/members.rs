//! A group's members, with running totals over them.

use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{Instant, PartitionId};
use sorted::{Entry, SortedMap};

use crate::consumer_protocol::is_standard_assignor;
use crate::member::{Member, PendingMemberRequest};
use crate::{
    Assignment, CallId, Error, InstanceId, JoinRequest, MemberId, MemberSubscription,
    ReconcilingMember,
};

/// All members of a group. Every change goes through this type, which keeps the totals correct.
#[derive(Debug, Default)]
pub(crate) struct Members {
    by_id: SortedMap<MemberId, Member>,
    statics: SortedMap<InstanceId, MemberId>,
    /// The number of `ByClient` members that support each protocol.
    offers: SortedMap<Arc<str>, usize>,
    by_client: usize,
    reconciling: usize,
    joining: usize,
    bytes: usize,
    /// The sum of [`Member::memory`].
    memory: usize,
}

impl Members {
    pub(crate) fn get(&self, id: &MemberId) -> Option<&Member> {
        self.by_id.get(id)
    }

    /// Returns the state of a reconciling member.
    pub(crate) fn state_of(&self, id: &MemberId) -> Option<&Arc<ReconcilingMember>> {
        self.get(id)?.state()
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

    pub(crate) const fn reconciling(&self) -> usize {
        self.reconciling
    }

    /// Returns the number of members that a rebalance waits for.
    pub(crate) fn rejoining(&self) -> usize {
        self.len() - self.reconciling
    }

    /// Returns true if a cooperative member still has revoked partitions to give up. The next rebalance reassigns them.
    pub(crate) fn has_revoked(&self) -> bool {
        self.by_client > 0 && self.iter().any(|it| !it.revoked.is_empty())
    }

    /// Returns true if partition *n* of a topic and of all its predecessors must go to the same member.
    ///
    /// That is the case if the coordinator assigns partitions to Kafka clients, which see them as one partition.
    pub(crate) fn shares_chains(&self) -> bool {
        self.is_mixed() || self.reconciling > 0
    }

    /// Returns true if any member is `ByServer`, so that the coordinator must compute the assignment.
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

    /// Like [`Self::check`], but also refuses a reconciling member. Used for the requests that only non-reconciling
    /// members send.
    pub(crate) fn check_rejoining(
        &self,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), Error> {
        self.check(member, instance)?;
        self.state_of(member)
            .map_or(Ok(()), |_| Err(Error::UnknownMember))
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
    pub(crate) fn update(&mut self, id: &MemberId, join: JoinRequest) {
        let Some(old) = self.remove(id) else { return };
        let mut member = Member::new(
            old.id,
            JoinRequest {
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

    /// Replaces the state of a reconciling member. Returns the deadline by which it must give up revoked partitions. A
    /// further revocation does not extend a running deadline.
    pub(crate) fn set_state(
        &mut self,
        id: &MemberId,
        state: Arc<ReconcilingMember>,
        now: Instant,
    ) -> Option<Instant> {
        let old = self.remove(id)?;
        let mut member = Member::reconciling(old.id, state, now);
        member.expires = old.expires;
        let mut revoke_by = None;
        if let Some((new, old)) = member.reconciliation.as_mut().zip(old.reconciliation) {
            revoke_by = new.revoke_by.map(|it| old.revoke_by.unwrap_or(it));
            new.revoke_by = revoke_by;
            new.matched_at = old.matched_at;
        }
        self.insert(member);
        revoke_by
    }

    pub(crate) fn set_target(&mut self, id: &MemberId, target: Arc<[PartitionId]>) {
        if let Some(member) = self.by_id.get_mut(id) {
            self.memory -= member.memory();
            let changed = member
                .reconciliation
                .as_mut()
                .filter(|it| it.state.target != target);
            if let Some(reconciliation) = changed {
                Arc::make_mut(&mut reconciliation.state).target = target;
            }
            self.memory += member.memory();
        }
    }

    pub(crate) fn set_matched_at(&mut self, id: &MemberId, revision: u64) {
        let member = self.by_id.get_mut(id);
        if let Some(reconciliation) = member.and_then(|it| it.reconciliation.as_mut()) {
            reconciliation.matched_at = revision;
        }
    }

    pub(crate) fn set_revoked(&mut self, id: &MemberId, revoked: Arc<[PartitionId]>) {
        if let Some(member) = self.by_id.get_mut(id) {
            member.revoked = revoked;
        }
    }

    /// Sets the event that a member waits for. Returns the token of the member's earlier join or sync, if that was
    /// still pending.
    pub(crate) fn set_waiting(
        &mut self,
        id: &MemberId,
        waiting: PendingMemberRequest,
    ) -> Option<CallId> {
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
        self.reconciling += usize::from(member.reconciliation.is_some());
        self.by_client += usize::from(!member.subscription.is_by_server());
        for (name, _) in member.subscription.protocols() {
            *self.offers.entry(name.clone()).or_insert(0) += 1;
        }
    }

    fn discount(&mut self, member: &Member) {
        self.bytes -= member.size();
        self.memory -= member.memory();
        self.joining -= usize::from(member.is_joining());
        self.reconciling -= usize::from(member.reconciliation.is_some());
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
