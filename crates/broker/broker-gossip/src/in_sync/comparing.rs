//! Asks all other hubs which of their origin logs are ahead of this hub's. All hubs are asked because any of them may
//! have records that no assigned replica has: records that it accepted itself, or those of a topic that it used to
//! store.

use broker_partitions::topic::GossipTopic;
use broker_remote::Rejection;
use futures_util::{StreamExt as _, stream};
use model::{NodeId, Offset, PartitionId, TopicId};
use overlay::spread::{OriginEnds, ahead_of};
use sorted::{SortedMap, SortedSet};
use tasks::{ConcurrentStreamExt as _, join_all};

use crate::Gossip;
use crate::rpc::{self, RESPONSE_TIMEOUT, Request, Response};

const TOPICS_PER_REQUEST: usize = 128;
const CONCURRENT_REQUESTS_MAX: usize = 8;
/// The limit on concurrent requests to a hub of release 0.4.0, which needs one request per topic.
const CONCURRENT_ANNOUNCEMENTS_MAX: usize = 64;

/// A log in which the receiver of a request is ahead of the caller, or knows of a node that is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogAhead {
    pub log: PartitionId,
    /// The end offset on the receiver's disk.
    pub stored: Offset,
    /// The highest end offset that the receiver has heard of.
    pub known: Offset,
}

/// The answers of the other hubs.
#[derive(Debug, Default)]
pub(super) struct LogEndComparison {
    /// For each log in which another hub is ahead: the highest end offset on any hub's disk, and the hub that has it.
    pub(super) furthest: SortedMap<TopicId, SortedMap<PartitionId, (Offset, NodeId)>>,
    pub(super) answered: SortedSet<NodeId>,
    /// The hubs that did not answer, although they count as up.
    pub(super) silent: SortedSet<NodeId>,
    pub(super) down: SortedSet<NodeId>,
}

impl Gossip {
    /// Asks every other hub in which logs of these topics it is ahead, and records the end offsets that it reports.
    /// Skips hubs that are waiting for a replacement disk.
    pub(super) async fn compare_with_hubs(&self, topics: &[GossipTopic]) -> LogEndComparison {
        let mut comparison = LogEndComparison::default();
        if topics.is_empty() {
            return comparison;
        }

        let catalog = self.node.catalog();
        let hubs = catalog.hubs();
        let hubs = Vec::from_iter(hubs.filter(|it| it.id != self.node.id() && !it.awaits_disk));
        let answers = join_all(hubs.iter().map(|hub| self.logs_ahead_on(hub.id, topics))).await;

        for (hub, answer) in hubs.into_iter().zip(answers) {
            if let Some(logs) = answer {
                comparison.answered.insert(hub.id);
                for ahead in logs {
                    self.note_ahead(&mut comparison, hub.id, ahead);
                }
            } else if hub.fenced || !self.node.is_up(hub.id) {
                comparison.down.insert(hub.id);
            } else {
                comparison.silent.insert(hub.id);
            }
        }
        comparison
    }

    fn note_ahead(&self, comparison: &mut LogEndComparison, hub: NodeId, ahead: LogAhead) {
        let LogAhead { log, stored, known } = ahead;
        let Some(topic) = self.topics.gossip_by_id(log.topic) else {
            return;
        };
        if self.node.own_slot() != Some(log.index) && !self.is_stored_here(&topic) {
            return;
        }

        topic.grow(log.index.0.saturating_add(1));
        topic
            .partition(log.index)
            .inspect(|it| it.observe_end(known));
        self.observe_end(&topic, log.index, stored, hub);

        let logs = comparison.furthest.entry(log.topic).or_default();
        let furthest = logs.entry(log).or_insert((stored, hub));
        *furthest = (*furthest).max((stored, hub));
    }

    /// Returns `None` if the hub fails to answer for any topic.
    async fn logs_ahead_on(&self, hub: NodeId, topics: &[GossipTopic]) -> Option<Vec<LogAhead>> {
        let mut answers = if self.gives_verdicts(hub) {
            let pages = stream::iter(topics.chunks(TOPICS_PER_REQUEST));
            let asked = pages.map(|page| self.compare_page(hub, page));
            asked.run_unordered(CONCURRENT_REQUESTS_MAX).boxed()
        } else {
            let asked = stream::iter(topics).map(|topic| self.compare_by_announcement(hub, topic));
            asked.run_unordered(CONCURRENT_ANNOUNCEMENTS_MAX).boxed()
        };
        let mut logs = Vec::new();
        while let Some(answer) = answers.next().await {
            logs.extend(answer?);
        }
        Some(logs)
    }

    async fn compare_page(&self, hub: NodeId, topics: &[GossipTopic]) -> Option<Vec<LogAhead>> {
        let topics = topics.iter().map(|it| (it.id, it.synced_ends())).collect();
        let request = Request::CompareEnds { topics };
        let revision = self.node.cluster.catalog().revision();
        let max_wait = if self.is_slow(hub) {
            rpc::PUSH_TIMEOUT
        } else {
            RESPONSE_TIMEOUT
        };
        match self.remote.request(hub, revision, request, max_wait).await {
            Ok(Response::LogsAhead(logs)) => Some(logs),
            _ => None,
        }
    }

    async fn compare_by_announcement(
        &self,
        hub: NodeId,
        topic: &GossipTopic,
    ) -> Option<Vec<LogAhead>> {
        let revision = self.node.cluster.catalog().revision();
        let heads = topic.synced_ends();
        let ahead = rpc::exchange_heads(&self.remote, hub, topic.id, revision, heads, true);
        let ahead = ahead.await.ok()?.into_iter().map(|(index, end)| LogAhead {
            log: topic.partition_id(index),
            stored: end,
            known: end,
        });
        Some(ahead.collect())
    }

    pub(crate) fn handle_comparison(
        &self,
        caller: NodeId,
        topics: &[(TopicId, OriginEnds)],
    ) -> Result<Response, Rejection> {
        self.check_counts_as_up(caller)?;
        let mut logs = Vec::new();
        for (id, heads) in topics {
            let Some(topic) = self.topics.gossip_by_id(*id) else {
                continue;
            };
            let ahead = ahead_of(topic.known_ends(), heads, true).into_iter();
            logs.extend(ahead.map(|(index, known)| LogAhead {
                log: topic.partition_id(index),
                stored: topic.synced_end(index),
                known,
            }));
        }
        Ok(Response::LogsAhead(logs))
    }

    /// Fails if this node considers the caller to be down. In that state this node acknowledges messages without
    /// waiting for the caller, so any answer would immediately be outdated.
    pub(super) fn check_counts_as_up(&self, caller: NodeId) -> Result<(), Rejection> {
        if self.node.is_up(caller) {
            return Ok(());
        }
        Err(Rejection::refused("the caller counts as down"))
    }
}
