//! Leases ready messages to waiting takes.

use alloc::sync::Arc;
use alloc::vec::Vec;

use model::limits::TAKE_BYTES_MAX;

use super::Queue;
use crate::message::Holder;
use crate::open::Entry;
use crate::{CallId, GrantedLease, MessageNumber, QueueReply, State, Take};

impl Queue {
    /// Returns the leases of an earlier attempt of this take, or else queues the take.
    pub(super) fn on_take(&mut self, token: CallId, take: Take) -> Option<QueueReply> {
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
        self.takes.insert(token, take);
        None
    }

    pub(super) fn end_wait(&mut self, token: CallId) {
        if self.takes.remove(&token).is_some() {
            self.reply(token, Ok(QueueReply::Leased(Vec::new())));
        }
    }

    pub(super) fn serve_takes(&mut self) {
        while !self.definition.settings.paused
            && self.open.deliverable() > 0
            && let Some((token, take)) = self.takes.pop_first()
        {
            let grants = self.lease_ready(&take);
            self.storage.hold(token, QueueReply::Leased(grants));
        }
    }

    fn lease_ready(&mut self, take: &Take) -> Vec<GrantedLease> {
        let duration = take.lease.unwrap_or(self.definition.settings.lease);
        let holder = take.holder();
        let (mut grants, mut bytes) = (Vec::new(), 0);
        while grants.len() < take.max
            && let Some((number, entry)) = self.open.first_ready()
        {
            bytes += entry.message.bytes as usize;
            if bytes > TAKE_BYTES_MAX && !grants.is_empty() {
                break;
            }
            self.open.update(number, |Entry { status, .. }| {
                status.state = State::Leased;
                status.attempts = status.attempts.saturating_add(1);
                status.serial = status.serial.saturating_add(1);
                status.set_period(duration);
                status.holder = Some(Arc::clone(&holder));
                status.has_expired = false;
            });
            grants.extend(self.grant(number));
        }
        grants
    }

    /// Replaces a lease by a new one for the same attempt, so that the abandoned request cannot give the message back.
    fn reissue(&mut self, number: MessageNumber, holder: &Arc<Holder>) -> Option<GrantedLease> {
        self.open.update(number, |entry| {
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

impl Take {
    fn holder(&self) -> Arc<Holder> {
        Arc::new(Holder {
            consumer: Arc::clone(&self.consumer),
            take: self.id.saturating_add(self.retries.into()),
        })
    }
}
