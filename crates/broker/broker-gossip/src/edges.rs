//! Gossip between edge nodes and hubs. An edge node takes no part in the broadcast tree.
//!
//! For each topic that it writes or stores, an edge node *attaches* to one hub, its *parent*. It feeds its own log to the
//! parent, which spreads it among the hubs, and the parent feeds the other logs to it. The [`EdgeFeeds`] state machine
//! decides what to send on both sides.

mod attaching;
mod parents;
mod reports;

use std::sync::atomic::AtomicBool;

use broker_api::EdgeReport;
use broker_partitions::topic::GossipTopic;
use broker_remote::{EdgeRefusal, EdgeRights};
use broker_topics::internal::{PROGRESS_ID, SUBSCRIPTIONS_ID};
use model::{NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use overlay::feeds::{EdgeFeeds, Input, Output};
use overlay::spread::{PushReply, PushedRange};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::Notify;

use self::parents::ParentHubs;
use crate::Gossip;
use crate::rpc::EdgeTopicAttachment;

#[derive(Debug, Default)]
pub(crate) struct EdgeGossip {
    pub(crate) feeds: Mutex<EdgeFeeds>,
    /// The parent hub of each topic. Used only on an edge node.
    ///
    /// Hold this lock while stopping the feed to a former parent. Otherwise the topic could attach to the same hub
    /// again in between, and the stop would end the new feed.
    parents: Mutex<ParentHubs>,
    parents_changed: Notify,
    /// Held while a topic's candidate parents are computed and set, so that an outdated list cannot replace a newer
    /// one.
    choosing: Mutex<()>,
    /// True once a client of this edge node has used a group or a queue.
    has_groups: AtomicBool,
    /// The latest report of each edge node. Used only on a hub.
    reports: Mutex<SortedMap<NodeId, EdgeReport>>,
}

/// Checks that an edge node may exchange the logs of a topic.
pub(crate) fn check_topic(edge: EdgeRights<'_>, topic: TopicId) -> Result<(), EdgeRefusal> {
    if topic == SUBSCRIPTIONS_ID || topic == PROGRESS_ID {
        Ok(())
    } else {
        edge.check_topic_id(topic)
    }
}

impl Gossip {
    /// Returns false if `node` is an edge node whose rights are limited to certain topics, and `topic` is not one of
    /// them.
    pub fn may_exchange(&self, node: NodeId, topic: TopicId) -> bool {
        let catalog = self.node.catalog();
        let edge = catalog.edge_rights(node);
        !edge.is_confined() || check_topic(edge, topic).is_ok()
    }

    /// Returns false if `node` is an edge node that may not send this log. An edge node may send only its own logs, and
    /// only in the topics that it is confined to.
    pub fn accepts_from(&self, node: NodeId, log: PartitionId) -> bool {
        let catalog = self.node.catalog();
        let edge = catalog.limits_of(node);
        edge.is_none_or(|it| it.is_own_log(log.index) && check_topic(it, log.topic).is_ok())
    }

    pub(crate) fn update_feeds(&self, input: Input) {
        let now = self.node.now();
        let mut feeds = self.edges.feeds.lock();
        feeds.handle(now, input);
        let has_more = feeds.has_output();
        drop(feeds);
        if has_more {
            self.grown.changed.notify_one();
        }
    }

    /// Reports a local log's new end offset to [`EdgeFeeds`], which sends the records between edge node and hub.
    pub(crate) fn feed_stored(&self, log: PartitionId, end: Offset) {
        self.update_feeds(Input::Stored { log, end });
        if self.is_edge
            && self.node.own_slot() == Some(log.index)
            && self.edges.parents.lock().note_upload(log.topic)
        {
            self.edges.parents_changed.notify_one();
        }
    }

    /// Forgets the feeds and parents of removed nodes and deleted topics, and the feeds of topics that an edge node may
    /// no longer exchange.
    pub(crate) fn prune_feeds(&self) {
        let catalog = self.node.catalog();
        let is_open = |topic: TopicId| self.topics.gossip_by_id(topic).is_some();
        let is_due =
            |node: NodeId, topic| catalog.node(node).is_some() && self.may_exchange(node, topic);
        self.edges.feeds.lock().retain(|peer, topic| {
            peer.node().is_some_and(|it| is_due(it, topic)) && is_open(topic)
        });
        self.edges.parents.lock().retain(is_open);
    }

    pub(crate) async fn execute_feed(&self, output: Output) {
        match output {
            Output::Push { to, parts } => {
                let Some(node) = to.node() else { return };
                let topics = Vec::from_iter(parts.iter().map(|part| part.log.topic));
                let replies = if self.node.is_up(node) {
                    let speed = self.node.cluster.link_speed(node);
                    self.push(node, parts, speed, |part| self.reply_without_records(part))
                        .await
                } else {
                    None
                };
                if replies.is_none() {
                    topics
                        .into_iter()
                        .for_each(|topic| self.leave_parent(topic, node));
                }
                self.update_feeds(Input::Pushed { to, replies });
            }
            Output::Refused { by, topic } => {
                by.node().inspect(|node| self.leave_parent(topic, *node));
            }
        }
    }

    /// Returns the reply to assume for a range of a log that could not be read, and so was not pushed. The reply keeps
    /// the feed from stopping, and from retrying in a tight loop.
    fn reply_without_records(&self, part: &PushedRange) -> PushReply {
        match self.topics.replica(part.log) {
            Some(log) if log.start() < log.synced_end() => PushReply::Has(part.from),
            // Retention has deleted all records.
            Some(log) => PushReply::Has(log.synced_end()),
            None => PushReply::Refuses,
        }
    }

    /// Starts or stops the feeds to an edge node. For each topic that this hub stores, returns the end offset of the
    /// hub's replica of the edge node's log.
    pub(crate) fn handle_attach(
        &self,
        edge: NodeId,
        attachments: Vec<EdgeTopicAttachment>,
    ) -> Vec<Option<Offset>> {
        let catalog = self.node.catalog();
        let origin = catalog.node(edge).map(|it| PartitionIndex(it.slot.0));
        let attach = |EdgeTopicAttachment { topic, heads }| {
            let topic = self.topics.gossip_by_id(topic);
            let topic =
                topic.filter(|it| self.is_stored_here(it) && self.may_exchange(edge, it.id))?;
            let Some(theirs) = heads else {
                self.stop_feed(topic.id, edge);
                return Some(topic);
            };
            let last_known = &self.topics.last_known;
            let now = self.node.time();
            last_known.update(topic.id, edge, |it| it.note_heads(&theirs, true, now));
            self.start_feed(edge, &topic, None, theirs);
            Some(topic)
        };
        let topics = attachments.into_iter().map(attach);
        let end_in = |topic: Option<GossipTopic>| {
            let log = topic?.replica(origin?);
            Some(log.map_or(Offset::ZERO, |log| log.synced_end()))
        };
        topics.map(end_in).collect()
    }

    fn stop_feed(&self, topic: TopicId, to: NodeId) {
        let peer = to.into();
        self.update_feeds(Input::Stop { peer, topic });
    }

    fn start_feed(
        &self,
        to: NodeId,
        topic: &GossipTopic,
        only: Option<PartitionIndex>,
        theirs: Vec<(PartitionIndex, Offset)>,
    ) {
        // Read the end offsets under the lock. The state machine ignores appends to a topic that has no feed yet, so an
        // append in between would be missed.
        let mut feeds = self.edges.feeds.lock();
        let input = Input::Start {
            peer: to.into(),
            topic: topic.id,
            only,
            ours: topic.synced_ends(),
            theirs,
        };
        feeds.handle(self.node.now(), input);
        drop(feeds);
        self.grown.changed.notify_one();
    }
}
