//! Sends origin logs between an edge node and one hub, as a state machine without I/O.
//!
//! A *feed* sends the new records of one topic to one peer. An edge node feeds its own log to a hub, which passes it
//! into the broadcast tree, and that hub feeds the other logs to the edge node. A feed starts from the end offsets that
//! the peer has reported, so each record crosses the link once, and an idle feed sends nothing.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use model::{Instant, Offset, PartitionId, PartitionIndex, TopicId};
use sorted::{SortedMap, SortedSet};

use crate::Peer;
use crate::spread::{OriginEnds, PushReply, PushedRange};

const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
const PARTS_MAX: usize = 1024;

#[derive(Debug)]
pub enum Input {
    /// Starts or restarts the feed of one topic to one peer.
    Start {
        peer: Peer,
        topic: TopicId,
        /// The only log to send, or `None` for all.
        only: Option<PartitionIndex>,
        ours: OriginEnds,
        /// The peer's end offsets. A log that is not listed is empty on the peer.
        theirs: OriginEnds,
    },
    Stop {
        peer: Peer,
        topic: TopicId,
    },
    /// A log is on the local disk up to `end`.
    Stored {
        log: PartitionId,
        end: Offset,
    },
    /// The peer itself has sent this log up to `end`, so it already has those records.
    Received {
        from: Peer,
        log: PartitionId,
        end: Offset,
    },
    /// An [`Output::Push`] has completed. There is one reply for each of its `parts`, or `None` if the push failed.
    Pushed {
        to: Peer,
        replies: Option<Vec<PushReply>>,
    },
    Tick,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send records. At most one push per peer is in flight.
    Push { to: Peer, parts: Vec<PushedRange> },
    /// The feed has stopped, because the peer refuses its records.
    Refused { by: Peer, topic: TopicId },
}

#[derive(Debug, Default)]
pub struct EdgeFeeds {
    feeds: SortedMap<TopicId, SortedMap<Peer, Feed>>,
    links: SortedMap<Peer, Link>,
    starts: u64,
    outputs: VecDeque<Output>,
}

#[derive(Debug)]
struct Feed {
    /// A sequence number that distinguishes this feed from an earlier one for the same peer and topic, whose replies
    /// must be ignored.
    start: u64,
    only: Option<PartitionIndex>,
    logs: SortedMap<PartitionIndex, LogEnds>,
}

#[derive(Debug, Clone, Copy, Default)]
struct LogEnds {
    ours: Offset,
    theirs: Offset,
}

#[derive(Debug, Default)]
struct Link {
    due: SortedSet<PartitionId>,
    /// The logs whose last push made no progress. They wait until `retry_at`, and do not hold up the others.
    deferred: SortedSet<PartitionId>,
    retry_at: Option<Instant>,
    retry_delay: Duration,
    /// The parts of the in-flight push, each with the `start` value that identifies its feed.
    in_flight: Vec<(PushedRange, u64)>,
}

impl EdgeFeeds {
    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Start {
                peer,
                topic,
                only,
                ours,
                theirs,
            } => {
                self.start(peer, topic, only, &ours, &theirs);
            }
            Input::Stop { peer, topic } => self.stop(peer, topic),
            Input::Stored { log, end } => self.stored(log, end),
            Input::Received { from, log, end } => {
                if let Some(feed) = self.feed(from, log.topic) {
                    let ends = feed.logs.entry(log.index).or_default();
                    ends.theirs = ends.theirs.max(end);
                }
            }
            Input::Pushed { to, replies } => self.pushed(now, to, &replies.unwrap_or_default()),
            Input::Tick => {
                for link in self.links.values_mut() {
                    if link.retry_at.take_if(|at| *at <= now).is_some() {
                        link.due.append(&mut link.deferred);
                    }
                }
            }
        }
    }

    /// Returns the next output. Pushes are built here, so that they cover all inputs since the last call.
    pub fn poll(&mut self) -> Option<Output> {
        while self.outputs.is_empty() {
            let (peer, _) = self.links.iter().find(|(_, link)| link.is_ready())?;
            self.send_next(*peer);
        }
        self.outputs.pop_front()
    }

    pub fn has_output(&self) -> bool {
        !self.outputs.is_empty() || self.links.values().any(Link::is_ready)
    }

    pub fn deadline(&self) -> Option<Instant> {
        self.links.values().filter_map(|link| link.retry_at).min()
    }

    /// Returns whether records of this log are on their way to a peer.
    pub fn is_sending(&self, log: PartitionId, to: Peer) -> bool {
        self.links.get(&to).is_some_and(|link| {
            link.due.contains(&log) || link.in_flight.iter().any(|(part, _)| part.log == log)
        })
    }

    /// Stops the feeds of the peers and topics that no longer exist.
    pub fn retain(&mut self, is_known: impl Fn(Peer, TopicId) -> bool) {
        self.feeds.retain(|topic, feeds| {
            feeds.retain(|peer, _| is_known(*peer, *topic));
            !feeds.is_empty()
        });
    }

    fn start(
        &mut self,
        peer: Peer,
        topic: TopicId,
        only: Option<PartitionIndex>,
        ours: &OriginEnds,
        theirs: &OriginEnds,
    ) {
        self.starts += 1;
        let logs = theirs.iter().map(|&(index, theirs)| {
            (
                index,
                LogEnds {
                    theirs,
                    ..LogEnds::default()
                },
            )
        });
        let feed = Feed {
            start: self.starts,
            only,
            logs: logs.collect(),
        };
        self.feeds.entry(topic).or_default().insert(peer, feed);
        let link = self.links.entry(peer).or_default();
        link.deferred.retain(|log| log.topic != topic);
        link.retry_delay = Duration::ZERO;
        for &(index, end) in ours {
            self.stored(PartitionId { topic, index }, end);
        }
    }

    fn stop(&mut self, peer: Peer, topic: TopicId) {
        if let Some(feeds) = self.feeds.get_mut(&topic) {
            feeds.remove(&peer);
        }
    }

    fn stored(&mut self, log: PartitionId, end: Offset) {
        let feeds = self.feeds.get_mut(&log.topic).into_iter().flatten();
        for (peer, feed) in feeds.filter(|(_, it)| it.only.is_none_or(|only| only == log.index)) {
            let ends = feed.logs.entry(log.index).or_default();
            ends.ours = ends.ours.max(end);
            let link = self.links.entry(*peer).or_default();
            if ends.theirs < ends.ours && !link.deferred.contains(&log) {
                link.due.insert(log);
            }
        }
    }

    fn pushed(&mut self, now: Instant, peer: Peer, replies: &[PushReply]) {
        let mut link = self.links.remove(&peer).unwrap_or_default();
        for (place, (part, start)) in core::mem::take(&mut link.in_flight).into_iter().enumerate() {
            let PushedRange { log, from, .. } = part;
            let feed = self
                .feed(peer, log.topic)
                .filter(|feed| feed.start == start);
            let Some(ends) = feed.and_then(|feed| feed.logs.get_mut(&log.index)) else {
                continue;
            };

            match replies.get(place) {
                Some(PushReply::Refuses) => {
                    self.stop(peer, log.topic);
                    let by = peer;
                    let topic = log.topic;
                    self.outputs.push_back(Output::Refused { by, topic });
                }
                Some(PushReply::Has(end)) if *end != from => {
                    // If the peer's known end offset has advanced during the push, keep the higher value. The exception
                    // is a reply below `from`, which shows that the peer has lost records.
                    ends.theirs = if *end < from {
                        *end
                    } else {
                        ends.theirs.max(*end)
                    };
                    link.due.insert(log);
                }
                Some(PushReply::Unsent) => drop(link.due.insert(log)),
                Some(PushReply::Has(_)) | None => {
                    link.due.remove(&log);
                    link.deferred.insert(log);
                }
            }
        }

        link.schedule_retry(now);
        self.links.insert(peer, link);
    }

    fn send_next(&mut self, to: Peer) {
        let mut link = self.links.remove(&to).unwrap_or_default();
        while link.in_flight.len() < PARTS_MAX
            && let Some(log) = link.due.pop_first()
        {
            let Some(feed) = self.feed(to, log.topic) else {
                continue;
            };
            if let Some(ends) = feed.logs.get(&log.index).filter(|it| it.theirs < it.ours) {
                let part = PushedRange {
                    log,
                    from: ends.theirs,
                    scope: 0,
                    is_from_exact: true,
                };
                link.in_flight.push((part, feed.start));
            }
        }
        if !link.in_flight.is_empty() {
            let parts = link.in_flight.iter().map(|(part, _)| *part).collect();
            self.outputs.push_back(Output::Push { to, parts });
        }
        self.links.insert(to, link);
    }

    fn feed(&mut self, peer: Peer, topic: TopicId) -> Option<&mut Feed> {
        self.feeds.get_mut(&topic)?.get_mut(&peer)
    }
}

impl Link {
    fn is_ready(&self) -> bool {
        self.in_flight.is_empty() && !self.due.is_empty()
    }

    fn schedule_retry(&mut self, now: Instant) {
        if self.deferred.is_empty() {
            self.retry_delay = Duration::ZERO;
        } else if self.retry_at.is_none() {
            self.retry_delay = (self.retry_delay * 2).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
            self.retry_at = Some(now.after(self.retry_delay));
        }
    }
}
