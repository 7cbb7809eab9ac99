//! The invariants that workers can observe. They use only requests and replies, not the reference model.

use model::Instant;
use queue::{GrantedLease, KeyHash, Lease, Verdict};
use sorted::{SortedMap, SortedSet};

#[derive(Debug, Default)]
pub(super) struct Workers {
    pub(super) has_key_order: bool,
    /// Every lease that was received, oldest first.
    pub(super) leases: Vec<Lease>,
    /// The messages for which an ack was sent, and those for which it was confirmed.
    pub(super) acks_sent: SortedSet<u64>,
    pub(super) acked: SortedSet<u64>,
    pub(super) redriven: SortedSet<u64>,
    /// The unanswered lease of each key, and its end.
    holders: SortedMap<KeyHash, (Lease, Instant)>,
    /// The highest offset that was delivered for each key.
    newest: SortedMap<KeyHash, u64>,
}

impl Workers {
    pub(super) fn on_delivery(&mut self, grant: &GrantedLease, now: Instant) {
        let offset = grant.message.offset.get();
        assert!(!self.acked.contains(&offset), "{grant:?} follows its ack");
        self.leases.push(grant.lease);
        let Some(key) = grant.message.key.filter(|_| self.has_key_order) else {
            return;
        };
        let held = (grant.lease, now.after(grant.duration));
        if let Some((other, end)) = self.holders.insert(key, held) {
            assert!(end <= now, "{grant:?} and {other:?} share a key");
        }
        let newest = self.newest.entry(key).or_default();
        assert!(
            offset >= *newest || self.redriven.contains(&offset),
            "{grant:?} follows offset {newest} of its key"
        );
        *newest = offset.max(*newest);
    }

    pub(super) fn on_answer_sent(&mut self, lease: Lease, verdict: &Verdict) {
        if *verdict == Verdict::Ack {
            self.acks_sent.insert(lease.number.0);
        }
        if !matches!(verdict, Verdict::Extend { .. }) {
            self.holders.retain(|_, (held, _)| *held != lease);
        }
    }
}
