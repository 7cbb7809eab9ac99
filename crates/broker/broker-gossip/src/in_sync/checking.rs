//! Checks this hub's replicas: all of them on request, and otherwise only those that may have fallen behind.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_partitions::topic::GossipTopic;
use model::NodeId;
use overlay::spread::{Input, OriginEnds};
use sorted::SortedSet;
use tokio::time::{Instant, sleep};

use super::comparing::LogEndComparison;
use super::{SyncObstacle, SyncVerdict};
use crate::Gossip;

/// The time within which a replica must receive the records that other hubs had at a check. It corresponds to the lag
/// allowed for a follower in leader mode. Without this allowance, no replica of a busy topic would ever be in sync.
const LAG_MAX: Duration = Duration::from_secs(3);
const SLOW_LINK_LAG_MAX: Duration = Duration::from_secs(9);
/// The minimum pause between checks, which is needed because anyone can request one.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which an in-sync hub looks for logs whose highest known end offset exceeds the local one. This needs
/// no request to other nodes.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// A finished check of all replicas.
#[derive(Debug, Clone, Copy)]
pub(super) struct FullSyncCheck {
    /// The value of `InSyncState::requests` when the check began. The check answers all requests up to that number.
    requests: u64,
    /// The revision of [`Gossip::members_changed`] when the check began.
    members: u64,
    outcome: Result<(), SyncObstacle>,
}

impl Gossip {
    /// Checks that this node has every record that any other hub currently has in the gossip topics that this node
    /// stores. The caller must refresh the catalog first, and apply a timeout.
    pub async fn check_in_sync(&self) -> Result<(), SyncObstacle> {
        self.update_members();
        let members = self.members_changed.get();
        let request = self.sync.requests.fetch_add(1, Ordering::SeqCst) + 1;
        let previous = self.sync.last_full_check.lock().map(|it| it.requests);
        let mut checks = self.sync.checked.watcher();
        self.sync.check_wanted.notify_one();

        // Also accept the result of a check that was already running, because a check may take longer than the caller
        // waits. That is safe if no topic's members have changed since that check began, because every publish with
        // `acks=all` has then waited for this node's disk.
        let is_valid = |check: &FullSyncCheck| {
            let was_running = Some(check.requests) != previous;
            check.requests >= request || was_running && check.members == members
        };
        loop {
            checks.changed().await;
            if let Some(check) = self.sync.last_full_check.lock().filter(is_valid) {
                return check.outcome;
            }
        }
    }

    pub async fn check_replicas(self: Arc<Self>) {
        if self.is_edge {
            return;
        }
        loop {
            // Before registration, the catalog may lack topics and hubs.
            if self.node.registration.check().is_ok() {
                let comparing = Box::pin(self.check_once()).await;
                sleep(comparing.clamp(PAUSE_MIN, RETRY_INTERVAL)).await;
            }

            let verdict = self.sync.verdict_of(self.node.id());
            let interval = match verdict {
                Some(verdict) if verdict.behind.is_empty() => IDLE_INTERVAL,
                _ => RETRY_INTERVAL,
            };
            tokio::select! {
                biased;
                () = self.sync.check_wanted.notified() => {}
                () = sleep(interval) => {}
            }
        }
    }

    /// Checks the replicas that are due, and stores the result as this hub's verdict. Returns the time that the
    /// comparison with the other hubs took.
    async fn check_once(&self) -> Duration {
        let requests = self.sync.requests.load(Ordering::SeqCst);
        let is_full = requests > self.sync.last_full_check.lock().map_or(0, |it| it.requests);
        self.update_members();
        let members = self.members_changed.get();
        let generation = self.sync.newest_generation();
        let topics = self.topics_to_check(is_full);

        let began = Instant::now();
        let comparison = self.compare_with_hubs(&topics).await;
        let comparing = began.elapsed();
        let targets = self.catch_up_with(&comparison, &topics).await;

        // If some hubs did not answer, a replica keeps its previous status unless it is known to lack records.
        let mut behind = SortedSet::new();
        let mut first_doubt = None;
        for (topic, ends) in topics.iter().zip(targets) {
            let doubt = self.doubt_about(topic, &comparison);
            first_doubt = first_doubt.or(doubt);
            let lacks_records = ends.iter().any(|(log, end)| topic.synced_end(*log) < *end);
            if lacks_records || doubt.is_some() && self.is_behind(topic) {
                behind.insert(topic.id);
            }
        }
        let verdict = SyncVerdict {
            generation,
            at: self.node.now(),
            behind,
        };
        self.sync.verdicts.lock().insert(self.node.id(), verdict);

        if is_full {
            let obstacle = first_doubt.or_else(|| match self.topics_behind() {
                0 => None,
                count => Some(SyncObstacle::Behind(count)),
            });
            *self.sync.last_full_check.lock() = Some(FullSyncCheck {
                requests,
                members,
                outcome: obstacle.map_or(Ok(()), Err),
            });
        }
        self.sync.checked.advance();
        comparing
    }

    /// Counts the gossip topics in which this hub is not in sync. Uses only local state.
    pub fn topics_behind(&self) -> usize {
        let topics = self.topics.gossip_topics();
        topics.iter().filter(|it| self.is_behind(it)).count()
    }

    fn is_behind(&self, topic: &GossipTopic) -> bool {
        let me = self.node.id();
        if self.is_stored_here(topic) {
            return !self.is_in_sync(me, topic);
        }
        // This hub does not store the topic, so only its own origin log can lack records. The last check covers that
        // log.
        let verdicts = self.sync.verdicts.lock();
        verdicts
            .get(&me)
            .is_none_or(|it| it.behind.contains(&topic.id))
    }

    fn topics_to_check(&self, is_full: bool) -> Vec<GossipTopic> {
        let mut topics = self.topics.gossip_topics();
        let Some(verdict) = self.sync.verdict_of(self.node.id()) else {
            return topics;
        };

        // Recheck a topic when one of its hubs comes back, because that hub may have more records. This also covers an
        // outage of this hub, which afterwards sees the others come back.
        let has_new_holder = |topic: &GossipTopic| {
            let holders = topic.gossip.holders.lock();
            let mut holders = holders.iter().flatten();
            holders.any(|it| it.generation > verdict.generation)
        };
        let has_heard_of_more = |topic: &GossipTopic| {
            let mut logs = topic.known_ends();
            logs.any(|(log, end)| {
                topic.synced_end(log) < end.min(self.topics.span(topic, log).limit())
            })
        };
        topics.retain(|topic| {
            let is_due = is_full || has_new_holder(topic) || has_heard_of_more(topic);
            verdict.behind.contains(&topic.id) || is_due && self.is_stored_here(topic)
        });
        topics
    }

    /// Pulls the missing records that the comparison has found, for a limited time. Returns the end offsets that the
    /// logs of each topic must reach.
    async fn catch_up_with(
        &self,
        comparison: &LogEndComparison,
        topics: &[GossipTopic],
    ) -> Vec<OriginEnds> {
        let mut targets = Vec::from_iter(topics.iter().map(|it| self.pull_ahead(it, comparison)));
        let is_slow = comparison.answered.iter().any(|hub| self.is_slow(*hub));
        let until = Instant::now() + if is_slow { SLOW_LINK_LAG_MAX } else { LAG_MAX };

        self.restore_own_logs(comparison, topics, &mut targets, until)
            .await;
        for (topic, ends) in topics.iter().zip(&targets) {
            for (log, end) in ends {
                self.until_stored(topic.partition_id(*log), *end, until)
                    .await;
            }
        }
        targets
    }

    /// If this hub stores the topic, starts to pull the logs in which other hubs are ahead. Returns the end offsets to
    /// reach.
    fn pull_ahead(&self, topic: &GossipTopic, comparison: &LogEndComparison) -> OriginEnds {
        if !self.is_stored_here(topic) {
            return OriginEnds::new();
        }

        let mut ends = OriginEnds::new();
        for (log, (end, hub)) in comparison.furthest.get(&topic.id).into_iter().flatten() {
            ends.push((log.index, *end));
            self.feed_machine(Input::AnnounceResponse {
                by: (*hub).into(),
                topic: topic.id,
                heads: vec![(log.index, *end)],
            });
        }

        // Records that no live hub has normally count as lost. But while a hub is down and not yet declared lost, it
        // may still have them, so this hub must still reach the highest end offsets that it has heard of.
        let lost = self.node.rebuild.lost_nodes();
        if !comparison.down.is_subset(&lost) {
            ends.extend(topic.known_ends());
        }
        for (log, end) in &mut ends {
            *end = self.topics.span(topic, *log).limit().min(*end);
        }
        ends.retain(|(log, end)| topic.synced_end(*log) < *end);
        ends
    }

    /// Returns the reason why the comparison may have missed records of a topic, if there is one.
    fn doubt_about(
        &self,
        topic: &GossipTopic,
        comparison: &LogEndComparison,
    ) -> Option<SyncObstacle> {
        if let Some(hub) = comparison.silent.first() {
            return Some(SyncObstacle::Silent(*hub));
        }
        let me = self.node.id();
        if comparison.down.is_empty() || !self.topics.replicas_and_substitutes(topic).contains(&me)
        {
            return None;
        }

        // An answer from one assigned replica suffices. If all had to answer, no node could start while another one is
        // down.
        let assigned = self.topics.assigned_replicas(topic);
        if assigned.iter().any(|it| comparison.answered.contains(it)) {
            return None;
        }
        // If this node is an assigned replica, it stops waiting for a lost node. If it is a substitute, it keeps
        // waiting, because it has no records of its own to rely on.
        let lost = self.node.rebuild.lost_nodes();
        let is_awaited =
            |hub: &&NodeId| **hub != me && !(assigned.contains(&me) && lost.contains(hub));
        let awaited = assigned.iter().find(is_awaited);
        awaited.map(|hub| SyncObstacle::ReplicasDown(*hub))
    }
}
