//! Chooses each topic's *parent*, the hub with which an edge node exchanges the topic's records. Performs no I/O.
//!
//! A topic keeps its parent for as long as that parent works, because after a switch the records that were in flight
//! may be sent a second time.

use std::time::Duration;

use model::{Incarnation, Instant, NodeId, TopicId};
use sorted::SortedMap;
use tasks::Backoff;

const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
/// The interval at which each topic's `Attach` request is repeated. If a hub has stopped sending a topic's records
/// without this node noticing, the request makes it resume.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);

/// Identifies one connection to one incarnation of a hub.
pub(super) type Session = (Incarnation, u64);

#[derive(Debug, Default)]
pub(super) struct ParentHubs(SortedMap<TopicId, ParentChoice>);

/// A topic for which an `Attach` request must be sent to `hub` now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DueAttachment {
    pub topic: TopicId,
    pub hub: NodeId,
    pub downloads: bool,
}

#[derive(Debug, Default)]
struct ParentChoice {
    /// The connected hubs that store the topic.
    candidates: Vec<NodeId>,
    uploads: bool,
    downloads: bool,
    parent: Option<Parent>,
    /// The number of parents that have failed. Modulo the number of candidates, it is the index of the next one to try.
    turn: usize,
    retry_at: Option<Instant>,
    backoff: Option<Backoff>,
}

#[derive(Debug, Clone, Copy)]
struct Parent {
    hub: NodeId,
    session: Session,
    downloads: bool,
    since: Instant,
}

impl ParentHubs {
    /// Sets a topic's candidate parents, and whether this node downloads its records. If the current parent is no longer a
    /// candidate, removes and returns it.
    pub(super) fn set(
        &mut self,
        topic: TopicId,
        candidates: Vec<NodeId>,
        downloads: bool,
    ) -> Option<NodeId> {
        let choice = self.0.entry(topic).or_default();
        if choice.candidates != candidates {
            choice.retry_at = None;
        }
        let former = choice.parent.take_if(|it| !candidates.contains(&it.hub));
        choice.candidates = candidates;
        choice.downloads = downloads;
        former.map(|it| it.hub)
    }

    /// Records that this node has its own records to upload in a topic. Returns true the first time for that topic.
    pub(super) fn note_upload(&mut self, topic: TopicId) -> bool {
        !std::mem::replace(&mut self.0.entry(topic).or_default().uploads, true)
    }

    pub(super) fn parent(&self, topic: TopicId) -> Option<NodeId> {
        Some(self.0.get(&topic)?.parent?.hub)
    }

    /// Gives up a parent that has failed. Returns false if `hub` is not the parent.
    pub(super) fn leave(&mut self, now: Instant, topic: TopicId, hub: NodeId) -> bool {
        let Some(choice) = self.0.get_mut(&topic) else {
            return false;
        };
        let Some(parent) = choice.parent.take_if(|it| it.hub == hub) else {
            return false;
        };
        if now.since(parent.since) > RETRY_DELAY_MAX {
            choice.backoff = None;
        }
        let backoff = choice
            .backoff
            .get_or_insert(Backoff::new(RETRY_DELAY_MIN, RETRY_DELAY_MAX));
        choice.retry_at = Some(now.after(backoff.next_delay()));
        choice.turn += 1;
        true
    }

    /// Returns the attach requests that are due. Their hubs count as parents from now on, because a hub may push
    /// records before it responds.
    pub(super) fn take_due(
        &mut self,
        now: Instant,
        sessions: &SortedMap<NodeId, Session>,
    ) -> Vec<DueAttachment> {
        let due = self.0.iter_mut().filter_map(|(topic, choice)| {
            let (hub, session) = choice.due(now, sessions)?;
            let topic = *topic;
            let downloads = choice.downloads;
            choice.parent = Some(Parent {
                hub,
                session,
                downloads,
                since: now,
            });
            Some(DueAttachment {
                topic,
                hub,
                downloads,
            })
        });
        due.collect()
    }

    pub(super) fn retain(&mut self, is_open: impl Fn(TopicId) -> bool) {
        self.0.retain(|topic, _| is_open(*topic));
    }
}

impl ParentChoice {
    fn due(
        &self,
        now: Instant,
        sessions: &SortedMap<NodeId, Session>,
    ) -> Option<(NodeId, Session)> {
        let is_wanted = self.uploads || self.downloads;
        let Some(parent) = self.parent else {
            let hub = *self
                .candidates
                .get(self.turn.checked_rem(self.candidates.len())?)?;
            return (is_wanted && self.retry_at <= Some(now))
                .then_some((hub, *sessions.get(&hub)?));
        };
        let session = *sessions.get(&parent.hub)?;
        let is_stale = session != parent.session || now.since(parent.since) >= REFRESH_INTERVAL;
        (parent.downloads != self.downloads || is_wanted && is_stale)
            .then_some((parent.hub, session))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: TopicId = TopicId::from_bytes([1; 16]);

    fn due(parents: &mut ParentHubs, seconds: u64, connections: u64) -> Vec<(u16, bool)> {
        let now = Instant::ZERO.after(Duration::from_secs(seconds));
        let sessions = [1, 2].map(|id| (NodeId(id), (Incarnation(1), connections)));
        let due = parents.take_due(now, &sessions.into());
        due.iter().map(|it| (it.hub.0, it.downloads)).collect()
    }

    #[test]
    fn a_topic_attaches_only_when_it_has_something_to_send_or_to_receive() {
        let mut parents = ParentHubs::default();
        let hubs = vec![NodeId(1), NodeId(2)];
        parents.set(TOPIC, hubs.clone(), false);
        assert_eq!(due(&mut parents, 0, 1), []);
        parents.set(TOPIC, hubs.clone(), true);
        assert_eq!(due(&mut parents, 0, 1), [(1, true)]);
        assert_eq!(due(&mut parents, 599, 1), []);
        parents.set(TOPIC, hubs, false);
        assert_eq!(due(&mut parents, 599, 1), [(1, false)]);
        assert_eq!(due(&mut parents, 9999, 2), []);
        assert!(parents.note_upload(TOPIC));
        assert_eq!(due(&mut parents, 9999, 2), [(1, false)]);
    }

    #[test]
    fn a_parent_is_kept_across_connections_and_replaced_when_it_fails() {
        let mut parents = ParentHubs::default();
        parents.set(TOPIC, vec![NodeId(2)], true);
        assert_eq!(due(&mut parents, 0, 1), [(2, true)]);
        assert_eq!(parents.set(TOPIC, vec![NodeId(1), NodeId(2)], true), None);
        assert_eq!(due(&mut parents, 0, 2), [(2, true)]);
        assert_eq!(parents.set(TOPIC, vec![NodeId(1)], true), Some(NodeId(2)));
        assert_eq!(due(&mut parents, 0, 2), [(1, true)]);
        parents.set(TOPIC, vec![NodeId(1), NodeId(2)], true);
        assert!(!parents.leave(Instant::ZERO, TOPIC, NodeId(2)));
        assert!(parents.leave(Instant::ZERO, TOPIC, NodeId(1)));
        assert_eq!(due(&mut parents, 0, 2), []);
        assert_eq!(due(&mut parents, 1, 2), [(2, true)]);
    }
}
