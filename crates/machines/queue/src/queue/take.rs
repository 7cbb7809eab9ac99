//! Leases ready messages to waiting takes, which are the workers' requests for messages.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::PartitionId;
use model::limits::TAKE_BYTES_MAX;

use super::Queue;
use crate::message::Holder;
use crate::open::Run;
use crate::{
    CallId, GrantedLease, Lease, Message, MessageNumber, MessageState, PartitionSelection,
    QueueReply, TakeRequest,
};

impl Queue {
    /// If an earlier attempt of this take was granted leases, returns them. Otherwise queues the take.
    pub(super) fn on_take(&mut self, token: CallId, take: TakeRequest) -> Option<QueueReply> {
        if take.retries > 0 {
            let earlier = take.id..=take.id.saturating_add(u64::from(take.retries) - 1);
            let own: Vec<MessageNumber> = self.open.leased_to(earlier).collect();
            if !own.is_empty() {
                let holder = take.holder();
                let mut grants = Vec::new();
                for number in own {
                    self.reissue(number, &holder);
                    self.grant(number, &mut grants);
                }
                return Some(QueueReply::Leased(grants));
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
        // Takes that found nothing to lease need not be checked again until a message becomes ready, or a partition
        // drops below its lease limit.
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

    /// Releases the leases of redriven copies that went to a take for other partitions. Records the partition of each
    /// original, so that the copy now goes only to takes that select it.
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

    /// Returns the next messages for a take. A take that selects partitions stays in its current partition (`lane`)
    /// while it can, so that it gets consecutive offsets.
    fn next_ready(
        &self,
        take: &TakeRequest,
        lane: &mut Option<PartitionId>,
    ) -> Option<(MessageNumber, &Run)> {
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
        let selection = take.selection.as_ref();
        let mut bytes_left =
            selection.map_or(TAKE_BYTES_MAX, |it| it.max_bytes.min(TAKE_BYTES_MAX));

        let mut grants = Vec::new();
        let mut lane = None;
        while grants.len() < take.max
            && let Some((first, run)) = self.next_ready(take, &mut lane)
        {
            let locks = lane.map_or(usize::MAX, |it| self.open.free_locks(it.index));
            let count = take.share_of(run, grants.len(), locks, &mut bytes_left);
            let is_alone = self.is_last_retry(run);
            if (is_alone || count == 0) && !grants.is_empty() {
                break;
            }

            self.open
                .update_run(first, count.max(1), |Run { status, .. }| {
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
            self.grant(first, &mut grants);

            // The first message may exceed the byte limit, but then no other message may follow it.
            if is_alone || count == 0 {
                break;
            }
        }

        grants
    }

    /// Returns true if a message is about to get its last retry. It is then leased alone, because its earlier attempts may
    /// have failed only because another message crashed the worker.
    fn is_last_retry(&self, run: &Run) -> bool {
        let attempts = run.status.attempts;
        attempts > 0 && attempts.saturating_add(1) >= self.definition.settings.max_attempts
    }

    /// Replaces a lease with a new one for the same attempt, for a retried take. The earlier request, which the worker
    /// has abandoned, then cannot release the message with the old lease.
    fn reissue(&mut self, number: MessageNumber, holder: &Arc<Holder>) {
        self.open.update(number, |run| {
            debug_assert_eq!(run.status.state, MessageState::Leased);
            run.status.serial = run.status.serial.saturating_add(1);
            run.status.holder = Some(Arc::clone(holder));
            run.deadline = None;
        });
    }

    /// Adds the leases of the run that begins at `first`.
    fn grant(&self, first: MessageNumber, grants: &mut Vec<GrantedLease>) {
        let Some((_, run)) = self.open.run_of(first) else {
            return;
        };
        let lease = self.lease(first, run.status.serial);
        let duration = run.status.period();
        grants.reserve(run.len());
        grants.extend(run.messages().enumerate().map(|(place, it)| GrantedLease {
            lease: lease.after(place),
            duration,
            message: *it,
            attempt: run.status.attempts,
        }));
    }
}

impl TakeRequest {
    /// Returns how many of a run's messages the take gets. The take already has `granted` messages, and the partition
    /// allows `locks` more leases.
    fn share_of(&self, run: &Run, granted: usize, locks: usize, bytes_left: &mut usize) -> usize {
        let selection = self.selection.as_ref().filter(|_| run.is_batch());
        let max_with_batch = selection.map_or(0, |it| it.max_with_batch);
        let is_whole = granted + run.len() <= max_with_batch
            && run.len() <= locks
            && run.bytes() <= *bytes_left;
        let most = if is_whole {
            run.len()
        } else if max_with_batch > 0 && granted > 0 {
            0
        } else {
            (self.max - granted).min(locks)
        };
        let fits = |it: &&Message| {
            let left = bytes_left.checked_sub(it.bytes as usize);
            left.inspect(|left| *bytes_left = *left).is_some()
        };
        run.messages().take(most).take_while(fits).count()
    }

    fn holder(&self) -> Arc<Holder> {
        Arc::new(Holder {
            consumer: Arc::clone(&self.consumer),
            take: self.id.saturating_add(self.retries.into()),
            gateway: self.gateway,
            user: self.user.clone(),
        })
    }
}
