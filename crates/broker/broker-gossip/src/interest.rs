//! Tracks which nodes store which gossip topics.
//!
//! A topic is always stored by its assigned replicas, which are a few nodes derived from its id. Other nodes store it
//! while they are subscribed, either explicitly or because clients read it there. Each node writes its subscriptions to
//! its origin log of `__subscriptions`, an internal gossip topic that every node stores. Subscriptions can therefore
//! change during a network partition. That log lists gossip topics by id. Explicit subscriptions originate in the
//! node's profile, which lists topics of either mode by name.

mod arrivals;
mod listing;
mod on_demand;
mod rebuilding;
mod record;
mod releasing;
mod subscribing;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use broker_api::error::{Outage, TopicError};
use broker_partitions::revision::RevisionWatcher;
use broker_partitions::topic::lookup::last_of;
use broker_partitions::topic::{GossipTopic, Topic};
use broker_topics::internal::SUBSCRIPTIONS_ID;
use model::{NodeId, Offset, PartitionId, PartitionIndex, Record, TopicId};
use parking_lot::Mutex;
use sorted::{SortedMap, SortedSet};
use tokio::sync::Notify;
use tokio::time::sleep;

use self::arrivals::ArrivalLog;
pub use self::record::reread;
use self::record::{SubscriptionReason, Subscriptions};
use super::Gossip;

/// The pseudo topic id of the handoff marker, which a node writes as a subscription to this id.
///
/// The marker states that the node is drained or stopped, that it accepts no more gossip records, and that other nodes
/// store all its records. Older releases ignore it.
const HANDOFF_MARKER_ID: TopicId = TopicId::from_bytes(*b"hark-_handed_on_");
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct SubscriptionTable {
    is_restored: AtomicBool,
    /// The latest announcement of each node, by origin log.
    announced: Mutex<SortedMap<PartitionIndex, SubscriptionAnnouncement>>,
    version: AtomicU64,
    /// True while this node's announcement contains the handoff marker.
    handed_off: AtomicBool,
    announce_lock: tokio::sync::Mutex<()>,
    /// Held while this node delivers the subscriptions that it has accepted for unreachable nodes, so that a delivery
    /// cannot undo a concurrent cancellation.
    delivery_lock: tokio::sync::Mutex<()>,
    pub changed: Notify,
}

/// The last record in a node's origin log of `__subscriptions`.
#[derive(Debug, Clone, Default)]
struct SubscriptionAnnouncement {
    /// The end offset of the log when the record was read.
    end: Offset,
    subscriptions: Subscriptions,
}

impl SubscriptionTable {
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::SeqCst)
    }

    pub(crate) fn is_handed_off(&self) -> bool {
        self.handed_off.load(Ordering::SeqCst)
    }

    fn set_handed_off(&self, is_handed_off: bool) {
        self.handed_off.store(is_handed_off, Ordering::SeqCst);
    }

    pub(crate) fn has_handoff_marker(&self, node: &catalog::Node) -> bool {
        has_subscribed(&self.announced.lock(), node, HANDOFF_MARKER_ID)
    }

    fn note(&self, log: PartitionIndex, end: Offset, subscriptions: Subscriptions) {
        let announcement = SubscriptionAnnouncement { end, subscriptions };
        self.announced.lock().insert(log, announcement);
        self.version.fetch_add(1, Ordering::SeqCst);
    }
}

impl Gossip {
    pub async fn exchange_subscriptions(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut arrivals = ArrivalLog::new();
        loop {
            self.log_arrivals(&mut arrivals);
            Box::pin(self.track_topics()).await;
            self.sync_subscriptions().await;
            let delivered = Box::pin(self.deliver_pending());
            if stopped.unless_changed(delivered).await.is_none() {
                return;
            }
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                () = self.interests.changed.notified() => {}
                () = sleep(CHECK_INTERVAL) => {}
            }
        }
    }

    /// Returns the nodes that store a gossip topic: its assigned replicas, their substitutes, and its subscribers. If
    /// the topic is superseded, this includes the nodes that store its current successor.
    pub fn storing_nodes(&self, topic: &GossipTopic) -> SortedSet<NodeId> {
        let nodes_of = |it| self.with_subscribers(it, self.topics.replicas_and_substitutes(it));
        let mut nodes = nodes_of(topic);
        let current = self.current_of(topic);
        nodes.extend(current.iter().flat_map(nodes_of));
        nodes
    }

    /// Returns true if the current successor of `predecessor` is a gossip topic that this node stores.
    pub fn stores_topic_of(&self, predecessor: &Topic) -> bool {
        let current = self.current_of(predecessor);
        current.is_some_and(|it| self.is_stored_here(&it))
    }

    /// Returns true if this node may delete its logs of a superseded topic that it is no longer required to store.
    ///
    /// Returns false until this node has restored its subscriptions after a restart. An edge node keeps the logs until
    /// they expire if the current successor is a gossip topic, because the next reader would otherwise download them
    /// again.
    pub fn may_release_topic_of(&self, predecessor: &Topic) -> bool {
        let is_kept = self.is_edge && self.current_of(predecessor).is_some();
        !is_kept && self.interests.is_restored.load(Ordering::SeqCst)
    }

    /// Returns the current successor of `predecessor`, if it is a gossip topic.
    fn current_of(&self, predecessor: &Topic) -> Option<GossipTopic> {
        let current = || self.node.catalog().newest(predecessor.id);
        let current = predecessor.is_closed().then(current)?;
        self.topics
            .gossip_by_id(current)
            .filter(|it| it.id != predecessor.id)
    }

    fn with_subscribers(&self, topic: &GossipTopic, replicas: Vec<NodeId>) -> SortedSet<NodeId> {
        let me = self.node.id();
        let catalog = self.node.catalog();
        let nodes = || catalog.nodes().filter(|node| !node.awaits_disk);
        if self.is_stored_everywhere(topic) {
            return nodes().map(|node| node.id).collect();
        }
        let mut storing = SortedSet::from_iter(replicas);
        let announced = self.interests.announced.lock();
        let subscribed = nodes().filter(|node| has_subscribed(&announced, node, topic.id));
        storing.extend(subscribed.map(|node| node.id));
        drop(announced);
        if self.is_subscribed(topic) {
            storing.insert(me);
        }
        storing
    }

    pub(crate) fn is_stored_everywhere(&self, topic: &GossipTopic) -> bool {
        // Every node stores a provisional topic, because its assigned replicas may all be unreachable.
        topic.name.is_internal() || self.topics.is_provisional(topic.id)
    }

    /// Returns true if this node is one of the topic's [storing nodes](Self::storing_nodes).
    pub fn is_stored_here(&self, topic: &GossipTopic) -> bool {
        self.storing_nodes(topic).contains(&self.node.id())
    }

    /// Returns the substitutes: the nodes that store a topic only in place of a lost node. They may still lack most of
    /// its records.
    pub(crate) fn substitutes(&self, topic: &GossipTopic) -> Vec<NodeId> {
        if self.node.rebuild.lost_nodes().is_empty() {
            return Vec::new();
        }
        let regular = self.with_subscribers(topic, self.topics.assigned_replicas(topic));
        let mut nodes = self.topics.replicas_and_substitutes(topic);
        nodes.retain(|node| !regular.contains(node));
        nodes
    }

    /// Returns whether this node is subscribed to a topic, explicitly or through recent reads.
    fn is_subscribed(&self, topic: &GossipTopic) -> bool {
        // Just after a restart the subscriptions are unknown, so a topic counts as subscribed if this node has logs of
        // other nodes in it.
        let is_restored = self.interests.is_restored.load(Ordering::SeqCst);
        self.has_subscription(&topic.name)
            || !is_restored && self.has_logs_of_others(topic)
            || topic.gossip.demand.is_recent(self.node.now())
    }

    async fn sync_subscriptions(&self) {
        let Some(log) = self.topics.gossip_by_id(SUBSCRIPTIONS_ID) else {
            return;
        };
        if !self.restore_subscriptions(&log).await {
            return;
        }
        self.read_announcements(&log).await;
        let was_handed_off = self.interests.is_handed_off();
        let is_handed_off = if self.is_leaving_cluster() {
            was_handed_off || self.is_fully_replicated().await
        } else {
            // After a drain has ended, keep the handoff marker until this node has pulled its own logs back. Publishes
            // are forwarded to other nodes for as long as the marker exists.
            was_handed_off && self.may_lack_own_logs.load(Ordering::SeqCst)
        };
        if let Err(error) = self.announce_subscriptions(&log, is_handed_off).await {
            tracing::debug!(%error, "could not announce this node's subscriptions; retrying");
            return;
        }
        self.release_unwanted().await;
    }

    /// Restores this node's subscriptions from before the restart, and returns whether that succeeded. Recovers the
    /// origin log first, because other nodes may have more of it than the local disk.
    async fn restore_subscriptions(&self, log: &GossipTopic) -> bool {
        let _lock = self.interests.announce_lock.lock().await;
        if self.interests.is_restored.load(Ordering::SeqCst) {
            return true;
        }

        let own = match self.begin_own_log(log).await {
            Ok(own) => own,
            Err(error) => {
                tracing::debug!(%error, "could not restore this node's subscriptions; retrying");
                return false;
            }
        };
        self.read_announcements(log).await;

        let before = self.interests.announced.lock().get(&own).cloned();
        let mut explicit = Vec::new();
        for (id, why) in before.unwrap_or_default().subscriptions {
            match (why, self.topics.gossip_by_id(id)) {
                (SubscriptionReason::Explicit, Some(topic)) => {
                    explicit.push((topic.name.clone(), Some(id)));
                }
                // Clients read this topic here before the restart and may reconnect, so stay subscribed.
                (SubscriptionReason::Read, Some(topic)) => {
                    topic.gossip.demand.note(self.node.now());
                }
                (_, None) => {}
            }
        }

        // Earlier releases recorded subscriptions only in this log.
        let imported = self.directory.update(|own| {
            for (topic, id) in explicit {
                own.subscriptions.entry(topic).or_insert(id);
            }
        });
        let is_restored = imported.await.is_ok();

        self.interests
            .is_restored
            .store(is_restored, Ordering::SeqCst);
        self.interests.version.fetch_add(1, Ordering::SeqCst);
        is_restored
    }

    /// Reads the last record of each `__subscriptions` log that has grown.
    async fn read_announcements(&self, topic: &GossipTopic) {
        for log in topic.replicas() {
            let index = log.id.index;
            let end = log.end();
            if self.interests.announced.lock().get(&index).map(|it| it.end) == Some(end) {
                continue;
            }
            let topic = Arc::clone(topic);
            let last = self.node.on_disk(move |store| last_of(store, &topic, &log));
            let last = match last.await {
                Ok(Ok(last)) => last,
                Ok(Err(error)) | Err(error) => {
                    tracing::warn!(%index, %error, "could not read a node's subscriptions; retrying");
                    continue;
                }
            };
            let value = last.and_then(|last| last.record.value);
            let subscriptions = value.as_deref().and_then(record::decode);
            let subscriptions = subscriptions.unwrap_or_default();
            self.interests.note(index, end, subscriptions);
        }
    }

    async fn announce_subscriptions(
        &self,
        log: &GossipTopic,
        is_handed_off: bool,
    ) -> Result<(), TopicError> {
        let _lock = self.interests.announce_lock.lock().await;
        let Some(own) = log.gossip.own() else {
            return Ok(());
        };
        let mut subscriptions = self.subscriptions();
        if is_handed_off {
            subscriptions.insert(HANDOFF_MARKER_ID, SubscriptionReason::Read);
            self.interests.set_handed_off(true);
        }
        let before = self.interests.announced.lock().get(&own).cloned();
        if before.is_some_and(|announced| announced.subscriptions == subscriptions) {
            self.interests.set_handed_off(is_handed_off);
            return Ok(());
        }
        let appended = self.append_internal(log, &record_of(&subscriptions)).await;
        let end =
            appended.map_err(|error| TopicError::Unavailable(Outage::Publish(Box::new(error))))?;
        self.interests.note(own, end, subscriptions);
        // Accept publishes again only after the handoff marker has been withdrawn on disk.
        self.interests.set_handed_off(is_handed_off);
        Ok(())
    }

    /// Writes the handoff marker at shutdown. Returns the log and the offset after the marker.
    pub(crate) async fn write_handoff_marker(&self) -> Option<(PartitionId, Offset)> {
        let topic = self.topics.gossip_by_id(SUBSCRIPTIONS_ID)?;
        let log = topic.own_log()?;
        let mut subscriptions = self.subscriptions();
        subscriptions.insert(HANDOFF_MARKER_ID, SubscriptionReason::Read);
        let end = self.append_record(&log, &record_of(&subscriptions)).await;
        Some((log.id, end.ok()?))
    }

    fn subscriptions(&self) -> Subscriptions {
        let markers = self
            .finished_rebuilds()
            .into_iter()
            .map(|it| (it, SubscriptionReason::Read));
        let subscribed = self.subscribed().map(|(topic, why)| (topic.id, why));
        SortedMap::from_iter(subscribed.chain(markers))
    }

    /// Returns the gossip topics that this node is subscribed to. That includes predecessors that are still read here.
    fn subscribed(&self) -> impl Iterator<Item = (GossipTopic, SubscriptionReason)> {
        let topics = self.topics.gossip_topics().into_iter();
        let now = self.node.now();
        topics
            .filter(|topic| topic.name.holds_user_records())
            .filter_map(move |topic| {
                let is_read = topic
                    .gossip
                    .demand
                    .is_recent(now)
                    .then_some(SubscriptionReason::Read);
                let is_explicit = self.has_subscription(&topic.name);
                let why = is_explicit
                    .then_some(SubscriptionReason::Explicit)
                    .or(is_read)?;
                Some((topic, why))
            })
    }
}

fn record_of(subscriptions: &Subscriptions) -> Record {
    Record {
        value: Some(record::encode(subscriptions)),
        ..Record::default()
    }
}

fn has_subscribed(
    announced: &SortedMap<PartitionIndex, SubscriptionAnnouncement>,
    node: &catalog::Node,
    topic: TopicId,
) -> bool {
    let announced = announced.get(&PartitionIndex(node.slot.0));
    announced.is_some_and(|announced| announced.subscriptions.contains_key(&topic))
}

const fn not_known_yet() -> TopicError {
    TopicError::Unavailable(Outage::SubscriptionsNotLoaded)
}
