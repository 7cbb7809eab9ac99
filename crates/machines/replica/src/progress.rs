//! The leader's view of each follower's progress.

use alloc::collections::BTreeMap;

use model::{Instant, NodeId, Offset};

use crate::LAG_TIME_MAX;

/// The followers that have fetched in the current leader epoch.
#[derive(Debug, Clone, Default)]
pub(crate) struct Followers {
    current: BTreeMap<NodeId, Follower>,
    /// The last state of forgotten followers. It is reported, but never counts towards a commit.
    forgotten: BTreeMap<NodeId, Follower>,
}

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
        let before = self.current.get(&node).copied();
        let caught_up = match before {
            _ if end >= own_end => Some(now),
            Some(before) if end >= before.last_fetch.1 => Some(before.last_fetch.0),
            _ => None,
        };
        let caught_up = caught_up.max(before.and_then(|before| before.caught_up));
        let last_fetch = (now, own_end);
        self.current.insert(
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
        if let Some(follower) = self.current.get_mut(&node) {
            follower.start = start;
        }
    }

    pub(crate) fn forget(&mut self, is_gone: impl Fn(&NodeId) -> bool) {
        let gone = self.current.extract_if(.., |node, _| is_gone(node));
        self.forgotten.extend(gone);
    }

    /// Stops counting a follower as keeping up until its next fetch.
    pub(crate) fn disqualify(&mut self, node: NodeId) {
        if let Some(follower) = self.current.get_mut(&node) {
            follower.is_disqualified = true;
        }
    }

    pub(crate) fn has(&self, node: NodeId) -> bool {
        self.current.contains_key(&node)
    }

    pub(crate) fn last_fetch(&self, node: NodeId) -> Option<Instant> {
        self.current.get(&node).map(|it| it.last_fetch.0)
    }

    pub(crate) fn start(&self, node: NodeId) -> Offset {
        self.current.get(&node).map_or(Offset::ZERO, |it| it.start)
    }

    pub(crate) fn end(&self, node: NodeId) -> Offset {
        self.current.get(&node).map_or(Offset::ZERO, |it| it.end)
    }

    pub(crate) fn caught_up(&self, node: NodeId) -> Option<Instant> {
        self.current.get(&node).and_then(|it| it.caught_up)
    }

    /// Returns true if the follower was caught up within [`LAG_TIME_MAX`].
    pub(crate) fn keeps_up(&self, node: NodeId, now: Instant) -> bool {
        let follower = self.current.get(&node).filter(|it| !it.is_disqualified);
        let caught_up = follower.and_then(|it| it.caught_up);
        caught_up.is_some_and(|at| now.since(at) < LAG_TIME_MAX)
    }

    pub(crate) fn synced(&self, end: Offset) -> impl Iterator<Item = NodeId> {
        let synced = self.current.iter().filter(move |(_, it)| it.end >= end);
        synced.map(|(node, _)| *node)
    }

    pub(crate) fn last_ends(&self) -> impl Iterator<Item = (NodeId, Offset, Instant)> {
        let forgotten = self.forgotten.iter().filter(|(node, _)| !self.has(**node));
        let all = self.current.iter().chain(forgotten);
        all.map(|(node, it)| (*node, it.end, it.last_fetch.0))
    }
}
