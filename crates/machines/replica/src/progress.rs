//! The leader's view of each follower's progress.

use alloc::collections::BTreeMap;

use model::{Instant, NodeId, Offset};

use crate::LAG_TIME_MAX;

/// The followers that have fetched in the current leader epoch.
#[derive(Debug, Clone, Default)]
pub(crate) struct Followers(BTreeMap<NodeId, Follower>);

#[derive(Debug, Clone, Copy)]
struct Follower {
    start: Offset,
    /// The end offset of the follower's records on disk.
    end: Offset,
    /// The last time that the follower had all of the leader's records.
    caught_up: Option<Instant>,
    /// The time of the last fetch, and the leader's end offset at that time.
    last_fetch: (Instant, Offset),
    /// True if the follower must fetch again before it counts as keeping up.
    is_disqualified: bool,
}

impl Followers {
    /// Records a fetch. A follower that has reached the leader's end offset as of its previous fetch counts as caught
    /// up at that time, because under load it never has the very last record.
    pub(crate) fn record_fetch(
        &mut self,
        node: NodeId,
        end: Offset,
        own_end: Offset,
        now: Instant,
    ) {
        let before = self.0.get(&node).copied();
        let caught_up = match before {
            _ if end >= own_end => Some(now),
            Some(before) if end >= before.last_fetch.1 => Some(before.last_fetch.0),
            _ => None,
        };
        let caught_up = caught_up.max(before.and_then(|before| before.caught_up));
        let last_fetch = (now, own_end);
        self.0.insert(
            node,
            Follower {
                start: before.map_or(Offset::ZERO, |before| before.start),
                end,
                caught_up,
                last_fetch,
                is_disqualified: false,
            },
        );
    }

    pub(crate) fn set_start(&mut self, node: NodeId, start: Offset) {
        if let Some(follower) = self.0.get_mut(&node) {
            follower.start = start;
        }
    }

    pub(crate) fn forget(&mut self, is_gone: impl Fn(&NodeId) -> bool) {
        self.0.retain(|node, _| !is_gone(node));
    }

    /// Stops counting a follower as keeping up until its next fetch.
    pub(crate) fn disqualify(&mut self, node: NodeId) {
        if let Some(follower) = self.0.get_mut(&node) {
            follower.is_disqualified = true;
        }
    }

    pub(crate) fn has(&self, node: NodeId) -> bool {
        self.0.contains_key(&node)
    }

    pub(crate) fn last_fetch(&self, node: NodeId) -> Option<Instant> {
        self.0.get(&node).map(|it| it.last_fetch.0)
    }

    pub(crate) fn start(&self, node: NodeId) -> Offset {
        self.0.get(&node).map_or(Offset::ZERO, |it| it.start)
    }

    pub(crate) fn end(&self, node: NodeId) -> Offset {
        self.0.get(&node).map_or(Offset::ZERO, |it| it.end)
    }

    pub(crate) fn caught_up(&self, node: NodeId) -> Option<Instant> {
        self.0.get(&node).and_then(|it| it.caught_up)
    }

    /// Returns true if the follower was caught up within [`LAG_TIME_MAX`].
    pub(crate) fn keeps_up(&self, node: NodeId, now: Instant) -> bool {
        let follower = self.0.get(&node).filter(|it| !it.is_disqualified);
        let caught_up = follower.and_then(|it| it.caught_up);
        caught_up.is_some_and(|at| now.since(at) < LAG_TIME_MAX)
    }

    pub(crate) fn count_synced(&self, end: Offset) -> usize {
        self.0.values().filter(|it| it.end >= end).count()
    }
}
