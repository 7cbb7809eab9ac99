//! One copy of a partition, as a pure machine.
//!
//! The **leader** gives records their offsets. The other nodes of the partition, its **followers**, copy
//! what it has on disk. A record is **committed** once every copy in the ISR (the in-sync replicas) has
//! it on disk; only then is it acknowledged and shown to readers. So whichever member of the ISR leads next has
//! everything that was acknowledged.
//!
//! ```text
//!   catalog ──leader, epoch, ISR──► Replica ──committed end──► who waits for an acknowledgement
//!     store ──on disk up to here──►    │
//! followers ──on disk up to here──►    └──another ISR, please──► catalog
//! ```
//!
//! A new leader may lack records that were never committed, and a follower may have them. [`compare`]
//! finds where the two logs part, by the leader epochs in them, and the follower cuts there.
//!
//! Pure: no clock, no randomness, no input or output.

#![no_std]

extern crate alloc;

mod history;
mod progress;

use alloc::vec::Vec;
use core::time::Duration;

use catalog::PartitionState;
use model::{Instant, LeaderEpoch, NodeId, Offset};

pub use history::{History, Joint, Tip, compare, cut_at};

use progress::Followers;

/// How long a copy may be behind and still count as in sync.
pub const PATIENCE: Duration = Duration::from_secs(3);

/// How far a follower is behind, as its leader knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lag {
    /// The follower.
    pub node: NodeId,
    /// How many records it lacks.
    pub records: u64,
    /// How long it has lacked some; none if this leader has never seen it with everything.
    pub time: Option<Duration>,
}

/// One copy of a partition.
#[derive(Debug, Clone)]
pub struct Replica {
    me: NodeId,
    /// One past the last record on disk here.
    end: Offset,
    /// One past the last record that is known to be committed.
    committed: Offset,
    term: Option<Term>,
    epoch: LeaderEpoch,
    /// See [`Self::require`].
    in_sync_min: Option<usize>,
}

/// What only a leader knows.
#[derive(Debug, Clone)]
struct Term {
    began: Instant,
    /// All that it had then must be committed before it serves anybody: readers have seen some of it.
    inherited: Offset,
    replicas: Vec<NodeId>,
    isr: Vec<NodeId>,
    /// The ISR that was asked for last. It may hold already, so its members count too.
    asked: Vec<NodeId>,
    /// Whether a request for `asked` got no answer, so that it may still take effect.
    is_request_in_doubt: bool,
    /// Those that keep up and lack a little. Commits wait for them, or under load they would never have all.
    joining: Vec<NodeId>,
    followers: Followers,
    /// Since when the ISR is as it is.
    steady_since: Instant,
}

impl Replica {
    /// A copy as it was found on disk. What of it is committed is not known yet.
    #[must_use]
    pub const fn new(me: NodeId, end: Offset) -> Self {
        Self {
            me,
            end,
            committed: Offset::ZERO,
            term: None,
            epoch: LeaderEpoch(0),
            in_sync_min: None,
        }
    }

    /// Takes note of what the cluster has agreed on. `reach` is the end with what is on its way to the disk.
    pub fn agree(&mut self, agreed: &PartitionState, reach: Offset, now: Instant) {
        let is_new = agreed.leader_epoch != self.epoch || self.term.is_none();
        self.epoch = agreed.leader_epoch;
        if agreed.leader != Some(self.me) {
            self.term = None;
            return;
        }
        let term = self.term.take().filter(|_| !is_new);
        let mut term = term.unwrap_or_else(|| Term {
            began: now,
            inherited: reach,
            replicas: Vec::new(),
            isr: Vec::new(),
            asked: Vec::new(),
            is_request_in_doubt: false,
            joining: Vec::new(),
            followers: Followers::default(),
            steady_since: now,
        });
        if term.isr != agreed.isr {
            term.steady_since = now;
            term.asked.clear();
            term.is_request_in_doubt = false;
            // One that was put out may come back with another disk.
            let left = |node: &NodeId| term.isr.contains(node) && !agreed.isr.contains(node);
            term.followers.forget(left);
        }
        term.replicas.clone_from(&agreed.replicas);
        term.isr.clone_from(&agreed.isr);
        self.term = Some(term);
        self.commit();
    }

    /// Sets how many copies must be in sync before anything new is committed; `None` for half of them.
    pub fn require(&mut self, in_sync_min: Option<usize>) {
        self.in_sync_min = in_sync_min;
        self.commit();
    }

    /// This copy is on disk up to here.
    pub fn synced(&mut self, end: Offset) {
        self.end = end;
        self.commit();
    }

    /// This copy ends here now: what came behind was not committed.
    pub fn cut(&mut self, end: Offset) {
        self.end = end;
        self.committed = self.committed.min(end);
    }

    /// A follower has everything up to here on disk, and agrees with this leader that far.
    pub fn follower_synced(&mut self, node: NodeId, end: Offset, now: Instant) {
        let own_end = self.end;
        if let Some(term) = &mut self.term {
            term.followers.note(node, end, own_end, now);
            self.commit();
        }
    }

    /// The first offset that a follower keeps.
    pub fn follower_begins(&mut self, node: NodeId, start: Offset) {
        if let Some(term) = &mut self.term {
            term.followers.begins(node, start);
        }
    }

    /// Whether no copy in sync keeps anything before this offset, so that nothing of it can come back.
    #[must_use]
    pub fn is_deleted_before(&self, start: Offset) -> bool {
        let Some(term) = &self.term else {
            return false;
        };
        let mut others = term.isr.iter().filter(|node| **node != self.me);
        others.all(|node| term.followers.start(*node) >= start)
    }

    /// How far the followers are behind, in the order of the replicas; `start` is the first offset that this copy keeps.
    #[must_use]
    pub fn lags(&self, now: Instant, start: Offset) -> Vec<Lag> {
        let Some(term) = &self.term else {
            return Vec::new();
        };
        let others = term.replicas.iter().filter(|node| **node != self.me);
        let lag = |node: &NodeId| {
            let records = self.end.since(term.followers.end(*node).max(start));
            let time = match records {
                0 => Some(Duration::ZERO),
                _ => term.followers.caught_up(*node).map(|at| now.since(at)),
            };
            Lag {
                node: *node,
                records,
                time,
            }
        };
        others.map(lag).collect()
    }

    /// How long this node has led with the same ISR.
    #[must_use]
    pub fn steady_for(&self, now: Instant) -> Duration {
        let term = self.term.as_ref();
        term.map_or(Duration::ZERO, |term| now.since(term.steady_since))
    }

    /// The leader says that everything up to here is committed.
    pub fn heard_committed(&mut self, committed: Offset) {
        if self.term.is_none() {
            self.committed = self.committed.max(committed.min(self.end));
        }
    }

    /// One past the last committed record.
    #[must_use]
    pub const fn committed(&self) -> Offset {
        self.committed
    }

    /// Whether this is the leader.
    #[must_use]
    pub const fn leads(&self) -> bool {
        self.term.is_some()
    }

    /// Whether this is the leader, and all that it began with is committed.
    #[must_use]
    pub fn serves(&self) -> bool {
        let term = self.term.as_ref();
        term.is_some_and(|term| self.committed >= term.inherited)
    }

    /// How many copies are in sync, and how many have to be before anything is committed, if there are too few.
    #[must_use]
    pub fn lacks_copies(&self) -> Option<(usize, usize)> {
        let term = self.term.as_ref()?;
        let (there, needed) = (term.isr.len(), self.needed(term));
        (there < needed).then_some((there, needed))
    }

    /// On how many disks everything up to here is, as far as the leader knows.
    #[must_use]
    pub fn copies(&self, end: Offset) -> usize {
        let term = self.term.as_ref();
        1 + term.map_or(0, |term| term.followers.with(end))
    }

    /// Whether a follower whose log ends like this can go on without a look at the leader's, which starts
    /// there: its log was found to fit since this leader began, and has not changed, or ends with a record of
    /// this leader. A request may come late, and tell of records that the follower has given up since.
    #[must_use]
    pub fn knows(&self, follower: NodeId, tip: Tip, start: Offset) -> bool {
        let Some(term) = &self.term else {
            return false;
        };
        let is_same = term.followers.end(follower) == tip.end || tip.epoch == Some(self.epoch);
        tip.end >= start && term.followers.has(follower) && is_same
    }

    /// Returns the followers that commits wait for, and that this leader has not heard for this long.
    #[must_use]
    pub fn silent(&self, now: Instant, since: Duration) -> Vec<NodeId> {
        let Some(term) = &self.term else {
            return Vec::new();
        };
        let is_silent = |node: &&NodeId| {
            let heard = term.followers.heard(**node).unwrap_or(term.began);
            **node != self.me && now.since(heard) >= since
        };
        let is_counted = |node: &&NodeId| {
            term.isr.contains(node) || term.asked.contains(node) || term.joining.contains(node)
        };
        let counted = term.replicas.iter().filter(is_counted);
        counted.filter(is_silent).copied().collect()
    }

    /// Another ISR to ask the cluster for, if there should be one: without those that are behind for long,
    /// and with those that have caught up. From now on its members count, for one of them may lead as soon
    /// as it is agreed on, and this leader may hear that late.
    ///
    /// A fenced node is left out (as in Kafka's KIP-841). One that shuts down fences itself while it still
    /// follows, and commits would wait for it after it has gone.
    pub fn next_isr(
        &mut self,
        now: Instant,
        is_fenced: impl Fn(NodeId) -> bool,
    ) -> Option<Vec<NodeId>> {
        let wanted = self.choose_isr(now, is_fenced);
        self.commit();
        wanted
    }

    /// Records that the cluster has answered the last request of [`Self::next_isr`] and left the partition unchanged.
    /// Commits stop waiting for the nodes that were to join, unless an earlier request may still take effect.
    pub fn isr_request_rejected(&mut self) {
        if let Some(term) = self.term.as_mut().filter(|term| !term.is_request_in_doubt) {
            term.asked.clear();
        }
        self.commit();
    }

    /// Records that the last request of [`Self::next_isr`] got no answer.
    pub fn isr_request_unanswered(&mut self) {
        if let Some(term) = &mut self.term {
            term.is_request_in_doubt = true;
        }
    }

    fn choose_isr(
        &mut self,
        now: Instant,
        is_fenced: impl Fn(NodeId) -> bool,
    ) -> Option<Vec<NodeId>> {
        let committed = self.committed;
        let term = self.term.as_mut()?;
        let (mut wanted, mut joining) = (Vec::new(), Vec::new());
        for node in &term.replicas {
            let is_in = term.isr.contains(node);
            let is_new = is_in && now.since(term.began) < PATIENCE;
            if *node != self.me && is_fenced(*node) {
                term.followers.disqualify(*node);
            } else if *node == self.me || is_new {
                wanted.push(*node);
            } else if term.followers.keeps_up(*node, now) {
                let has_all = is_in || term.followers.end(*node) >= committed;
                let list = if has_all { &mut wanted } else { &mut joining };
                list.push(*node);
            }
        }
        term.joining = joining;
        let is_same = wanted.len() == term.isr.len() && wanted.iter().all(|n| term.isr.contains(n));
        if is_same {
            return None;
        }
        for node in &wanted {
            if !term.asked.contains(node) {
                term.asked.push(*node);
            }
        }
        Some(wanted)
    }

    fn commit(&mut self) {
        let Some(term) = &self.term else {
            return;
        };
        // What the leader began with may have been acknowledged, however few copies are left now.
        let needed = self.needed(term);
        let has_enough = term.isr.len() >= needed;
        if !has_enough && term.isr.len() < half(term.replicas.len()).min(needed) {
            return;
        }
        let most = if has_enough { self.end } else { term.inherited };
        let counted = term.isr.iter().chain(&term.asked).chain(&term.joining);
        let ends = counted.map(|node| {
            if *node == self.me {
                self.end
            } else {
                term.followers.end(*node)
            }
        });
        if let Some(end) = ends.min() {
            self.committed = self.committed.max(end.min(most));
        }
    }

    /// How many copies must be in sync before anything new is committed.
    fn needed(&self, term: &Term) -> usize {
        self.in_sync_min
            .unwrap_or_else(|| half(term.replicas.len()))
    }
}

/// Half of the copies, so that of two either may fail.
const fn half(copies: usize) -> usize {
    copies.div_ceil(2)
}
