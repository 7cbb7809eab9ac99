//! Keeps records from crossing a slow link twice.
//!
//! If the links to all of a node's neighbours are slow, the bottleneck is probably the node's own uplink. The node then
//! sends a log to one neighbour at a time, and the other neighbours pull the log from that neighbour.

use alloc::vec::Vec;
use core::time::Duration;

use model::{Instant, PartitionId};

use super::Disseminator;
use crate::Peer;

/// The time after a pull for which a peer still counts as pulling that log. It is longer than one transfer takes.
const PULL_TURN: Duration = Duration::from_secs(6);

impl Disseminator {
    /// Returns the peers whose links were last reported as slow.
    pub fn slow_peers(&self) -> Vec<Peer> {
        let slow = self.links.iter().filter(|(_, link)| link.is_slow);
        slow.map(|(peer, _)| *peer).collect()
    }

    /// Returns whether to answer a pull with records. The records are withheld if they are already being sent over the
    /// same slow link.
    pub fn admit_pull(&mut self, now: Instant, id: PartitionId, peer: Peer) -> bool {
        if !self.is_slow(peer) {
            return true;
        }
        if self.push_targets(id).any(|it| it == peer) || self.is_served_elsewhere(now, id, peer) {
            return false;
        }
        let topic = self.topics.get_mut(&id.topic);
        if let Some(log) = topic.and_then(|topic| topic.logs.get_mut(&id.index)) {
            log.slow_pull = Some((peer, now));
        }
        true
    }

    /// Returns whether this node is behind a slow uplink, and is sending the log to a peer other than `peer`.
    pub(super) fn is_served_elsewhere(&self, now: Instant, id: PartitionId, peer: Peer) -> bool {
        let Some(topic) = self.topics.get(&id.topic).filter(|_| self.is_slow(peer)) else {
            return false;
        };
        let levels = 1..=topic.members.levels(self.me);
        let mut neighbours =
            levels.filter_map(|level| topic.members.subcube(self.me, level).next());
        let pull = topic.logs.get(&id.index).and_then(|log| log.slow_pull);
        let puller = pull.filter(|(_, at)| now.since(*at) < PULL_TURN);
        let mut receivers = self.push_targets(id).chain(puller.map(|(peer, _)| peer));
        neighbours.all(|it| self.is_slow(it)) && receivers.any(|it| it != peer)
    }

    /// Returns whether `peer` is behind a slow link and this node got the log's latest records by a pull. Another node
    /// may then still be sending the same records to `peer`, so a push could duplicate them.
    pub(super) fn may_be_overtaking(&self, id: PartitionId, peer: Peer) -> bool {
        let topic = self.topics.get(&id.topic);
        let log = topic.and_then(|topic| topic.logs.get(&id.index));
        self.is_slow(peer) && log.is_some_and(|log| log.is_pulled)
    }

    fn push_targets(&self, id: PartitionId) -> impl Iterator<Item = Peer> {
        let topic = self.topics.get(&id.topic);
        let log = topic.and_then(|topic| topic.logs.get(&id.index));
        let levels = log.into_iter().flat_map(|log| &log.levels);
        levels.filter_map(|level| level.target)
    }

    fn is_slow(&self, peer: Peer) -> bool {
        self.links.get(&peer).is_some_and(|link| link.is_slow)
    }
}
