//! The leader's view of each follower's progress.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use core::time::Duration;

use model::{Instant, NodeId, Offset};
use sorted::SortedMap;

use crate::{LAG_TIME_MAX, TRANSFER_GRACE};

/// The minimum time between two samples of the leader's end offset that are kept for a lagging follower.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);

/// The followers that have fetched in the current leader epoch.
#[derive(Debug, Clone, Default)]
pub(crate) struct Followers {
    current: SortedMap<NodeId, Follower>,
    /// The last state of the followers whose progress was discarded. It is used only for reports, and never counts
    /// towards a commit. Boxed, because most replicas have none.
    forgotten: Option<Box<SortedMap<NodeId, Follower>>>,
}

#[derive(Debug, Clone)]
struct Follower {
    start: Offset,
    /// The end offset of the follower's records on disk.
    end: Offset,
    /// The last time that the follower had all of the leader's records.
    caught_up: Option<Instant>,
    /// The time of the last fetch, and the leader's end offset at that time.
    last_fetch: (Instant, Offset),
    /// Samples of (fetch time, leader's end offset) from recent fetches, for the end offsets that the follower has not
    /// reached yet. Oldest first.
    unreached: VecDeque<(Instant, Offset)>,
    /// True if the follower must fetch again before it counts as keeping up.
    is_disqualified: bool,
}

impl Followers {
    /// Records a fetch. If the follower has reached the end offset that the leader had at an earlier fetch, it counts
    /// as having been caught up at the time of that fetch. Under load, a healthy follower can always be several fetches
    /// behind.
    pub(crate) fn record_fetch(
        &mut self,
        node: NodeId,
        end: Offset,
        own_end: Offset,
        now: Instant,
    ) {
        let this_fetch = (now, own_end);
        let follower = self.current.entry(node).or_insert(Follower {
            start: Offset::ZERO,
            end,
            caught_up: None,
            last_fetch: this_fetch,
            unreached: VecDeque::new(),
            is_disqualified: false,
        });
        let samples = follower.unreached.iter();
        let samples = samples.chain([&follower.last_fetch, &this_fetch]);
        let reached = samples.filter(|(_, sample)| end >= *sample);
        follower.caught_up = follower.caught_up.max(reached.map(|(at, _)| *at).max());

        let unreached = &mut follower.unreached;
        let kept_for = LAG_TIME_MAX + TRANSFER_GRACE;
        unreached.retain(|(at, sample)| end < *sample && now.since(*at) < kept_for);
        let is_due = |(at, _): &(Instant, Offset)| now.since(*at) >= SAMPLE_INTERVAL;
        if end < own_end && unreached.back().is_none_or(is_due) {
            unreached.push_back(this_fetch);
        }
        follower.end = end;
        follower.last_fetch = this_fetch;
        follower.is_disqualified = false;
    }

    pub(crate) fn set_start(&mut self, node: NodeId, start: Offset) {
        if let Some(follower) = self.current.get_mut(&node) {
            follower.start = start;
        }
    }

    pub(crate) fn forget(&mut self, is_gone: impl Fn(&NodeId) -> bool) {
        for (node, follower) in self.current.extract_if(.., |node, _| is_gone(node)) {
            self.forgotten
                .get_or_insert_default()
                .insert(node, follower);
        }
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

    /// Returns true if the follower was caught up within `lag_max`.
    pub(crate) fn keeps_up(&self, node: NodeId, now: Instant, lag_max: Duration) -> bool {
        let follower = self.current.get(&node).filter(|it| !it.is_disqualified);
        let caught_up = follower.and_then(|it| it.caught_up);
        caught_up.is_some_and(|at| now.since(at) < lag_max)
    }

    /// Returns true if the follower has fetched within [`LAG_TIME_MAX`], but was not caught up in that time.
    pub(crate) fn lags_but_fetches(&self, node: NodeId, now: Instant) -> bool {
        let is_recent = |at: Instant| now.since(at) < LAG_TIME_MAX;
        let follower = self.current.get(&node);
        follower
            .is_some_and(|it| is_recent(it.last_fetch.0) && !it.caught_up.is_some_and(is_recent))
    }

    pub(crate) fn synced(&self, end: Offset) -> impl Iterator<Item = NodeId> {
        let synced = self.current.iter().filter(move |(_, it)| it.end >= end);
        synced.map(|(node, _)| *node)
    }

    pub(crate) fn last_ends(&self) -> impl Iterator<Item = (NodeId, Offset, Instant)> {
        let forgotten = self.forgotten.iter().flat_map(|it| it.iter());
        let forgotten = forgotten.filter(|(node, _)| !self.has(**node));
        let all = self.current.iter().chain(forgotten);
        all.map(|(node, it)| (*node, it.end, it.last_fetch.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_keeps_up_by_its_delay_and_not_by_its_number_of_fetches() {
        // The leader appends one record between two fetches, which are 100 ms apart.
        for (fetches_behind, keeps_up) in [(0, true), (1, true), (8, true), (25, true), (31, false)]
        {
            let mut followers = Followers::default();
            let node = NodeId(1);
            for step in 100..300 {
                let now = Instant::ZERO.after(Duration::from_millis(100 * step));
                let [end, own_end] =
                    [step - fetches_behind, step].map(|it| Offset::new(it).unwrap());
                followers.record_fetch(node, end, own_end, now);
                if step > 140 {
                    assert_eq!(
                        followers.keeps_up(node, now, LAG_TIME_MAX),
                        keeps_up,
                        "{fetches_behind} at {step}"
                    );
                }
            }
        }
    }
}
