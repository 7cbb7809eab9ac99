//! Attaches each topic of an edge node to its *parent*: the one hub with which the edge node exchanges the topic's
//! records.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker_partitions::revision::RevisionWatcher;
use broker_partitions::topic::GossipTopic;
use broker_remote::unexpected;
use broker_topics::internal::PROGRESS_ID;
use model::{NodeId, Offset, TopicId};
use sorted::SortedMap;
use tasks::join_all;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::parents::DueAttachment;
use crate::rpc::{EdgeTopicAttachment, Request, Response};
use crate::{CHECK_INTERVAL, Gossip};

const TOPICS_PER_REQUEST_MAX: usize = 64;

impl Gossip {
    pub async fn attach_topics(self: Arc<Self>, mut stopped: RevisionWatcher) {
        if !self.is_edge {
            return;
        }
        let mut requests = JoinSet::new();
        loop {
            for (hub, due) in self.due_attachments() {
                let gossip = Arc::clone(&self);
                requests.spawn(async move {
                    for topics in due.chunks(TOPICS_PER_REQUEST_MAX) {
                        gossip.attach(hub, topics).await;
                    }
                });
            }
            while requests.try_join_next().is_some() {}
            let changed = timeout(CHECK_INTERVAL, self.edges.parents_changed.notified());
            if stopped.unless_changed(changed).await.is_none() {
                break;
            }
        }
        requests.shutdown().await;
    }

    /// Records that a client has used a consumer group. An edge node then starts to download `__progress`, so that
    /// groups can resume from their stored positions while the node is disconnected.
    pub fn note_group_request(&self) {
        if self.is_edge
            && !self.edges.has_groups.swap(true, Ordering::Relaxed)
            && let Some(topic) = self.topics.gossip_by_id(PROGRESS_ID)
        {
            self.choose_parent(&topic);
        }
    }

    /// Updates which of a topic's logs this edge node uploads and downloads, and which hubs can be its parent.
    pub(crate) fn choose_parent(&self, topic: &GossipTopic) {
        let _turn = self.edges.choosing.lock();
        let is_needless = topic.id == PROGRESS_ID && !self.edges.has_groups.load(Ordering::Relaxed);
        let downloads = self.is_stored_here(topic) && !is_needless;
        let own_log = self.own_replica(topic);
        let candidates = self.parent_candidates(topic);
        let mut parents = self.edges.parents.lock();
        let former = parents.set(topic.id, candidates, downloads);
        if own_log.is_some_and(|log| log.synced_end() > Offset::ZERO) {
            parents.note_upload(topic.id);
        }
        former.inspect(|hub| self.stop_feed(topic.id, *hub));
        drop(parents);
        self.edges.parents_changed.notify_one();
    }

    pub(crate) fn parent_of(&self, topic: TopicId) -> Option<NodeId> {
        self.edges.parents.lock().parent(topic)
    }

    /// Detaches a topic from its parent hub after one of its local logs was truncated. When the topic attaches again,
    /// the hub resumes each log at this edge node's current end offset.
    pub fn attach_again(&self, topic: TopicId) {
        if let Some(hub) = self.parent_of(topic) {
            self.leave_parent(topic, hub);
        }
    }

    /// Looks for another parent after a failure. Does nothing unless `hub` is this edge node's parent for the topic.
    pub(crate) fn leave_parent(&self, topic: TopicId, hub: NodeId) {
        let mut parents = self.edges.parents.lock();
        if parents.leave(self.node.now(), topic, hub) {
            self.stop_feed(topic, hub);
        }
    }

    /// Returns the hubs that can be a topic's parent: connected hubs that store it without needing a subscription. The
    /// order differs between edge nodes, to spread the load.
    fn parent_candidates(&self, topic: &GossipTopic) -> Vec<NodeId> {
        if !self.may_exchange(self.node.id(), topic.id) {
            return Vec::new();
        }
        let mut hubs = if self.is_stored_everywhere(topic) {
            self.node.other_hubs()
        } else {
            self.topics.replicas_and_substitutes(topic)
        };
        hubs.retain(|hub| *hub != self.node.id() && self.node.is_up(*hub));
        let catalog = self.node.catalog();
        let sick = self.node.sick_nodes();
        let substitutes = self.substitutes(topic);
        // Avoid a hub that would not pass records on: one that cannot store them, or that is fenced and so cut off from the
        // others.
        let drawbacks = |hub: &NodeId| {
            let is_fenced = catalog.node(*hub).is_none_or(|it| it.fenced);
            (sick.contains(hub), is_fenced, substitutes.contains(hub))
        };
        let fewest = hubs.iter().map(drawbacks).min();
        hubs.retain(|hub| Some(drawbacks(hub)) == fewest);
        let slot = self.node.own_slot().map_or(0, |slot| slot.0 as usize);
        let first = slot.checked_rem(hubs.len()).unwrap_or(0);
        hubs.rotate_left(first);
        hubs
    }

    fn due_attachments(&self) -> SortedMap<NodeId, Vec<DueAttachment>> {
        let catalog = self.node.catalog();
        let cluster = &self.node.cluster;
        let hubs = catalog.hubs().filter(|hub| self.node.is_up(hub.id));
        let sessions = SortedMap::from_iter(
            hubs.map(|hub| (hub.id, (hub.incarnation, cluster.connection_count(hub.id)))),
        );
        let now = self.node.now();
        let due = self.edges.parents.lock().take_due(now, &sessions);
        let mut by_hub = SortedMap::<NodeId, Vec<DueAttachment>>::new();
        for attach in due {
            by_hub.entry(attach.hub).or_default().push(attach);
        }
        by_hub
    }

    async fn attach(&self, hub: NodeId, due: &[DueAttachment]) {
        let open: Vec<(GossipTopic, bool)> = due
            .iter()
            .filter_map(|it| Some((self.topics.gossip_by_id(it.topic)?, it.downloads)))
            .collect();
        let attachments = open.iter().map(|(topic, downloads)| EdgeTopicAttachment {
            topic: topic.id,
            heads: downloads.then(|| topic.synced_ends()),
        });

        let revision = self.revision_of(due.iter().map(|it| it.topic));
        let topics = attachments.collect();
        let mut ends = match self.call(hub, revision, Request::Attach { topics }).await {
            Ok(Response::EndOffsets(ends)) => ends.into_iter(),
            other => {
                let why = unexpected(hub, other);
                tracing::debug!(%hub, %why, "could not attach topics");
                Vec::new().into_iter()
            }
        };

        for (topic, _) in &open {
            match ends.next().flatten().zip(self.node.own_slot()) {
                Some((end, own)) if self.parent_of(topic.id) == Some(hub) => {
                    self.note_replicated(topic.partition_id(own), end);
                    self.start_feed(hub, topic, Some(own), vec![(own, end)]);
                }
                _ => self.leave_parent(topic.id, hub),
            }
        }

        // A hub's pushes do not say how much will follow, so ask for the backlog of the topics that clients read.
        let is_read = |topic: &&GossipTopic| {
            topic.gossip.demand.is_recent(self.node.now()) && self.parent_of(topic.id) == Some(hub)
        };
        let read = open.iter().map(|(topic, _)| topic).filter(is_read);
        join_all(read.map(|topic| self.learn_logs(topic, hub))).await;
    }
}
