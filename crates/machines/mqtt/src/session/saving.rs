//! Decides when a session is saved, and holds back the packets that must not be sent before a save completes.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use model::Instant;
use sorted::SortedSet;

use super::OutboundPacket;
use crate::{Filter, PacketId, Qos, Refusal, SharedSubscription, SubscriptionChange};

/// The number of unsaved subscription changes above which a non-persistent session is saved at once. This bounds the
/// memory of a client that changes its subscriptions quickly.
const DEFERRED_EDITS_MAX: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SaveUrgency {
    /// A packet or a publish is held back until the save completes.
    Now,
    /// The save can wait briefly. A crash before it causes QoS 1 messages to be delivered again.
    Soon,
    /// A crash before the save only causes records to be read again.
    Idle,
}

/// The sequence number of a save within its connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Revision(u64);

#[derive(Debug)]
pub(super) struct SaveScheduler {
    is_persistent: bool,
    now: Instant,
    /// The time of the next save, if anything has changed since the last one began.
    due: Option<Instant>,
    edits: Vec<SubscriptionChange>,
    /// The edits of the save in flight.
    saving: Option<Vec<SubscriptionChange>>,
    begun: Revision,
    saved: Revision,
    /// The outgoing packets in send order, each with the revision that must be saved before it is sent.
    packets: VecDeque<(Revision, OutboundPacket)>,
    messages: usize,
    /// The filters of each SUBACK that is waiting for a save. The save may still refuse these filters.
    unconfirmed: Vec<(Revision, Vec<Filter>)>,
}

impl SaveUrgency {
    const fn delay(self) -> Duration {
        match self {
            Self::Now => Duration::ZERO,
            Self::Soon => Duration::from_secs(1),
            Self::Idle => Duration::from_secs(300),
        }
    }
}

impl SaveScheduler {
    pub(super) fn new(now: Instant, is_persistent: bool) -> Self {
        Self {
            is_persistent,
            now,
            due: None,
            edits: Vec::new(),
            saving: None,
            begun: Revision::default(),
            saved: Revision::default(),
            packets: VecDeque::new(),
            messages: 0,
            unconfirmed: Vec::new(),
        }
    }

    pub(super) const fn is_persistent(&self) -> bool {
        self.is_persistent
    }

    pub(super) const fn now(&self) -> Instant {
        self.now
    }

    pub(super) const fn set_time(&mut self, now: Instant) {
        self.now = now;
    }

    /// Schedules a save for a change, and returns the revision of that save. A non-persistent session needs no save,
    /// and gets revision 0, which counts as saved.
    pub(super) fn note(&mut self, urgency: SaveUrgency) -> Revision {
        if self.is_persistent {
            self.schedule(urgency)
        } else {
            Revision::default()
        }
    }

    /// Like [`Self::note`], for a change of a subscription.
    ///
    /// A change of a shared subscription always waits for its save, because the subscription's queue is deleted unless
    /// a stored session is a member. The unshared subscriptions of a non-persistent session are saved later, only so
    /// that operators can see them.
    pub(super) fn note_edit(&mut self, edit: SubscriptionChange) -> Revision {
        let is_shared = match &edit {
            SubscriptionChange::Subscribe(subscription) => subscription.is_shared(),
            SubscriptionChange::Unsubscribe(filter) => SharedSubscription::is_prefix_of(filter),
        };
        self.edits.push(edit);
        if self.is_persistent || is_shared || self.edits.len() > DEFERRED_EDITS_MAX {
            return self.schedule(SaveUrgency::Now);
        }
        self.schedule(SaveUrgency::Soon);
        Revision::default()
    }

    pub(super) fn send(&mut self, packet: OutboundPacket) {
        self.send_after(Revision::default(), packet);
    }

    /// Sends a packet once the session's current state is saved.
    pub(super) fn send_after_save(&mut self, packet: OutboundPacket) {
        let revision = self.note(SaveUrgency::Now);
        self.send_after(revision, packet);
    }

    pub(super) fn send_after(&mut self, revision: Revision, packet: OutboundPacket) {
        self.messages += usize::from(matches!(packet, OutboundPacket::Publish(_)));
        self.packets.push_back((revision, packet));
    }

    pub(super) fn send_suback(
        &mut self,
        revision: Revision,
        id: PacketId,
        filters: Vec<Filter>,
        granted: Vec<Result<Qos, Refusal>>,
    ) {
        if !self.is_saved(revision) {
            self.unconfirmed.push((revision, filters));
        }
        self.send_after(revision, OutboundPacket::SubAck(id, granted));
    }

    /// Marks filters as refused in the SUBACKs that are waiting for the in-flight save. Returns the refused filters,
    /// except those that the next save subscribes to again.
    pub(super) fn refuse(
        &mut self,
        mut refused: SortedSet<Filter>,
        why: &Refusal,
    ) -> SortedSet<Filter> {
        let subacks = self.packets.iter_mut().filter_map(|it| match it {
            (revision, OutboundPacket::SubAck(_, granted)) if *revision == self.begun => {
                Some(granted)
            }
            _ => None,
        });
        for (granted, (_, filters)) in subacks.zip(&self.unconfirmed) {
            let results = granted.iter_mut().zip(filters);
            for (result, _) in
                results.filter(|(result, it)| result.is_ok() && refused.contains(*it))
            {
                *result = Err(why.clone());
            }
        }
        for edit in &self.edits {
            if let SubscriptionChange::Subscribe(it) = edit {
                refused.remove(&it.filter);
            }
        }
        refused
    }

    pub(super) fn pop_packet(&mut self) -> Option<OutboundPacket> {
        let saved = self.saved;
        let (_, packet) = self.packets.pop_front_if(|(needed, _)| *needed <= saved)?;
        self.messages -= usize::from(matches!(packet, OutboundPacket::Publish(_)));
        if self.packets.is_empty() {
            self.packets = VecDeque::new();
        }
        Some(packet)
    }

    pub(super) fn unsent_packets(&self) -> usize {
        self.packets.len()
    }

    pub(super) const fn has_unsent_message(&self) -> bool {
        self.messages > 0
    }

    pub(super) fn is_saved(&self, revision: Revision) -> bool {
        revision <= self.saved
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.due.filter(|_| self.saving.is_none())
    }

    pub(super) fn is_due(&self) -> bool {
        self.deadline().is_some_and(|at| at <= self.now)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.saving.is_none() && !self.is_due()
    }

    pub(super) fn begin_save(&mut self) -> (u64, Vec<SubscriptionChange>) {
        self.due = None;
        self.begun.0 += 1;
        let edits = self.saving.insert(core::mem::take(&mut self.edits));
        (self.begun.0, edits.clone())
    }

    pub(super) fn on_saved(&mut self) {
        self.saving = None;
        self.saved = self.begun;
        self.unconfirmed
            .retain(|(revision, _)| *revision > self.saved);
    }

    /// Abandons the in-flight save, so that the next save includes its edits again. Returns true if any change is
    /// unsaved.
    pub(super) fn abandon_save(&mut self) -> bool {
        let abandoned = self.saving.take();
        let is_unsaved = abandoned.is_some() || self.due.is_some();
        self.edits.splice(..0, abandoned.into_iter().flatten());
        is_unsaved
    }

    fn schedule(&mut self, urgency: SaveUrgency) -> Revision {
        let at = self.now.after(urgency.delay());
        self.due = Some(self.due.map_or(at, |it| it.min(at)));
        Revision(self.begun.0 + 1)
    }
}
