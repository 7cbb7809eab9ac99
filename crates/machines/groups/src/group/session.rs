//! Handles heartbeats, leave requests, session expiry and group deletion.

use alloc::vec::Vec;
use core::time::Duration;

use model::Instant;

use super::{Context, Group, State};
use crate::member::{Member, PendingMemberRequest};
use crate::{CallId, Error, GroupReply, LeaveRequest, LeavingMember, MemberFence, MemberId};

impl Group {
    pub(crate) fn heartbeat(&mut self, cx: &mut Context<'_>, token: CallId, fence: &MemberFence) {
        let result = self.try_heartbeat(cx, fence);
        cx.out.reply(token, result);
    }

    fn try_heartbeat(
        &mut self,
        cx: &Context<'_>,
        fence: &MemberFence,
    ) -> Result<GroupReply, Error> {
        self.check(fence)?;
        self.renew_session(&fence.member, cx.now);
        self.note_user(cx, &fence.member);
        match self.state {
            State::Preparing { .. } => Err(Error::RebalanceInProgress),
            State::Empty { .. } | State::Completing { .. } | State::Stable => {
                let member = self
                    .members
                    .get(&fence.member)
                    .ok_or(Error::UnknownMember)?;
                Ok(self.alive(member))
            }
        }
    }

    pub(crate) fn leave(&mut self, cx: &mut Context<'_>, token: CallId, leave: LeaveRequest) {
        let members_before = self.members.len();
        let mut results = Vec::with_capacity(leave.members.len());
        for departure in leave.members {
            let result = self.leave_one(cx, &departure);
            results.push((departure, result));
        }
        self.after_loss(cx, members_before);
        cx.out.reply(token, Ok(GroupReply::Left(results)));
    }

    fn leave_one(&mut self, cx: &mut Context<'_>, departure: &LeavingMember) -> Result<(), Error> {
        let instance = departure.instance.as_ref();
        let id = match (&departure.member, instance) {
            (Some(id), _) => id.clone(),
            (None, Some(name)) => self
                .members
                .of_instance(name)
                .cloned()
                .ok_or(Error::UnknownMember)?,
            (None, None) => return Err(Error::UnknownMember),
        };
        if self.members.get(&id).is_none() {
            self.users.remove(&id);
        }
        if self.reserved.remove(&id).is_some() {
            return Ok(());
        }
        self.members.check(&id, instance)?;
        self.remove(cx, &id);
        Ok(())
    }

    /// Removes a member, and fails its pending join or sync.
    pub(super) fn remove(&mut self, cx: &mut Context<'_>, id: &MemberId) {
        self.take_out(cx, id);
    }

    fn take_out(&mut self, cx: &mut Context<'_>, id: &MemberId) -> Option<Member> {
        let member = self.members.remove(id)?;
        self.users.remove(id);
        if let Some(token) = member.waiting.token() {
            cx.out.refuse(token, Error::UnknownMember);
        }
        Some(member)
    }

    fn after_loss(&mut self, cx: &mut Context<'_>, members_before: usize) {
        if self.members.len() < members_before {
            self.prepare(cx);
        }
        self.complete_if_joined(cx);
    }

    /// Expires reserved ids, sessions, rebalance deadlines and the retention of an empty group.
    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_>) {
        let members_before = self.members.len();
        self.reserved.retain(|_, until| *until > cx.now);
        for id in self.members.ids_where(|member| member.is_expired(cx.now)) {
            // Keep an expired member, so that its commits are still accepted, only if it polls through the coordinator.
            // Kafka clients rely on a refused commit to learn that they have lost their partitions.
            let member = self.take_out(cx, &id);
            if let Some(member) = member.filter(Member::reads_through_coordinator) {
                self.expired.add(self.generation, member);
            }
        }
        self.after_loss(cx, members_before);
        match self.state {
            State::Completing { deadline } if deadline <= cx.now => {
                self.give_up_waiting_for_leader(cx);
            }
            State::Empty { since } if since.after(retention(cx)) <= cx.now => {
                self.expire(cx);
            }
            _ => {}
        }
        self.wake = self.next_wake(cx);
    }

    pub(super) fn next_wake(&self, cx: &Context<'_>) -> Option<Instant> {
        let alive = self
            .members
            .iter()
            .filter(|member| member.waiting == PendingMemberRequest::No);
        let sessions = alive.map(Member::deadline);
        let state = match self.state {
            State::Empty { since } => Some(since.after(retention(cx))),
            State::Preparing { earliest, .. } if earliest > cx.now => Some(earliest),
            State::Preparing { deadline, .. } | State::Completing { deadline } => Some(deadline),
            State::Stable => None,
        };
        sessions
            .chain(self.reserved.values().copied())
            .chain(state)
            .min()
    }

    /// Deletes an expired group's state. If the write fails, it is retried after another retention period.
    fn expire(&mut self, cx: &mut Context<'_>) {
        self.state = State::Empty { since: cx.now };
        self.expired.forget();
        // The state machine does not know access rights, so it assumes that the group may read every topic. At worst,
        // this keeps the group too long, which loses no data.
        let awaited = self.reads(cx.topics, &cx.topics.waiting_for_groups, &|_, _| true);
        if self.staged.0.is_empty() && awaited.is_empty() {
            self.erase(cx, Vec::new());
        }
    }

    pub(crate) fn delete(&mut self, cx: &mut Context<'_>, token: CallId) {
        if self.members.is_empty() && self.reserved.is_empty() {
            self.expired.forget();
            self.erase(cx, [(token, GroupReply::Deleted)].into());
        } else {
            cx.out.refuse(token, Error::GroupNotEmpty);
        }
    }
}

/// Returns the retention time of an empty group. It is at least a second, so that a group does not expire again while
/// its deletion is in flight.
pub(super) fn retention(cx: &Context<'_>) -> Duration {
    cx.options.commit_retention.max(Duration::from_secs(1))
}
