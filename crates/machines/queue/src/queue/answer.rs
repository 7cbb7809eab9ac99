//! Ends leases: by a worker's answer, or by expiry.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::time::Duration;

use super::Queue;
use crate::message::Status;
use crate::{Lease, LeaseError, MessageNumber, MessageState, QueueReply, Verdict};

const EXPIRED: &str = "the lease expired";

impl Queue {
    pub(super) fn answer_all(&mut self, leases: &[Lease], verdict: &Verdict) -> QueueReply {
        let mut results = Vec::with_capacity(leases.len());
        while let Some(rest @ [first, ..]) = leases.get(results.len()..) {
            let most = match verdict {
                Verdict::Ack | Verdict::Extend { .. } => self.open.rest_of_run(first.number),
                Verdict::Nack { .. } | Verdict::Reject { .. } => 1,
            };
            let run = rest.iter().take(most).enumerate();
            let count = run.take_while(|(at, it)| **it == first.after(*at)).count();
            let result = self.answer(*first, count, verdict);
            results.resize(results.len() + count, result);
        }
        // An unknown lease may have been issued by a newer coordinator that has replaced this one. Only a successful
        // write proves that this coordinator has not been replaced.
        let is_unknown = |it: &_| matches!(it, Err(LeaseError::Invalid | LeaseError::Foreign));
        if results.iter().any(is_unknown) {
            self.storage.require_write();
        }
        QueueReply::Answered(results)
    }

    /// Applies a verdict to `count` messages of one run, starting with the message of `lease`. Only an ack or an extension
    /// may cover several messages.
    fn answer(&mut self, lease: Lease, count: usize, verdict: &Verdict) -> Result<(), LeaseError> {
        let number = lease.number;
        if lease.queue != self.definition.id {
            return Err(LeaseError::Foreign);
        }
        let Some(status) = self.open.get(number).map(|it| it.status) else {
            return self.answer_closed(lease, verdict);
        };
        match lease.serial.cmp(&status.serial) {
            Ordering::Less => return Err(LeaseError::Ended),
            Ordering::Greater => return Err(LeaseError::Invalid),
            Ordering::Equal => {}
        }

        if self.staged.contains_key(&number) {
            // A worker may still be extending the lease while its transaction runs.
            return matches!(verdict, Verdict::Extend { .. })
                .then_some(())
                .ok_or(LeaseError::Ended);
        }

        let is_being_copied =
            status.state == MessageState::Failed && self.definition.settings.failed_topic.is_some();
        match (verdict, status.state) {
            // An ack for an expired lease is accepted until the message is delivered again.
            (Verdict::Ack, _) if !is_being_copied => {
                self.close_run(number, count, true);
                self.totals.acked += count as u64;
            }
            (
                Verdict::Nack {
                    delay,
                    counts: false,
                    ..
                },
                MessageState::Leased,
            ) => {
                self.give_back(&[lease], delay.unwrap_or_default());
            }
            (Verdict::Nack { delay, reason, .. }, MessageState::Leased) => {
                let backoff = self.definition.settings.backoff(status.attempts, number);
                self.totals.nacked += 1;
                let delay = delay.unwrap_or(backoff);
                self.end_lease(number, delay, |it| it.reason.clone_from(reason));
            }
            (Verdict::Extend { lease: duration }, MessageState::Leased) => {
                let duration = duration.unwrap_or_else(|| status.period());
                // Always write, because a deposed coordinator must not confirm an extension.
                self.open
                    .update_run(number, count, |it| it.status.set_period(duration));
                self.open.start_timer(number, self.now);
            }
            (Verdict::Reject { reason }, MessageState::Leased) => self.fail(number, reason.clone()),
            // The worker repeats a nack or rejection that was already applied. Report success again.
            (Verdict::Nack { .. }, _) | (Verdict::Reject { .. }, MessageState::Failed)
                if !status.has_expired => {}
            _ => return Err(LeaseError::Ended),
        }

        Ok(())
    }

    /// Handles a verdict for a message that is not open. Only the repeat of an ack succeeds.
    fn answer_closed(&self, lease: Lease, verdict: &Verdict) -> Result<(), LeaseError> {
        if lease.number >= self.next {
            Err(LeaseError::Invalid)
        } else if *verdict != Verdict::Ack || !self.superseded.was_acked_with(lease) {
            Err(LeaseError::Ended)
        } else {
            Ok(())
        }
    }

    /// Ends leases without counting their deliveries as attempts. The messages become ready after `delay`.
    pub(super) fn give_back(&mut self, leases: &[Lease], delay: Duration) {
        for lease in leases {
            if self.is_live(lease) {
                self.end_lease(lease.number, delay, |it| {
                    it.attempts = it.attempts.saturating_sub(1);
                });
            }
        }
    }

    pub(super) fn is_live(&self, lease: &Lease) -> bool {
        let status = self.open.get(lease.number).map(|it| it.status);
        status.is_some_and(|it| it.state == MessageState::Leased && it.serial == lease.serial)
            && !self.staged.contains_key(&lease.number)
    }

    pub(super) fn fire_timers(&mut self) {
        while let Some((_, number)) = self.open.first_deadline().filter(|(at, _)| *at <= self.now) {
            if self
                .open
                .get(number)
                .is_some_and(|it| it.status.state == MessageState::Leased)
            {
                self.expire(number, EXPIRED);
            } else {
                self.end_lease(number, Duration::ZERO, |_| {});
            }
        }
    }

    /// Ends a lease that has had no answer.
    pub(super) fn expire(&mut self, number: MessageNumber, reason: &str) {
        self.totals.expired += 1;
        self.end_lease(number, Duration::ZERO, |it| {
            it.has_expired = true;
            it.reason = Some(reason.into());
        });
    }

    /// Fails a message that awaits a retry, if it has no attempt left.
    pub(super) fn fail_if_exhausted(&mut self, number: MessageNumber) {
        let max = self.definition.settings.max_attempts;
        if let Some(status) = self.open.get(number).map(|it| it.status)
            && status.attempts >= max
            && !matches!(status.state, MessageState::Leased | MessageState::Failed)
        {
            self.fail(number, status.reason.clone());
        }
    }

    /// Makes a message ready after `delay`, or fails it after its last attempt. During the delay it keeps blocking its key.
    fn end_lease(
        &mut self,
        number: MessageNumber,
        delay: Duration,
        change: impl FnOnce(&mut Status),
    ) {
        let deadline = (!delay.is_zero()).then(|| self.now.after(delay));
        self.open.update(number, |entry| {
            entry.status.state = deadline.map_or(MessageState::Ready, |_| MessageState::Waiting);
            entry.status.set_period(delay);
            entry.deadline = deadline;
            change(&mut entry.status);
        });
        self.fail_if_exhausted(number);
    }

    fn fail(&mut self, number: MessageNumber, reason: Option<Arc<str>>) {
        self.totals.failed += 1;
        self.open.update(number, |entry| {
            entry.status.state = MessageState::Failed;
            entry.status.reason = reason;
            entry.deadline = None;
        });
    }
}
