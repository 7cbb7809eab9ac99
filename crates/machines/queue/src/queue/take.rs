//! Leases ready messages to waiting takes.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::PartitionId;
use model::limits::TAKE_BYTES_MAX;

use super::Queue;
use crate::message::Holder;
use crate::open::Entry;
use crate::{
    CallId, GrantedLease, Lease, MessageNumber, MessageState, PartitionSelection, QueueReply,
    TakeRequest,
};

impl Queue {
    /// Returns the leases of an earlier attempt of this take, or else queues the take.
    pub(super) fn on_take(&mut self, token: CallId, take: TakeRequest) -> Option<QueueReply> {
        if take.retries > 0 {
            let earlier = take.id..=take.id.saturating_add(u64::from(take.retries) - 1);
            let own: Vec<MessageNumber> = self.open.leased_to(earlier).collect();
            if !own.is_empty() {
                let holder = take.holder();
                return Some(QueueReply::Leased(
                    own.into_iter()
                        .filter_map(|it| self.reissue(it, &holder))
                        .collect(),
                ));
            }
        }
        if take.selection.is_some() {
            self.open.index_lanes();
        }
        if let Some(returning) = &mut self.returning {
            returning.on_take();
        }
        self.takes.insert(token, take);
        self.first_unserved = Some(self.first_unserved.map_or(token, |it| it.min(token)));
        None
    }

    pub(super) fn end_wait(&mut self, token: CallId) {
        if self.takes.remove(&token).is_some() {
            self.reply(token, Ok(QueueReply::Leased(Vec::new())));
        }
    }

    pub(super) fn serve_takes(&mut self) {
        if self.definition.settings.paused || self.takes.is_empty() {
            return;
        }
        // Takes that have selected nothing need no second look until something changes.
        let has_new_ready = self.open.take_has_new_ready();
        let mut next = match (self.first_unserved.take(), has_new_ready) {
            (_, true) => CallId(0),
            (Some(first), false) => first,
            (None, false) => return,
        };
        let returning = self.returning.as_mut().map_or(0, |it| it.count(self.now));
        while let Some(token) = self.first_servable(next)
            && let Some(mut take) = self.takes.remove(&token)
        {
            if let Some(served) = &mut self.returning {
                let workers = 1 + self.takes.len() + returning;
                take.max = take.max.min(self.open.deliverable().div_ceil(workers));
                served.on_served(self.now);
            }
            let grants = self.lease_ready(&take);
            self.storage.hold(token, QueueReply::Leased(grants));
            next = token;
        }
    }

    /// Returns true if a take with this selection would get messages at once.
    pub fn has_ready(&mut self, selection: &PartitionSelection) -> bool {
        self.open.index_lanes();
        !self.definition.settings.paused && self.open.oldest_lane(selection).is_some()
    }

    /// Gives leases back, and lets only the takes that select these partitions have their messages.
    pub(super) fn reroute(&mut self, misrouted: Vec<(Lease, PartitionId)>) {
        for (lease, origin) in misrouted {
            self.open
                .update(lease.number, |it| it.origin = Some(Box::new(origin)));
            self.give_back(&[lease], Duration::ZERO);
        }
    }

    fn first_servable(&self, first: CallId) -> Option<CallId> {
        let takes = self.takes.range(first..);
        let mut takes = takes.take_while(|_| self.open.deliverable() > 0);
        let is_servable = |it: &PartitionSelection| self.open.oldest_lane(it).is_some();
        let found = takes.find(|(_, it)| it.selection.as_deref().is_none_or(is_servable));
        found.map(|(token, _)| *token)
    }

    /// Returns the next message for a take. A selective one stays in its `lane`, so that it gets runs of offsets.
    fn next_ready(
        &self,
        take: &TakeRequest,
        lane: &mut Option<PartitionId>,
    ) -> Option<(MessageNumber, &Entry)> {
        let Some(selection) = &take.selection else {
            return self.open.first_ready();
        };
        lane.filter(|it| self.open.may_lock(it.index))
            .and_then(|it| self.open.first_ready_in(it))
            .or_else(|| {
                *lane = self.open.oldest_lane(selection);
                self.open.first_ready_in((*lane)?)
            })
    }

    fn lease_ready(&mut self, take: &TakeRequest) -> Vec<GrantedLease> {
        let duration = take.lease.unwrap_or(self.definition.settings.lease);
        let holder = take.holder();
        let max_bytes = take
            .selection
            .as_ref()
            .map_or(usize::MAX, |it| it.max_bytes);
        let mut grants = Vec::with_capacity(take.max.min(self.open.deliverable()));
        let (mut bytes, mut lane) = (0, None);
        while grants.len() < take.max
            && let Some((number, entry)) = self.next_ready(take, &mut lane)
        {
            bytes += entry.message.bytes as usize;
            let is_alone = self.is_last_retry(entry);
            if (is_alone || bytes > max_bytes.min(TAKE_BYTES_MAX)) && !grants.is_empty() {
                break;
            }
            self.open.update(number, |Entry { status, .. }| {
                debug_assert_eq!(
                    status.state,
                    MessageState::Ready,
                    "a message was leased twice"
                );
                status.state = MessageState::Leased;
                status.attempts = status.attempts.saturating_add(1);
                status.serial = status.serial.saturating_add(1);
                status.set_period(duration);
                status.holder = Some(Arc::clone(&holder));
                status.has_expired = false;
            });
            grants.extend(self.grant(number));
            if is_alone {
                break;
            }
        }
        grants
    }

    /// Returns true if a message must be leased alone, because its earlier attempts may have failed for another one that
    /// crashed the worker.
    fn is_last_retry(&self, entry: &Entry) -> bool {
        let attempts = entry.status.attempts;
        attempts > 0 && attempts.saturating_add(1) >= self.definition.settings.max_attempts
    }

    /// Replaces a lease by a new one for the same attempt, so that the abandoned request cannot give the message back.
    fn reissue(&mut self, number: MessageNumber, holder: &Arc<Holder>) -> Option<GrantedLease> {
        self.open.update(number, |entry| {
            debug_assert_eq!(entry.status.state, MessageState::Leased);
            entry.status.serial = entry.status.serial.saturating_add(1);
            entry.status.holder = Some(Arc::clone(holder));
            entry.deadline = None;
        });
        self.grant(number)
    }

    fn grant(&self, number: MessageNumber) -> Option<GrantedLease> {
        let Entry {
            message, status, ..
        } = self.open.get(number)?;
        Some(GrantedLease {
            lease: self.lease(number, status.serial),
            duration: status.period(),
            message: *message,
            attempt: status.attempts,
        })
    }
}

impl TakeRequest {
    fn holder(&self) -> Arc<Holder> {
        Arc::new(Holder {
            consumer: Arc::clone(&self.consumer),
            take: self.id.saturating_add(self.retries.into()),
            gateway: self.gateway,
            user: self.user.clone(),
        })
    }
}
