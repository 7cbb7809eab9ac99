//! Handles sync requests, which distribute the leader's assignment.

use alloc::vec::Vec;

use bytes::Bytes;
use model::limits::GROUP_BYTES_MAX;

use super::{Context, Group, State};
use crate::member::PendingMemberRequest;
use crate::record::AssignmentSource;
use crate::{Assignment, CallId, Error, GroupReply, MemberId, SyncReply, SyncRequest};

impl Group {
    /// Handles a sync. The leader's request carries all assignments, and each member's response carries its own.
    pub(crate) fn sync(&mut self, cx: &mut Context<'_>, token: CallId, sync: SyncRequest) {
        if let Err(error) = self.try_sync(cx, token, sync) {
            cx.out.refuse(token, error);
        }
    }

    fn try_sync(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        sync: SyncRequest,
    ) -> Result<(), Error> {
        self.check(&sync.fence)?;
        if let Some((kind, name)) = &sync.protocol
            && (*kind != self.protocol_type || Some(name) != self.protocol.as_ref())
        {
            return Err(Error::InconsistentProtocol);
        }
        let id = sync.fence.member;
        self.renew_session(&id, cx.now);
        match self.state {
            State::Empty { .. } => return Err(Error::UnknownMember),
            State::Preparing { .. } => return Err(Error::RebalanceInProgress),
            State::Completing { .. } if self.is_leading_client(&id) => {
                self.accept_assignments(cx, token, &id, sync.assignments)?;
            }
            State::Completing { .. } => self.wait(cx, &id, PendingMemberRequest::Sync(token)),
            State::Stable => {
                let reply = (token, self.synced(&id));
                cx.out.reply_after(self.unwritten, reply);
            }
        }
        Ok(())
    }

    fn accept_assignments(
        &mut self,
        cx: &mut Context<'_>,
        token: CallId,
        leader: &MemberId,
        assignments: Vec<(MemberId, Bytes)>,
    ) -> Result<(), Error> {
        let bytes: usize = assignments.iter().map(|(_, bytes)| bytes.len()).sum();
        if bytes > GROUP_BYTES_MAX {
            return Err(Error::TooLarge);
        }
        // Reserve only the growth. The new assignments replace the earlier ones, and `replaced` is an upper bound on
        // the size of those.
        let entries = self.members.iter().map(|it| it.subscription.entry_memory());
        let replaced = self.members.memory() - self.members.bytes() - entries.sum::<usize>();
        cx.room.take(bytes.saturating_sub(replaced))?;
        for id in self.members.ids_where(|_| true) {
            self.members
                .set_assignment(&id, Assignment::Opaque(Bytes::new()));
        }
        for (id, bytes) in assignments {
            self.members.set_assignment(&id, Assignment::Opaque(bytes));
        }
        self.wait(cx, leader, PendingMemberRequest::Sync(token));
        self.state = State::Stable;
        self.assigner = AssignmentSource::Leader;
        self.reply_to_syncs(cx);
        Ok(())
    }

    fn reply_to_syncs(&mut self, cx: &mut Context<'_>) {
        let syncing = self
            .members
            .ids_where(|member| matches!(member.waiting, PendingMemberRequest::Sync(_)));
        let mut replies = Vec::new();
        for id in &syncing {
            let token = self.members.set_waiting(id, PendingMemberRequest::No);
            replies.extend(token.map(|token| (token, self.synced(id))));
        }
        let ticket = self.store(cx, replies);
        for id in &syncing {
            self.members
                .set_waiting(id, PendingMemberRequest::Write(ticket));
        }
    }

    /// Restarts the rebalance after the leader missed the deadline, and removes the dynamic members that have not
    /// synced.
    pub(super) fn give_up_waiting_for_leader(&mut self, cx: &mut Context<'_>) {
        let missing = self.members.ids_where(|member| {
            member.waiting == PendingMemberRequest::No && member.instance.is_none()
        });
        missing.iter().for_each(|id| self.remove(cx, id));
        self.rebalance(cx);
    }

    fn synced(&self, id: &MemberId) -> GroupReply {
        let assignment = self.members.get(id).map(|member| member.assignment.clone());
        GroupReply::Synced(SyncReply {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment: assignment.unwrap_or_default(),
        })
    }
}
