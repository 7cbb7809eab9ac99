//! Handles join requests.

use alloc::sync::Arc;

use model::Instant;
use model::limits::{GROUP_BYTES_MAX, GROUP_MEMBER_BYTES_MAX};

use super::{Context, Group, State};
use crate::member::{MEMBER_BYTES, Member, PendingMemberRequest};
use crate::{
    Assignment, CallId, CandidateMember, Error, GroupReply, JoinReply, JoinRequest, MemberId,
    MemberSubscription,
};

impl Group {
    /// Handles a join. A refused join changes nothing, except that it may reserve a member id.
    pub(crate) fn join(&mut self, cx: &mut Context<'_>, token: CallId, join: JoinRequest) {
        if let Err(error) = self.try_join(cx, token, join) {
            cx.out.refuse(token, error);
        }
    }

    fn try_join(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        mut join: JoinRequest,
    ) -> Result<(), Error> {
        check_limits(cx, &join)?;
        join.subscription = join.subscription.deduplicated();
        let replaced = join
            .instance
            .as_ref()
            .and_then(|i| self.members.of_instance(i))
            .cloned();
        match (join.member.clone(), replaced) {
            (None, Some(old)) => self.replace_static(cx, token, &old, join),
            (None, None) => self.join_new(cx, token, join),
            (Some(id), _) if self.reserved.contains_key(&id) => {
                self.admit_join(cx, &join, None)?;
                self.reserved.remove(&id);
                self.add(cx, token, id, join);
                Ok(())
            }
            (Some(id), _) => self.join_again(cx, token, &id, join),
        }
    }

    fn join_new(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        join: JoinRequest,
    ) -> Result<(), Error> {
        if self.members.len() + self.reserved.len() >= cx.options.members_max {
            return Err(Error::GroupFull);
        }
        self.admit_join(cx, &join, None)?;
        let id = cx.ids.next(join.instance.as_ref(), &join.client);
        if join.member_id_required && join.instance.is_none() {
            let until = cx.now.after(join.session_timeout);
            self.reserved.insert(id.clone(), until);
            self.note_user(cx, &id);
            self.wake_at(until);
            return Err(Error::MemberIdRequired(id));
        }
        self.add(cx, token, id, join);
        Ok(())
    }

    fn add(&mut self, cx: &mut Context<'_>, token: CallId, id: MemberId, join: JoinRequest) {
        self.members.insert(Member::new(id.clone(), join));
        self.note_user(cx, &id);
        self.prepare(cx);
        self.delay_initial(cx);
        self.wait(cx, &id, PendingMemberRequest::Join(token));
        self.complete_if_joined(cx);
    }

    fn join_again(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        id: &MemberId,
        join: JoinRequest,
    ) -> Result<(), Error> {
        self.members.check_rejoining(id, join.instance.as_ref())?;
        self.admit_join(cx, &join, Some(id))?;
        let unchanged = self
            .members
            .get(id)
            .is_some_and(|m| m.subscription == join.subscription);
        let answered_at_once = match self.state {
            State::Completing { .. } => unchanged,
            // When the leader rejoins a stable group, it is requesting a rebalance.
            State::Stable => unchanged && !self.is_leading_client(id),
            State::Empty { .. } | State::Preparing { .. } => false,
        };
        self.members.update(id, join);
        self.note_user(cx, id);
        if answered_at_once {
            self.wait(cx, id, PendingMemberRequest::No);
            self.renew_session(id, cx.now);
            self.reply_joined(cx, token, id, false);
        } else {
            self.prepare(cx);
            self.wait(cx, id, PendingMemberRequest::Join(token));
            self.complete_if_joined(cx);
        }
        Ok(())
    }

    /// Replaces a static member by a new process with the same instance id, and fences the old process.
    fn replace_static(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        old: &MemberId,
        join: JoinRequest,
    ) -> Result<(), Error> {
        self.admit_join(cx, &join, Some(old))?;
        let led = self.is_leading_client(old);
        let Some(before) = self.members.remove(old) else {
            return Err(Error::UnknownMember);
        };
        if let Some(parked) = before.waiting.token() {
            cx.out.refuse(parked, Error::FencedInstance);
        }

        let same_subscription = before.reconciliation.is_none()
            && before.subscription.topics() == join.subscription.topics()
            && before.subscription.is_by_server() == join.subscription.is_by_server();

        let new = cx.ids.next(join.instance.as_ref(), &join.client);
        let mut member = Member::new(new.clone(), join);
        member.assignment = match before.reconciliation {
            // The new process has no partition until the rebalance ends.
            Some(_) => Assignment::Partitions(Arc::default()),
            None => before.assignment,
        };
        self.members.insert(member);
        self.note_user(cx, &new);
        if self.leader.as_ref() == Some(old) {
            self.leader = Some(new.clone());
        }

        // Partitions that the old process had yet to give up (`revoked`) are assigned to no member. Only a rebalance
        // assigns them, so in that case the new process cannot simply keep the old assignment.
        let keeps_assignment = same_subscription && before.revoked.is_empty();
        if self.state == State::Stable && keeps_assignment && self.vote() == self.protocol {
            let answer = self.joined(&new, led);
            let ticket = self.store(cx, [(token, answer)].into());
            self.wait(cx, &new, PendingMemberRequest::Write(ticket));
        } else {
            self.prepare(cx);
            self.wait(cx, &new, PendingMemberRequest::Join(token));
            self.complete_if_joined(cx);
        }

        Ok(())
    }

    fn admit_join(
        &mut self,
        cx: &mut Context<'_>,
        join: &JoinRequest,
        replaced: Option<&MemberId>,
    ) -> Result<(), Error> {
        self.check_room(cx, &join.subscription, join.size(), replaced)?;
        self.reserve_partitions(cx, &join.subscription, false, replaced)
    }

    /// Checks that the joining member's protocols are compatible and its metadata fits. `except` is the member it
    /// replaces.
    pub(super) fn check_room(
        &self,
        cx: &mut Context<'_>,
        subscription: &MemberSubscription,
        size: usize,
        except: Option<&MemberId>,
    ) -> Result<(), Error> {
        if !self.members.is_compatible(subscription, except) {
            return Err(Error::InconsistentProtocol);
        }

        let replaced = except.and_then(|id| self.members.get(id));
        let freed = replaced.map_or(0, Member::size);
        let bytes = self.members.bytes() - freed + size;
        if bytes > GROUP_BYTES_MAX {
            return Err(Error::GroupFull);
        }

        let before = freed + replaced.map_or(0, |it| it.subscription.entry_memory());
        let growth = (size + subscription.entry_memory()).saturating_sub(before);
        cx.room.take(growth + except.map_or(MEMBER_BYTES, |_| 0))
    }

    pub(super) fn joined(&self, id: &MemberId, skip_assignment: bool) -> GroupReply {
        let member = self.members.get(id);
        let leads = self.is_leading_client(id);
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let candidate = |member: &Member| CandidateMember {
            member: member.id.clone(),
            instance: member.instance.clone(),
            metadata: member.subscription.metadata(protocol),
        };
        GroupReply::Joined(JoinReply {
            member: id.clone(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_else(|| id.clone()),
            members: if leads {
                self.members.iter().map(candidate).collect()
            } else {
                [].into()
            },
            skip_assignment,
            partitions: member.and_then(|member| member.assignment.partitions().cloned()),
        })
    }

    /// Sends the join response once the membership is persisted.
    fn reply_joined(&mut self, cx: &mut Context<'_>, token: CallId, id: &MemberId, skip: bool) {
        let answer = self.joined(id, skip);
        if let Some(ticket) = self.unwritten {
            self.wait(cx, id, PendingMemberRequest::Write(ticket));
        }
        cx.out.reply_after(self.unwritten, (token, answer));
    }

    /// Sets the event that a member's pending join or sync waits for. If the member has an earlier request pending,
    /// that one fails with `RebalanceInProgress`.
    pub(super) fn wait(
        &mut self,
        cx: &mut Context<'_>,
        id: &MemberId,
        waiting: PendingMemberRequest,
    ) {
        if let Some(given_up) = self.members.set_waiting(id, waiting) {
            cx.out.refuse(given_up, Error::RebalanceInProgress);
        }
    }

    pub(super) fn renew_session(&mut self, id: &MemberId, now: Instant) {
        if let Some(expires) = self.members.touch(id, now) {
            self.wake_at(expires);
        }
    }
}

fn check_limits(cx: &Context<'_>, join: &JoinRequest) -> Result<(), Error> {
    let allowed = cx.options.session_timeout_min..=cx.options.session_timeout_max;
    if !allowed.contains(&join.session_timeout) {
        return Err(Error::InvalidSessionTimeout);
    }
    let lacks_protocol =
        join.subscription.protocols().is_empty() || join.subscription.protocol_type().is_empty();
    if !join.subscription.is_by_server() && lacks_protocol {
        return Err(Error::InconsistentProtocol);
    }
    if join.subscription.is_within_limits() && join.size() <= GROUP_MEMBER_BYTES_MAX {
        Ok(())
    } else {
        Err(Error::TooLarge)
    }
}
