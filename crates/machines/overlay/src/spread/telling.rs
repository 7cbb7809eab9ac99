//! Telling neighbours how far logs are, and asking those who are further.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use model::{Instant, Offset, PartitionId, PartitionIndex, TopicId};

use super::{Heads, Output, Spread, Topic};
use crate::{Members, Peer};

/// How many neighbours are told at a time.
const TOLD_AT_ONCE: usize = 2;

/// When somebody is told of a topic's logs, and of what.
#[derive(Debug)]
pub(super) struct Telling {
    pub(super) next: Instant,
    interval: Duration,
    /// Counts how often any log has grown.
    changes: u64,
    /// How often it had when somebody was last told.
    last: u64,
    /// The same for each node.
    told: BTreeMap<Peer, u64>,
    /// The level whose neighbour comes next.
    turn: u32,
}

/// A log that is further elsewhere.
#[derive(Debug)]
pub(super) struct Wanted {
    pub(super) source: Peer,
    /// How far it is there.
    pub(super) end: Offset,
    /// The tree may bring it before that.
    ask_at: Instant,
    /// How far it was here when it was asked for, while that is under way.
    asked_at: Option<Offset>,
}

impl Wanted {
    /// Asks no earlier than this.
    pub(super) fn wait_until(&mut self, at: Instant) {
        self.ask_at = self.ask_at.max(at);
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.asked_at.is_none().then_some(self.ask_at)
    }
}

impl Telling {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            next: now,
            interval: Duration::ZERO,
            changes: 0,
            last: 0,
            told: BTreeMap::new(),
            turn: 0,
        }
    }

    /// A log has grown. Gives the number of the change.
    pub(super) fn changed(&mut self, now: Instant, interval: Duration) -> u64 {
        self.changes += 1;
        self.interval = interval;
        self.next = self.next.min(now.after(interval));
        self.changes
    }

    /// Others take part than before.
    pub(super) fn start_over(&mut self, now: Instant, is_larger: bool) {
        if is_larger {
            self.interval = Duration::ZERO;
            self.next = now;
        }
    }

    /// A node may have lost what it was told.
    pub(super) fn forget(&mut self, peer: Peer) {
        self.told.remove(&peer);
    }

    /// Whether all logs are to be told of, however long they have been quiet.
    fn step(&mut self, now: Instant, (min, max): (Duration, Duration)) -> bool {
        let is_quiet = self.changes == self.last;
        let is_refresh = is_quiet && self.interval >= max;
        self.last = self.changes;
        self.interval = match is_quiet {
            true => (self.interval * 2).clamp(min, max),
            false => min,
        };
        self.next = now.after(self.interval);
        is_refresh
    }
}

impl Topic {
    /// The neighbours whose turn it is.
    fn next_neighbours(&mut self, me: Peer, is_up: impl Fn(Peer) -> bool) -> Vec<Peer> {
        let levels = self.members.levels(me);
        let mut chosen = Vec::new();
        for _ in 0..levels {
            self.telling.turn = self.telling.turn % levels + 1;
            let mut across = self.members.across(me, self.telling.turn);
            chosen.extend(across.find(|peer| is_up(*peer)));
            if chosen.len() == TOLD_AT_ONCE {
                break;
            }
        }
        chosen
    }

    fn heads_since(&self, change: u64) -> Heads {
        let changed = self.logs.iter().filter(|(_, log)| log.change > change);
        changed.map(|(index, log)| (*index, log.end)).collect()
    }
}

impl Spread {
    pub(super) fn tell_neighbours(&mut self, now: Instant) {
        let (links, me) = (&self.links, self.me);
        let is_up = |peer: Peer| links.get(&peer).is_none_or(|link| !link.is_suspect(now));
        let intervals = (self.timings.tell_interval, self.timings.tell_interval_max);
        for (id, topic) in &mut self.topics {
            if now < topic.telling.next {
                continue;
            }
            let is_refresh = topic.telling.step(now, intervals);
            for to in topic.next_neighbours(me, is_up) {
                let told = topic.telling.told.get(&to).copied();
                let is_all = is_refresh || told.is_none();
                let heads = topic.heads_since(told.filter(|_| !is_all).unwrap_or(0));
                if heads.is_empty() && !is_all {
                    continue;
                }
                topic.telling.told.insert(to, topic.telling.changes);
                self.outputs.push_back(Output::Tell {
                    to,
                    topic: *id,
                    heads,
                    is_all,
                });
            }
        }
    }

    /// Another node tells how far logs are there. Gives those that are further here.
    pub fn hear(
        &mut self,
        now: Instant,
        from: Peer,
        topic: TopicId,
        heads: &[(PartitionIndex, Offset)],
        is_all: bool,
    ) -> Heads {
        self.heard(now, from);
        self.compare(now, from, topic, heads);
        let Some(topic) = self.topics.get(&topic) else {
            return Heads::new();
        };
        let told: BTreeMap<PartitionIndex, Offset> = heads.iter().copied().collect();
        let ahead = topic
            .logs
            .iter()
            .filter(|(index, log)| match told.get(index) {
                Some(end) => log.end > *end,
                None => is_all && log.end > Offset::ZERO,
            });
        ahead.map(|(index, log)| (*index, log.end)).collect()
    }

    /// Notes which logs are further at another node.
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
            // It hands on what it writes itself, and keeps nothing else.
            return;
        }
        if heads.is_empty() {
            return;
        }
        let patience = self.timings.pull_after * depth(&topic.members, source, self.me);
        for (index, end) in heads {
            let log = topic.logs.entry(*index).or_default();
            if *end <= log.end {
                continue;
            }
            let ask_at = now.after(patience);
            match &mut log.wanted {
                Some(wanted) if wanted.asked_at.is_some() || wanted.ask_at <= ask_at => {
                    wanted.end = wanted.end.max(*end);
                }
                wanted => {
                    *wanted = Some(Wanted {
                        source,
                        end: *end,
                        ask_at,
                        asked_at: None,
                    });
                }
            }
        }
    }

    pub(super) fn ask_for_wanted(&mut self, now: Instant) {
        for (id, topic) in &mut self.topics {
            for (index, log) in &mut topic.logs {
                let due = log
                    .wanted
                    .as_mut()
                    .filter(|it| it.due().is_some_and(|due| due <= now));
                let Some(wanted) = due else { continue };
                wanted.asked_at = Some(log.end);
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

    /// Asks on for as long as that brings something.
    pub(super) fn pulled(&mut self, now: Instant, id: PartitionId) {
        let topic = self.topics.get_mut(&id.topic);
        let Some(log) = topic.and_then(|topic| topic.logs.get_mut(&id.index)) else {
            return;
        };
        let is_further = |asked_at: Offset| log.end > asked_at;
        match &mut log.wanted {
            Some(wanted) if wanted.asked_at.is_some_and(is_further) => {
                wanted.asked_at = None;
                wanted.ask_at = now;
                self.ask_for_wanted(now);
            }
            // Somebody will tell again.
            wanted => *wanted = None,
        }
    }
}

/// Over how many hops records get here from a node; a nearer node asks earlier, and hands them on.
fn depth(members: &Members, from: Peer, to: Peer) -> u32 {
    members.place(from, to).map_or(1, |place| place.depth)
}
