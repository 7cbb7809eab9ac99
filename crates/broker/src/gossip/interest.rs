//! Which nodes keep which gossiped topics.
//!
//! The homes of a topic always keep it: a few nodes that follow from its identity. Other nodes keep it as long as they are
//! subscribed, by command or because somebody reads it there. Each node writes its subscriptions to its own log of the
//! internal topic `__subscriptions`, a gossiped topic that every node keeps. So all nodes know them, and they change also while
//! a node is cut off. That log lists gossiped topics by id. Subscriptions by command originate in the node's profile, which
//! lists topics of either mode by name.

mod attending;
mod listing;
mod quiet;
mod record;
mod releasing;
mod subscribing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use model::{NodeId, Offset, PartitionId, PartitionIndex, Record, TopicId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

pub(crate) use self::quiet::is_quiet;
pub use self::quiet::quietly;
#[cfg(feature = "testing")]
pub(crate) use self::record::reread;
use self::record::{Subscriptions, Why};
use super::Gossip;
use crate::error::{Outage, TopicError};
use crate::revision::RevisionWatcher;
use crate::topic::GossipedTopic;
use crate::topic::lookup::last_of;
use crate::topics::internal::SUBSCRIPTIONS_ID;

/// In the place of a topic: the node is drained or has stopped, takes nothing more for gossiped topics, and others have all
/// that it took.
/// Older releases ignore it.
const HANDED_ON_ID: TopicId = TopicId::from_bytes(*b"hark-_handed_on_");
/// How often a node looks whether its subscriptions are still wanted.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Who is subscribed to what, as far as this node knows.
#[derive(Debug, Default)]
pub(crate) struct Interests {
    /// Whether this node has read its own log since it started.
    is_restored: AtomicBool,
    /// What each node has written, by its log.
    said: Mutex<BTreeMap<PartitionIndex, Said>>,
    /// Grows with each change.
    version: AtomicU64,
    /// Whether this node has said that it is drained, and that others have all that it took.
    handed_on: AtomicBool,
    /// Held while this node reads or writes what it is subscribed to.
    telling: tokio::sync::Mutex<()>,
    /// Held while pending subscriptions are delivered, so that a delivery cannot undo a cancellation.
    delivery_lock: tokio::sync::Mutex<()>,
    /// Notified when there is something to look after.
    pub(crate) changed: Notify,
}

/// The last record of a log of `__subscriptions`.
#[derive(Debug, Clone, Default)]
struct Said {
    /// The end of the log at that time.
    end: Offset,
    subscriptions: Subscriptions,
}

impl Interests {
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::SeqCst)
    }

    /// Whether this node has said that it takes nothing more, and that others have all that it took.
    pub(crate) fn is_handed_on(&self) -> bool {
        self.handed_on.load(Ordering::SeqCst)
    }

    /// Whether a node has said so.
    pub(crate) fn has_said_handed_on(&self, node: &catalog::Node) -> bool {
        has_subscribed(&self.said.lock(), node, HANDED_ON_ID)
    }

    fn note(&self, log: PartitionIndex, said: Said) {
        self.said.lock().insert(log, said);
        self.version.fetch_add(1, Ordering::SeqCst);
    }
}

impl Gossip {
    /// Looks after this node's subscriptions, and learns those of others, until it is stopped.
    pub(crate) async fn exchange_subscriptions(self: Arc<Self>, mut stopped: RevisionWatcher) {
        loop {
            Box::pin(self.track_topics()).await;
            self.look_after_subscriptions().await;
            if stopped
                .unless_changed(Box::pin(self.deliver_pending()))
                .await
                .is_none()
            {
                return;
            }
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                () = self.interests.changed.notified() => {}
                () = sleep(LOOK_INTERVAL) => {}
            }
        }
    }

    /// The nodes that keep a gossiped topic.
    pub(crate) fn keepers(&self, topic: &GossipedTopic) -> BTreeSet<NodeId> {
        let (me, catalog) = (self.node.id(), self.node.catalog());
        let nodes = || catalog.nodes().filter(|node| !node.awaits_disk);
        // The homes of a provisional topic may all be out of reach.
        if topic.name.is_internal() || self.topics.is_provisional(topic.id) {
            return nodes().map(|node| node.id).collect();
        }
        let mut keepers: BTreeSet<NodeId> = self.topics.homes(topic).into_iter().collect();
        let said = self.interests.said.lock();
        let subscribed = nodes().filter(|node| has_subscribed(&said, node, topic.id));
        keepers.extend(subscribed.map(|node| node.id));
        drop(said);
        if self.is_subscribed(topic) {
            keepers.insert(me);
        }
        keepers
    }

    /// Whether this node is to keep a topic for anybody but the cluster.
    fn is_subscribed(&self, topic: &GossipedTopic) -> bool {
        // Until it is known, what was kept before is kept.
        let is_restored = self.interests.is_restored.load(Ordering::SeqCst);
        self.has_subscription(&topic.name)
            || !is_restored && self.has_logs_of_others(topic)
            || topic.gossip.demand.is_recent(self.node.now())
    }

    async fn look_after_subscriptions(&self) {
        let Some(log) = self.topics.gossiped_by_id(SUBSCRIPTIONS_ID) else {
            return;
        };
        if !self.restore_subscriptions(&log).await {
            return;
        }
        self.learn_subscriptions(&log).await;
        let is_handed_on = self.is_leaving_cluster()
            && (self.interests.is_handed_on() || self.has_handed_on().await);
        if let Err(error) = self.tell_subscriptions(&log, is_handed_on).await {
            tracing::debug!(%error, "the subscriptions of this node are not told yet");
            return;
        }
        self.release_unwanted().await;
    }

    /// Reads what this node was subscribed to before it started. Its log begins first, for other nodes may have more of it
    /// than its disk.
    async fn restore_subscriptions(&self, log: &GossipedTopic) -> bool {
        let _in_turn = self.interests.telling.lock().await;
        if self.interests.is_restored.load(Ordering::SeqCst) {
            return true;
        }
        let own = match self.begin_own_log(log).await {
            Ok(own) => own,
            Err(error) => {
                tracing::debug!(%error, "the subscriptions of this node are not known yet");
                return false;
            }
        };
        self.learn_subscriptions(log).await;
        let before = self.interests.said.lock().get(&own).cloned();
        let mut by_command = Vec::new();
        for (id, why) in before.unwrap_or_default().subscriptions {
            match (why, self.topics.gossiped_by_id(id)) {
                (Why::Asked, Some(topic)) => by_command.push((topic.name.clone(), Some(id))),
                // Its readers may be on their way back.
                (Why::Read, Some(topic)) => topic.gossip.demand.note(self.node.now()),
                (_, None) => {}
            }
        }
        // Earlier releases recorded subscriptions only in this log.
        let imported = self.directory.update(|own| {
            for (topic, id) in by_command {
                own.subscriptions.entry(topic).or_insert(id);
            }
        });
        let is_restored = imported.await.is_ok();
        self.interests
            .is_restored
            .store(is_restored, Ordering::SeqCst);
        is_restored
    }

    /// Reads the last records of logs that have grown.
    async fn learn_subscriptions(&self, topic: &GossipedTopic) {
        for log in topic.replicas() {
            let (index, end) = (log.id.index, log.end());
            let known = self.interests.said.lock().get(&index).map(|said| said.end);
            if known == Some(end) {
                continue;
            }
            let topic = Arc::clone(topic);
            let last = self.node.on_disk(move |store| last_of(store, &topic, &log));
            let last = match last.await {
                Ok(Ok(last)) => last,
                Ok(Err(error)) | Err(error) => {
                    tracing::warn!(%index, %error, "the subscriptions of a node cannot be read");
                    continue;
                }
            };
            let value = last.and_then(|last| last.record.value);
            let subscriptions = value.as_deref().and_then(record::decode);
            let subscriptions = subscriptions.unwrap_or_default();
            self.interests.note(index, Said { end, subscriptions });
        }
    }

    /// Writes this node's subscriptions, if they are others than it has written last.
    async fn tell_subscriptions(
        &self,
        log: &GossipedTopic,
        is_handed_on: bool,
    ) -> Result<(), TopicError> {
        let _in_turn = self.interests.telling.lock().await;
        let Some(own) = log.gossip.own() else {
            return Ok(());
        };
        let mut subscriptions = self.subscriptions();
        if is_handed_on {
            subscriptions.insert(HANDED_ON_ID, Why::Read);
            self.interests.handed_on.store(true, Ordering::SeqCst);
        }
        let before = self.interests.said.lock().get(&own).cloned();
        if before.is_some_and(|said| said.subscriptions == subscriptions) {
            self.interests
                .handed_on
                .store(is_handed_on, Ordering::SeqCst);
            return Ok(());
        }
        let appended = self.append_internal(log, &record_of(&subscriptions)).await;
        let end =
            appended.map_err(|error| TopicError::Unavailable(Outage::Publish(Box::new(error))))?;
        self.interests.note(own, Said { end, subscriptions });
        // Messages are taken again only after this was taken back.
        self.interests
            .handed_on
            .store(is_handed_on, Ordering::SeqCst);
        Ok(())
    }

    /// Writes that others have all that this node took, because it stops. Gives where that stands.
    pub(crate) async fn say_handed_on(&self) -> Option<(PartitionId, Offset)> {
        let topic = self.topics.gossiped_by_id(SUBSCRIPTIONS_ID)?;
        let log = topic.own_log()?;
        let mut subscriptions = self.subscriptions();
        subscriptions.insert(HANDED_ON_ID, Why::Read);
        let end = self.append_record(&log, &record_of(&subscriptions)).await;
        Some((log.id, end.ok()?))
    }

    /// What this node is subscribed to now.
    fn subscriptions(&self) -> Subscriptions {
        let subscribed = self.subscribed();
        subscribed.map(|(topic, why)| (topic.id, why)).collect()
    }

    /// What this node keeps for readers or by command. Topics that were changed to another mode are among them for as long as
    /// their old messages are read here.
    fn subscribed(&self) -> impl Iterator<Item = (GossipedTopic, Why)> {
        let (topics, now) = (self.topics.gossiped().into_iter(), self.node.now());
        topics
            .filter(|topic| topic.name.is_of_users())
            .filter_map(move |topic| {
                let is_read = topic.gossip.demand.is_recent(now).then_some(Why::Read);
                let is_asked = self.has_subscription(&topic.name);
                let why = is_asked.then_some(Why::Asked).or(is_read)?;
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

/// Whether a node has written that it is subscribed to a topic.
fn has_subscribed(
    said: &BTreeMap<PartitionIndex, Said>,
    node: &catalog::Node,
    topic: TopicId,
) -> bool {
    let said = said.get(&PartitionIndex(node.slot.0));
    said.is_some_and(|said| said.subscriptions.contains_key(&topic))
}

const fn not_known_yet() -> TopicError {
    TopicError::Unavailable(Outage::SubscriptionsNotLoaded)
}
