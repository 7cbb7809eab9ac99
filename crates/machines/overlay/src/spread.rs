//! Disseminates the origin logs of gossip topics, as a state machine without I/O.
//!
//! The host reports local writes and incoming messages as [`Input`]s, and sends the [`Output`]s.
//!
//! - **Push**: new records go to one member of each subcube that this node is responsible for; see [`Members`]. The
//!   response acknowledges that they are on disk. If the member times out, another member of the subcube gets the same
//!   scope, with a hint about where the failure was.
//! - **Announce** (anti-entropy): while a log grows, a node regularly sends its end offsets to its neighbours, which
//!   detects records that the tree missed.
//! - **Pull**: a node that stays behind fetches from the neighbour that announced more, and forwards those records like
//!   pushed ones.
//!
//! The log itself is the send buffer, so there are no message ids and no per-child record queues. A slow peer gets the
//! next range after it acknowledges the previous one, and does not block other peers.

mod announce;
mod links;
mod push;
mod scope;
mod slow_links;

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::{Instant, Offset, PartitionId, PartitionIndex, TopicId};
use sorted::{SortedMap, SortedSet};

pub use self::announce::ahead_of;
use crate::{Members, Peer};
use announce::{Announcer, PendingPull};
use links::{ForwardTask, InFlightPush, Link};
use push::SubcubeProgress;

/// The end offsets of a topic's origin logs.
pub type OriginEnds = Vec<(PartitionIndex, Offset)>;

#[derive(Debug, Clone, Copy)]
pub struct Timings {
    /// The time without an acknowledgement after which a peer is suspected of being down.
    pub ack_timeout: Duration,
    /// The time for which pushes avoid a suspected peer.
    pub suspicion: Duration,
    /// The interval between announcements while a log grows.
    pub announce_interval: Duration,
    /// The upper limit of the announcement interval, which doubles while nothing changes.
    pub announce_interval_max: Duration,
    /// The time per tree hop that a lagging node waits for a push before it pulls.
    pub pull_after: Duration,
}

#[derive(Debug)]
pub enum Input {
    /// The topic's live members have changed.
    Members {
        topic: TopicId,
        /// May include this node.
        members: Arc<Members>,
    },
    /// This node no longer handles the topic.
    Forget(TopicId),
    /// A log is on the local disk up to `end`.
    Stored {
        log: PartitionId,
        end: Offset,
        /// The source of the newest records.
        arrival: RecordSource,
    },
    /// A peer has responded to an [`Output::Push`].
    Acknowledged {
        by: Peer,
        /// One result per part, in order.
        answers: Vec<PushReply>,
    },
    /// A request to a peer has timed out, or the connection to the peer has broken.
    Silent(Peer),
    /// The push to a peer is still being transferred over a slow link, so its timeout restarts.
    Progress(Peer),
    /// The link to a peer has become slow, or has become fast again.
    LinkSpeed {
        peer: Peer,
        is_slow: bool,
    },
    /// The peers whose disks are known to be hung or full. They are used to forward records only if no other member of
    /// their subcube is available.
    Sick(SortedSet<Peer>),
    /// A peer has shown that it is alive.
    Heard(Peer),
    /// A peer has responded to an [`Output::Announce`].
    AnnounceResponse {
        by: Peer,
        topic: TopicId,
        /// The peer's end offsets in the logs in which it is ahead.
        heads: OriginEnds,
    },
    /// An [`Output::Pull`] has finished. Any records it fetched were already reported as [`Self::Stored`].
    Pulled(PartitionId),
    Tick,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PushReply {
    /// The log is on the peer's disk up to this offset.
    Has(Offset),
    /// This log's range did not fit into the push request, and was not sent.
    Unsent,
    /// The peer does not accept this log.
    Refuses,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordSource {
    /// The records were on disk at startup.
    Found,
    Written,
    /// A peer pushed the records with this [scope](PushedRange::scope).
    Pushed(u32),
    Pulled,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send records. At most one push per peer is in flight.
    Push {
        to: Peer,
        parts: Vec<PushedRange>,
    },
    Announce {
        to: Peer,
        topic: TopicId,
        /// The end offsets to announce: either of all logs, or only of the logs that have grown since the last
        /// announcement to this peer.
        heads: OriginEnds,
        /// True if `heads` lists all logs.
        is_all: bool,
    },
    /// Fetch a log's records from offset `at`.
    Pull {
        from: Peer,
        log: PartitionId,
        at: Offset,
    },
    Probe(Peer),
}

/// One *part* of a push: the records of one log from an offset on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PushedRange {
    pub log: PartitionId,
    pub from: Offset,
    /// The highest subcube level to which the receiver must forward the records, packed into one byte with a hint about
    /// a suspected peer. The receiver passes it to [`RecordSource::Pushed`].
    pub scope: u32,
    /// False if an earlier push timed out, so that the receiver may already have records after `from`. The host then
    /// sends only a few records.
    pub is_from_exact: bool,
}

#[derive(Debug)]
pub struct Disseminator {
    me: Peer,
    timings: Timings,
    topics: SortedMap<TopicId, Topic>,
    links: SortedMap<Peer, Link>,
    sick: SortedSet<Peer>,
    /// Forwarding tasks whose subcube currently has no responsive member.
    unassigned: SortedSet<ForwardTask>,
    outputs: VecDeque<Output>,
}

#[derive(Debug)]
struct Topic {
    members: Arc<Members>,
    logs: SortedMap<PartitionIndex, Log>,
    announcer: Announcer,
}

#[derive(Debug, Default)]
struct Log {
    end: Offset,
    /// The value of [`Announcer::changes`] when this log last grew.
    change: u64,
    /// The forwarding state of each subcube, starting at level 1.
    levels: Vec<SubcubeProgress>,
    wanted: Option<PendingPull>,
    /// True if the latest records came by a pull.
    is_pulled: bool,
    /// The last peer that pulled this log over a slow link, and the time of that pull.
    slow_pull: Option<(Peer, Instant)>,
}

impl Disseminator {
    pub const fn new(me: Peer, timings: Timings) -> Self {
        Self {
            me,
            timings,
            topics: SortedMap::new(),
            links: SortedMap::new(),
            sick: SortedSet::new(),
            unassigned: SortedSet::new(),
            outputs: VecDeque::new(),
        }
    }

    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Members { topic, members } => self.set_members(now, topic, members),
            Input::Forget(topic) => {
                self.topics.remove(&topic);
            }
            Input::Stored { log, end, arrival } => self.stored(now, log, end, arrival),
            Input::Acknowledged { by, answers } => self.acknowledged(now, by, &answers),
            Input::Silent(peer) => self.silent(now, peer),
            Input::Progress(peer) => {
                if let Some(push) = self.links.get_mut(&peer).and_then(|it| it.sending.as_mut()) {
                    push.since = now;
                }
            }
            Input::LinkSpeed { peer, is_slow } => {
                self.links.entry(peer).or_default().is_slow = is_slow;
            }
            Input::Sick(peers) => self.sick = peers,
            Input::Heard(peer) => self.heard(now, peer),
            Input::AnnounceResponse { by, topic, heads } => {
                self.heard(now, by);
                self.compare(now, by, topic, &heads);
            }
            Input::Pulled(log) => self.pulled(now, log),
            Input::Tick => self.tick(now),
        }
    }

    pub fn poll(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub fn has_output(&self) -> bool {
        !self.outputs.is_empty()
    }

    pub fn knows(&self, topic: TopicId) -> bool {
        self.topics.contains_key(&topic)
    }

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
            wanted.chain([topic.announcer.next])
        });
        links.chain(topics).min()
    }

    /// Returns the peers whose in-flight push has used up half of its timeout. The host reports [`Input::Progress`] for
    /// those behind a slow link, which restarts the timeout.
    pub fn delayed_peers(&self, now: Instant) -> Vec<Peer> {
        let is_delayed =
            |push: &InFlightPush| now.since(push.since) >= self.timings.ack_timeout / 2;
        let links = self.links.iter();
        let delayed = links.filter(|(_, link)| link.sending.as_ref().is_some_and(is_delayed));
        delayed.map(|(peer, _)| *peer).collect()
    }

    /// Returns a log's local end offset, as last reported by the host.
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
        self.retry_unassigned(now);
        self.send_due_pulls(now);
        self.announce_to_neighbours(now);
    }

    fn set_members(&mut self, now: Instant, id: TopicId, members: Arc<Members>) {
        let me = self.me;
        let topic = self.topics.entry(id).or_insert_with(|| Topic {
            members: Arc::default(),
            logs: SortedMap::new(),
            announcer: Announcer::new(now),
        });
        if topic.members == members {
            return;
        }

        let before = core::mem::replace(&mut topic.members, members);
        let members = Arc::clone(&topic.members);
        let is_new = |peer: Peer| peer != me && !before.contains(peer);
        topic
            .announcer
            .members_changed(now, members.iter().any(|it| !before.contains(it)));

        for (peer, link) in &mut self.links {
            if is_new(*peer) && members.contains(*peer) {
                // The peer has (re)joined the topic: clear its suspicion and probes, so that pushes go to it again.
                link.trust();
            }
        }

        let gone = self
            .links
            .keys()
            .copied()
            .filter(|peer| before.contains(*peer) && !members.contains(*peer));
        for peer in gone.collect::<Vec<_>>() {
            self.left(now, peer, id);
        }

        self.retry_unassigned(now);
    }
}
