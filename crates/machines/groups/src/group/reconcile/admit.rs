//! Checks the sender of a heartbeat, and applies its join, its departure, or its new subscription.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::TopicName;
use model::limits::{GROUP_MEMBER_BYTES_MAX, REBALANCE_TIMEOUT_MAX};
use sorted::SortedSet;

use super::HeartbeatSender;
use crate::group::{Context, Group};
use crate::member::Member;
use crate::{
    CallId, Error, GroupReply, MemberEpoch, MemberId, PatternMatches, PatternUpdate,
    ReconcileRequest, ReconcilingMember, TimingSetting, TopicSelection,
};

impl Group {
    /// Adds a member. If an existing member has the same member id or instance id, the new member replaces it and
    /// inherits its target.
    pub(super) fn admit(
        &mut self,
        cx: &mut Context<'_>,
        request: &ReconcileRequest,
    ) -> Result<HeartbeatSender, Error> {
        let id = match &request.member {
            Some(id) => id.clone(),
            None => cx.ids.next(request.instance.as_ref(), &request.client),
        };
        let replaced = self.replaced_by(&id, request)?;
        if replaced.is_none() && self.members.len() + self.reserved.len() >= cx.options.members_max
        {
            return Err(Error::GroupFull);
        }

        let before = replaced
            .as_ref()
            .and_then(|it| self.members.state_of(it))
            .cloned();
        let joiner = ReconcilingMember {
            instance: request.instance.clone(),
            client: request.client.clone(),
            host: request.host.clone(),
            rebalance_timeout: REBALANCE_TIMEOUT_MAX,
            target: before
                .as_ref()
                .map(|it| it.target.clone())
                .unwrap_or_default(),
            ..ReconcilingMember::default()
        };
        let state = updated(
            &joiner,
            request,
            self.timings.get(TimingSetting::SessionTimeout),
        );
        let needs_targets = before.is_none_or(|it| it.selection != state.selection);
        let member = Member::reconciling(id.clone(), Arc::new(state), cx.now);
        self.check_member(cx, &member, replaced.as_ref())?;

        replaced.iter().for_each(|old| self.remove(cx, old));
        self.members.insert(member);
        self.note_matches(&id, request.pattern.as_ref());

        if needs_targets {
            self.rebalance(cx);
        } else if replaced.is_some_and(|old| old != id) {
            self.store_departures(cx);
        }

        Ok(HeartbeatSender {
            id,
            is_changed: true,
        })
    }

    /// Accepts the heartbeat of a member, and applies the fields that it has changed.
    pub(super) fn readmit(
        &mut self,
        cx: &mut Context<'_>,
        request: &ReconcileRequest,
        epoch: u32,
    ) -> Result<HeartbeatSender, Error> {
        let (id, before) = self.sender_of(request)?;
        let mut owned = request.owned.iter().flatten();
        let has_missed_reply =
            epoch == before.previous_epoch && owned.all(|it| before.holding(*it).is_some());
        if before.is_away || epoch != before.epoch && !has_missed_reply {
            return Err(Error::FencedMemberEpoch);
        }
        let state = updated(
            &before,
            request,
            self.timings.get(TimingSetting::SessionTimeout),
        );
        let is_changed = self.update(cx, &id, state)?;
        self.note_matches(&id, request.pattern.as_ref());
        Ok(HeartbeatSender { id, is_changed })
    }

    pub(super) fn withdraw(
        &mut self,
        cx: &mut Context<'_>,
        request: &ReconcileRequest,
    ) -> Result<HeartbeatSender, Error> {
        let (id, state) = self.sender_of(request)?;
        let stays = request.epoch == MemberEpoch::Restarting && state.instance.is_some();
        if stays {
            let away = ReconcilingMember {
                is_away: true,
                held: Vec::new(),
                ..ReconcilingMember::clone(&state)
            };
            self.set_state(cx, &id, away);
        } else {
            self.remove(cx, &id);
            self.store_member(cx, &id, Vec::new());
            self.rebalance(cx);
        }
        Ok(HeartbeatSender {
            id,
            is_changed: stays,
        })
    }

    /// Replaces the list of topics that match a member's pattern. The member sees the effect in the reply to its next
    /// heartbeat.
    pub(crate) fn rematch(&mut self, cx: &mut Context<'_>, token: CallId, request: &PatternUpdate) {
        let PatternUpdate {
            member, matches, ..
        } = request;
        let Some(before) = self.members.state_of(member).cloned() else {
            return cx.out.refuse(token, Error::UnknownMember);
        };
        let mut state = ReconcilingMember::clone(&before);
        let pattern = state.selection.pattern.as_ref();
        if pattern.is_some_and(|(pattern, _)| *pattern == matches.pattern) {
            Arc::make_mut(&mut state.selection).pattern = selected(matches);
        }
        match self.update(cx, member, state) {
            Ok(is_changed) => {
                self.note_matches(member, Some(matches));
                let reply = (token, GroupReply::Rematched { is_changed });
                if is_changed {
                    self.store_member(cx, member, [reply].into());
                } else {
                    cx.out.reply_after(None, reply);
                }
            }
            Err(error) => cx.out.refuse(token, error),
        }
    }

    /// Returns the member that a joining member replaces.
    ///
    /// A static reconciling member is replaced under a new member id only after it has announced its restart. Other
    /// static members cannot announce one, so they are always replaced.
    fn replaced_by(
        &self,
        id: &MemberId,
        request: &ReconcileRequest,
    ) -> Result<Option<MemberId>, Error> {
        let instance = request.instance.as_ref();
        let twin = instance.and_then(|it| self.members.of_instance(it));
        let twin = twin.filter(|it| *it != id);
        let is_running = |it: &MemberId| self.members.state_of(it).is_some_and(|it| !it.is_away);
        match (self.members.get(id), twin) {
            _ if self.reserved.contains_key(id) => Err(Error::UnknownMember),
            (Some(known), _) if known.reconciliation.is_none() => Err(Error::UnknownMember),
            (Some(_), Some(_)) => Err(Error::FencedInstance),
            (Some(_), None) => Ok(Some(id.clone())),
            (None, Some(twin)) if is_running(twin) => Err(Error::UnreleasedInstance),
            (None, twin) => Ok(twin.cloned()),
        }
    }

    fn sender_of(
        &self,
        request: &ReconcileRequest,
    ) -> Result<(MemberId, Arc<ReconcilingMember>), Error> {
        let id = request.member.as_ref().ok_or(Error::UnknownMember)?;
        self.members.check(id, request.instance.as_ref())?;
        let state = self.members.state_of(id).ok_or(Error::UnknownMember)?;
        Ok((id.clone(), state.clone()))
    }

    /// Replaces a member's state in memory, and computes new targets if its topic selection has changed. Returns true
    /// if any part of the state has changed.
    fn update(
        &mut self,
        cx: &mut Context<'_>,
        id: &MemberId,
        state: ReconcilingMember,
    ) -> Result<bool, Error> {
        let Some(before) = self.members.state_of(id).filter(|it| ***it != state) else {
            return Ok(false);
        };
        let needs_targets = before.selection != state.selection;
        let member = Member::reconciling(id.clone(), Arc::new(state.clone()), cx.now);
        self.check_member(cx, &member, Some(id))?;
        self.set_state(cx, id, state);
        if needs_targets {
            self.rebalance(cx);
        }
        Ok(true)
    }

    fn check_member(
        &mut self,
        cx: &mut Context<'_>,
        member: &Member,
        replaced: Option<&MemberId>,
    ) -> Result<(), Error> {
        if member.size() > GROUP_MEMBER_BYTES_MAX {
            return Err(Error::TooLarge);
        }
        self.check_room(cx, &member.subscription, member.size(), replaced)?;
        self.reserve_partitions(cx, &member.subscription, true, replaced)
    }

    fn note_matches(&mut self, id: &MemberId, matches: Option<&PatternMatches>) {
        if let Some(matches) = matches {
            self.members.set_matched_at(id, matches.revision);
        }
    }
}

/// Returns a member's state with the fields that a heartbeat sets.
fn updated(
    before: &ReconcilingMember,
    request: &ReconcileRequest,
    session_timeout: Duration,
) -> ReconcilingMember {
    let mut state = before.clone();
    state.session_timeout = session_timeout;
    if let Some(timeout) = request.rebalance_timeout {
        state.rebalance_timeout = timeout.min(REBALANCE_TIMEOUT_MAX);
    }
    state.rack = request.rack.clone().or(state.rack);
    let assignor = request.assignor.or(before.selection.assignor);
    if request.names.is_some() || request.pattern.is_some() || assignor != before.selection.assignor
    {
        let TopicSelection { names, pattern, .. } = &*before.selection;
        state.selection = Arc::new(TopicSelection {
            names: request.names.as_ref().unwrap_or(names).clone(),
            pattern: request
                .pattern
                .as_ref()
                .map_or_else(|| pattern.clone(), selected),
            assignor,
        });
    }
    state
}

fn selected(matches: &PatternMatches) -> Option<(Arc<str>, SortedSet<TopicName>)> {
    (!matches.pattern.is_empty()).then(|| (matches.pattern.clone(), matches.topics.clone()))
}
