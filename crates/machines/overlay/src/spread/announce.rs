//! Anti-entropy: announces end offsets to neighbours, and pulls from those that are ahead.

use alloc::vec::Vec;
use core::time::Duration;

use model::{Instant, Offset, PartitionId, PartitionIndex, TopicId};
use sorted::SortedMap;

use super::{Disseminator, OriginEnds, Output, Topic};
use crate::{Members, Peer};

const ANNOUNCE_FANOUT: usize = 2;

#[derive(Debug)]
pub(super) struct Announcer {
    pub(super) next: Instant,
    interval: Duration,
    /// The time at which the last full announcement (of all logs) began for a busy topic.
    refreshed: Instant,
    /// A counter that increases whenever any of the topic's logs grows.
    changes: u64,
    /// The value of `changes` at the previous round of announcements.
    last: u64,
    /// The value of `changes` at the last announcement to each peer.
    announced: SortedMap<Peer, u64>,
    turn: u32,
}

/// A scheduled or running pull of a log in which a peer is ahead.
#[derive(Debug)]
pub(super) struct PendingPull {
    pub(super) source: Peer,
    /// The highest end offset that a peer has announced.
    pub(super) end: Offset,
    /// The earliest time to pull. Until then, a push may still deliver the records.
    pull_at: Instant,
    /// The local end offset when the pull was sent, while it is in flight.
    pulled_from: Option<Offset>,
}

impl PendingPull {
    pub(super) fn wait_until(&mut self, at: Instant) {
        self.pull_at = self.pull_at.max(at);
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.pulled_from.is_none().then_some(self.pull_at)
    }
}

impl Announcer {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            next: now,
            interval: Duration::ZERO,
            refreshed: now,
            changes: 0,
            last: 0,
            announced: SortedMap::new(),
            turn: 0,
        }
    }

    /// Records that a log has grown, and returns the new change counter.
    pub(super) fn changed(&mut self, now: Instant, interval: Duration) -> u64 {
        self.changes += 1;
        self.interval = interval;
        self.next = self.next.min(now.after(interval));
        self.changes
    }

    /// Schedules an immediate announcement of all logs if the topic has gained members, which may include this node.
    pub(super) fn members_changed(&mut self, now: Instant, is_larger: bool) {
        if is_larger {
            self.interval = Duration::ZERO;
            self.next = now;
            self.announced.clear();
        }
    }

    /// Forgets what was announced to a peer, so that its next announcement lists all logs.
    pub(super) fn forget(&mut self, peer: Peer) {
        self.announced.remove(&peer);
    }

    /// Schedules the next round. Returns true if this round is a periodic refresh, which lists unchanged logs too.
    fn step(&mut self, now: Instant, min: Duration, max: Duration) -> bool {
        let is_quiet = self.changes == self.last;
        let is_refresh = is_quiet && self.interval >= max;
        // A busy topic also announces all its logs periodically. Otherwise a peer that has missed a log's last
        // announcement would not learn of it until all other logs are idle.
        if !is_quiet && now.since(self.refreshed) >= max {
            self.refreshed = now;
            self.announced.clear();
        }
        self.last = self.changes;
        self.interval = if is_quiet {
            (self.interval * 2).clamp(min, max)
        } else {
            min
        };
        self.next = now.after(self.interval);
        is_refresh
    }
}

impl Topic {
    /// Returns the peers to announce to in this round: the nearest unsuspected member of each of the next few subcubes.
    /// Successive rounds rotate through the levels.
    fn next_neighbours(&mut self, me: Peer, is_up: impl Fn(Peer) -> bool) -> Vec<Peer> {
        let levels = self.members.levels(me);
        let mut chosen = Vec::new();
        for _ in 0..levels {
            self.announcer.turn = self.announcer.turn % levels + 1;
            let mut subcube = self.members.subcube(me, self.announcer.turn);
            chosen.extend(subcube.find(|peer| is_up(*peer)));
            if chosen.len() == ANNOUNCE_FANOUT {
                break;
            }
        }
        chosen
    }

    fn heads_since(&self, change: u64) -> OriginEnds {
        let changed = self.logs.iter().filter(|(_, log)| log.change > change);
        changed.map(|(index, log)| (*index, log.end)).collect()
    }
}

impl Disseminator {
    pub(super) fn announce_to_neighbours(&mut self, now: Instant) {
        let links = &self.links;
        let me = self.me;
        let is_up = |peer: Peer| links.get(&peer).is_none_or(|link| !link.is_suspect(now));
        let interval_min = self.timings.announce_interval;
        let interval_max = self.timings.announce_interval_max;

        for (id, topic) in &mut self.topics {
            if now < topic.announcer.next {
                continue;
            }

            let is_refresh = topic.announcer.step(now, interval_min, interval_max);
            for to in topic.next_neighbours(me, is_up) {
                let announced = topic.announcer.announced.get(&to).copied();
                let is_all = is_refresh || announced.is_none();
                let heads = topic.heads_since(announced.filter(|_| !is_all).unwrap_or(0));
                if heads.is_empty() && !is_all {
                    continue;
                }

                topic
                    .announcer
                    .announced
                    .insert(to, topic.announcer.changes);
                self.outputs.push_back(Output::Announce {
                    to,
                    topic: *id,
                    heads,
                    is_all,
                });
            }
        }
    }

    /// Handles a peer's announcement. Returns the logs in which this node is ahead.
    pub fn handle_announcement(
        &mut self,
        now: Instant,
        from: Peer,
        topic: TopicId,
        heads: &[(PartitionIndex, Offset)],
        is_all: bool,
    ) -> OriginEnds {
        self.heard(now, from);
        self.compare(now, from, topic, heads);
        let Some(topic) = self.topics.get(&topic) else {
            return OriginEnds::new();
        };
        let ends = topic.logs.iter().map(|(index, log)| (*index, log.end));
        ahead_of(ends, heads, is_all)
    }

    /// Schedules a pull for each log in which `source` is ahead.
    pub(super) fn compare(
        &mut self,
        now: Instant,
        source: Peer,
        id: TopicId,
        heads: &[(PartitionIndex, Offset)],
    ) {
        let Some(topic) = self.topics.get_mut(&id) else {
            return;
        };
        if !topic.members.contains(self.me) {
            // A non-member forwards its own writes, but stores no other node's log.
            return;
        }
        if heads.is_empty() {
            return;
        }

        let delay = self.timings.pull_after * depth(&topic.members, source, self.me);
        for (index, end) in heads {
            let log = topic.logs.entry(*index).or_default();
            if *end <= log.end {
                continue;
            }

            let pull_at = now.after(delay);
            match &mut log.wanted {
                Some(wanted) if wanted.pulled_from.is_some() || wanted.pull_at <= pull_at => {
                    wanted.end = wanted.end.max(*end);
                }
                wanted => {
                    *wanted = Some(PendingPull {
                        source,
                        end: *end,
                        pull_at,
                        pulled_from: None,
                    });
                }
            }
        }
    }

    pub(super) fn send_due_pulls(&mut self, now: Instant) {
        for (id, topic) in &mut self.topics {
            for (index, log) in &mut topic.logs {
                let due = log
                    .wanted
                    .as_mut()
                    .filter(|it| it.due().is_some_and(|due| due <= now));
                let Some(wanted) = due else { continue };
                wanted.pulled_from = Some(log.end);
                self.outputs.push_back(Output::Pull {
                    from: wanted.source,
                    log: PartitionId {
                        topic: *id,
                        index: *index,
                    },
                    at: log.end,
                });
            }
        }
    }

    /// Handles the end of a pull. Pulls again if it fetched records but the log is still behind the announced end.
    pub(super) fn pulled(&mut self, now: Instant, id: PartitionId) {
        let topic = self.topics.get_mut(&id.topic);
        let Some(log) = topic.and_then(|topic| topic.logs.get_mut(&id.index)) else {
            return;
        };
        let is_further = |pulled_from: Offset| log.end > pulled_from;
        match &mut log.wanted {
            Some(wanted) if wanted.pulled_from.is_some_and(is_further) => {
                wanted.pulled_from = None;
                wanted.pull_at = now;
                self.send_due_pulls(now);
            }
            // The pull fetched nothing. Give up until a peer announces more records again.
            wanted => *wanted = None,
        }
    }
}

/// Returns the number of hops from `from` to `to` in the broadcast tree. The delay before a pull grows with it, so that
/// nearer nodes pull first, and then push to the farther ones.
fn depth(members: &Members, from: Peer, to: Peer) -> u32 {
    members.place(from, to).map_or(1, |place| place.depth)
}

/// Returns the entries of `ends` that are ahead of a peer's `heads`. If `is_all` is set, a log that is missing from
/// `heads` counts as empty on the peer.
pub fn ahead_of(
    ends: impl Iterator<Item = (PartitionIndex, Offset)>,
    heads: &[(PartitionIndex, Offset)],
    is_all: bool,
) -> OriginEnds {
    let announced: SortedMap<PartitionIndex, Offset> = heads.iter().copied().collect();
    let is_ahead = |(index, end): &(PartitionIndex, Offset)| match announced.get(index) {
        Some(announced) => end > announced,
        None => is_all && *end > Offset::ZERO,
    };
    ends.filter(is_ahead).collect()
}
