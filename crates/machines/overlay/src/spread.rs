//! Spreading the logs of gossiped topics: what one node hands on, to whom, and what it asks for.
//!
//! A pure machine. The host tells what is on this node's disk and what others say; the machine says what to send.
//!
//! - **Push**: a record that is new here goes to one member of each part of the cube that is this node's to cover,
//!   see [`Members`]. An answer acknowledges that it is on the other disk. A node that does not answer is passed over, and
//!   another member of the same part gets the same scope, and is told where in it nobody answered.
//! - **Tell**: while a log grows, neighbours hear every moment how far it is here. What the tree has missed is
//!   found that way.
//! - **Pull**: who is behind for a moment asks the one who told it, and hands on what it gets like a record that was
//!   pushed.
//!
//! The log is the cache: there are no message ids, and no queue for each child. Who is slow gets the next piece when it has
//! taken the last one, and nobody waits for it.
//!
//! Where to start: [`Input`] and [`Output`].

mod links;
mod pushing;
mod scope;
mod telling;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::{Instant, Offset, PartitionId, PartitionIndex, TopicId};

use crate::{Members, Peer};
use links::{Duty, Link};
use pushing::Level;
use telling::{Telling, Wanted};

/// How far logs of one topic are.
pub type Heads = Vec<(PartitionIndex, Offset)>;

/// How patient a node is.
#[derive(Debug, Clone, Copy)]
pub struct Timings {
    /// A node that has not acknowledged for this long is passed over.
    pub patience: Duration,
    /// For this long.
    pub suspicion: Duration,
    /// How often neighbours are told of a log that grows.
    pub tell_interval: Duration,
    /// The same when nothing has changed for long.
    pub tell_interval_max: Duration,
    /// How long a node that is behind waits for the tree before it asks.
    pub pull_after: Duration,
}

/// What happens.
#[derive(Debug)]
pub enum Input {
    /// Who takes part in a topic, as far as is known here, without those that are down.
    Members {
        /// Which topic.
        topic: TopicId,
        /// This node may be one of them.
        members: Arc<Members>,
    },
    /// A topic is no longer this node's.
    Forget(TopicId),
    /// A log is on this node's disk up to here.
    Stored {
        /// Which log.
        log: PartitionId,
        /// One past its last record.
        end: Offset,
        /// How the last part came.
        came: Came,
    },
    /// A node has answered an [`Output::Push`]: how far each log is on its disk.
    Acknowledged {
        /// Who.
        by: Peer,
        /// One for each part, in their order.
        answers: Vec<Answer>,
    },
    /// A node does not answer, or its connection broke.
    Silent(Peer),
    /// A node gives a sign of life.
    Heard(Peer),
    /// A node has answered an [`Output::Tell`].
    Told {
        /// Who.
        by: Peer,
        /// Which topic.
        topic: TopicId,
        /// Logs that are further there.
        heads: Heads,
    },
    /// An [`Output::Pull`] has ended; what it brought was [stored](Self::Stored) before.
    Pulled(PartitionId),
    /// Time has passed.
    Tick,
}

/// What a node says to a [`Part`] of a push.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// The log is on its disk up to here.
    Has(Offset),
    /// There was no room for it; nothing was sent.
    Unsent,
    /// It does not take the log.
    Refuses,
}

/// How records came to this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Came {
    /// They were there when it started.
    Found,
    /// It is their origin.
    Written,
    /// Another node pushed them, with this [scope](Part::scope).
    Pushed(u32),
    /// It asked for them.
    Pulled,
}

/// What the host is to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send these records. One push to a node is under way at a time.
    Push {
        /// To whom.
        to: Peer,
        /// Of each log, what comes behind an offset.
        parts: Vec<Part>,
    },
    /// Tell how far logs are here.
    Tell {
        /// Whom.
        to: Peer,
        /// Which topic.
        topic: TopicId,
        /// Those that have changed since the last time, or all.
        heads: Heads,
        /// Whether it is all.
        is_all: bool,
    },
    /// Ask for what comes behind an offset.
    Pull {
        /// Whom.
        from: Peer,
        /// Which log.
        log: PartitionId,
        /// How far it is here.
        at: Offset,
    },
    /// Find out whether a node lives.
    Probe(Peer),
}

/// What to send of one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part {
    /// Which log.
    pub log: PartitionId,
    /// From here on.
    pub from: Offset,
    /// What the receiver hands on, as a number below 256 that it gives to its machine.
    pub scope: u32,
    /// Whether it is known that the receiver needs all of it. If not, much would perhaps be sent in vain.
    pub is_sure: bool,
}

/// One node.
#[derive(Debug)]
pub struct Spread {
    me: Peer,
    timings: Timings,
    topics: BTreeMap<TopicId, Topic>,
    links: BTreeMap<Peer, Link>,
    /// What is owed to parts of the cube where nobody answers just now.
    unassigned: BTreeSet<Duty>,
    outputs: VecDeque<Output>,
}

#[derive(Debug)]
struct Topic {
    members: Arc<Members>,
    logs: BTreeMap<PartitionIndex, Log>,
    telling: Telling,
}

/// A log on this node's disk.
#[derive(Debug, Default)]
struct Log {
    end: Offset,
    /// The topic's [change](Telling::changes) with which it came so far.
    change: u64,
    /// From level 1.
    levels: Vec<Level>,
    wanted: Option<Wanted>,
}

impl Spread {
    /// A node that knows nobody.
    #[must_use]
    pub const fn new(me: Peer, timings: Timings) -> Self {
        Self {
            me,
            timings,
            topics: BTreeMap::new(),
            links: BTreeMap::new(),
            unassigned: BTreeSet::new(),
            outputs: VecDeque::new(),
        }
    }

    /// Takes note of what has happened.
    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Members { topic, members } => self.set_members(now, topic, members),
            Input::Forget(topic) => {
                self.topics.remove(&topic);
            }
            Input::Stored { log, end, came } => self.stored(now, log, end, came),
            Input::Acknowledged { by, answers } => self.acknowledged(now, by, &answers),
            Input::Silent(peer) => self.silent(now, peer),
            Input::Heard(peer) => self.heard(now, peer),
            Input::Told { by, topic, heads } => {
                self.heard(now, by);
                self.compare(now, by, topic, &heads);
            }
            Input::Pulled(log) => self.pulled(now, log),
            Input::Tick => self.tick(now),
        }
    }

    /// What to do next, if anything.
    pub fn poll(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Whether there is anything to do.
    #[must_use]
    pub fn has_output(&self) -> bool {
        !self.outputs.is_empty()
    }

    /// Whether it was told who takes part in a topic.
    #[must_use]
    pub fn knows(&self, topic: TopicId) -> bool {
        self.topics.contains_key(&topic)
    }

    /// When time matters next.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let links = self
            .links
            .values()
            .filter_map(|link| link.deadline(&self.timings));
        let topics = self.topics.values().flat_map(|topic| {
            let wanted = topic
                .logs
                .values()
                .filter_map(|log| log.wanted.as_ref()?.due());
            wanted.chain([topic.telling.next])
        });
        links.chain(topics).min()
    }

    /// How far a log is on this node's disk, as the host has said.
    #[must_use]
    pub fn end(&self, log: PartitionId) -> Offset {
        let log = self
            .topics
            .get(&log.topic)
            .and_then(|topic| topic.logs.get(&log.index));
        log.map_or(Offset::ZERO, |log| log.end)
    }

    fn tick(&mut self, now: Instant) {
        let late = self
            .links
            .iter()
            .filter(|(_, link)| link.is_late(now, &self.timings));
        let late: Vec<Peer> = late.map(|(peer, _)| *peer).collect();
        for peer in late {
            self.silent(now, peer);
        }
        self.look_again(now);
        self.ask_for_wanted(now);
        self.tell_neighbours(now);
    }

    fn set_members(&mut self, now: Instant, id: TopicId, members: Arc<Members>) {
        let me = self.me;
        let topic = self.topics.entry(id).or_insert_with(|| Topic {
            members: Arc::default(),
            logs: BTreeMap::new(),
            telling: Telling::new(now),
        });
        if topic.members == members {
            return;
        }
        let before = core::mem::replace(&mut topic.members, members);
        let members = Arc::clone(&topic.members);
        let is_new = |peer: Peer| peer != me && !before.contains(peer);
        topic.telling.start_over(now, members.iter().any(is_new));
        // Only nodes that this one has dealt with: it knows nothing of the others.
        for (peer, link) in &mut self.links {
            if is_new(*peer) && members.contains(*peer) {
                // What it missed while it was away is found by telling it.
                link.trust();
            }
        }
        let known = self.links.keys().copied();
        let gone = known.filter(|peer| before.contains(*peer) && !members.contains(*peer));
        for peer in gone.collect::<Vec<_>>() {
            self.left(now, peer, id);
        }
        self.look_again(now);
    }
}
