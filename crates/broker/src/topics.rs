//! The topics of this node: finds, creates, configures and switches them, and opens their replicas.

pub(crate) mod applied;
pub(crate) mod change;
mod expected;
pub(crate) mod internal;
pub(crate) mod placement;
mod provisional;
pub(crate) mod replicas;
mod snapshots;
mod switch;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::{Mode, PartitionId, TopicId, TopicName};
use parking_lot::RwLock;
use tokio::time::{Instant, timeout_at};

use self::applied::{Applied, Inventory};
use self::expected::Expected;
use self::replicas::Shared;
use self::snapshots::Snapshots;
use crate::ages::Ages;
use crate::api::TopicDescription;
use crate::error::{Outage, TopicError};
use crate::metadata::rows::SavedAges;
use crate::node::Node;
use crate::remote::Remote;
use crate::replica::Replica;
use crate::seams::ClusterError;
use crate::topic::{GossipedTopic, Topic};

/// How long the cluster is asked for a topic that this node does not know.
const LOOK_AGAIN_PATIENCE: Duration = Duration::from_secs(1);

/// The topics, by name and by id. Clients find only those of users.
#[derive(Debug)]
pub(crate) struct Topics {
    node: Arc<Node>,
    remote: Remote,
    maps: RwLock<Maps>,
    /// Topics that do not exist yet, and have readers.
    pub(crate) expected: Expected,
    pub(crate) applied: Applied,
    pub(crate) ages: Ages,
    pub(crate) shared: Shared,
    snapshots: Snapshots,
}

#[derive(Debug, Default)]
struct Maps {
    by_name: BTreeMap<TopicName, Arc<Topic>>,
    by_id: BTreeMap<TopicId, Arc<Topic>>,
    /// Those with partitions of which both this node and others have copies.
    copied: BTreeMap<TopicId, Arc<Topic>>,
    /// Those of them with partitions that this node leads.
    led: BTreeMap<TopicId, Arc<Topic>>,
}

impl Maps {
    /// The name may already be another topic's.
    fn forget_name(&mut self, topic: &Topic) {
        let named = self.by_name.get(&topic.name);
        if named.is_some_and(|named| named.id == topic.id) {
            self.by_name.remove(&topic.name);
        }
    }
}

impl Topics {
    pub(crate) fn new(
        node: Arc<Node>,
        remote: Remote,
        inventory: Inventory,
        ages: SavedAges,
    ) -> Arc<Self> {
        Arc::new(Self {
            maps: RwLock::default(),
            expected: Expected::default(),
            applied: Applied::new(inventory),
            ages: Ages::new(ages),
            shared: Shared::new(&node),
            snapshots: Snapshots::default(),
            node,
            remote,
        })
    }

    pub(crate) fn by_name(&self, name: &TopicName) -> Option<Arc<Topic>> {
        let found = self.maps.read().by_name.get(name).cloned();
        found.filter(|topic| !topic.name.is_internal())
    }

    pub(crate) fn by_id(&self, id: TopicId) -> Option<Arc<Topic>> {
        self.any_by_id(id).filter(|topic| !topic.name.is_internal())
    }

    /// The topics of users, by name.
    pub(crate) fn all(&self) -> Vec<Arc<Topic>> {
        let mut topics: Vec<_> = self.maps.read().by_name.values().cloned().collect();
        topics.retain(|topic| !topic.name.is_internal());
        topics
    }

    /// An internal one too.
    pub(crate) fn any_by_id(&self, id: TopicId) -> Option<Arc<Topic>> {
        self.maps.read().by_id.get(&id).cloned()
    }

    /// A gossiped topic, of users or internal.
    pub(crate) fn gossiped_by_id(&self, id: TopicId) -> Option<GossipedTopic> {
        self.any_by_id(id)?.gossiped()
    }

    /// A gossiped topic of users.
    pub(crate) fn gossiped_by_name(&self, name: &TopicName) -> Option<GossipedTopic> {
        self.by_name(name)?.gossiped()
    }

    /// All gossiped topics, internal and former ones too.
    pub(crate) fn gossiped(&self) -> Vec<GossipedTopic> {
        let topics = self.with_internal();
        topics.iter().filter_map(Topic::gossiped).collect()
    }

    /// This node's replica of a partition.
    pub(crate) fn replica(&self, id: PartitionId) -> Option<Arc<Replica>> {
        self.any_by_id(id.topic)?.replica(id.index)
    }

    /// All topics, those too whose name another one has now.
    pub(crate) fn with_internal(&self) -> Vec<Arc<Topic>> {
        self.maps.read().by_id.values().cloned().collect()
    }

    /// The topics with partitions of which both this node and others have copies.
    pub(crate) fn copied(&self) -> Vec<Arc<Topic>> {
        self.maps.read().copied.values().cloned().collect()
    }

    /// Those of them with partitions that this node leads: they are looked at many times a second.
    pub(crate) fn led(&self) -> Vec<Arc<Topic>> {
        self.maps.read().led.values().cloned().collect()
    }

    /// Records where the copies of a known topic are now.
    pub(crate) fn note_copies(&self, topic: &Arc<Topic>) {
        let mut maps = self.maps.write();
        let Maps { copied, led, .. } = &mut *maps;
        for (topics, is_one) in [(copied, topic.is_copied()), (led, topic.leads_copies())] {
            if is_one {
                topics.insert(topic.id, Arc::clone(topic));
            } else {
                topics.remove(&topic.id);
            }
        }
    }

    pub(crate) fn insert(&self, topic: &Arc<Topic>) {
        let mut maps = self.maps.write();
        maps.by_id.insert(topic.id, Arc::clone(topic));
        if !topic.is_former() {
            maps.by_name.insert(topic.name.clone(), Arc::clone(topic));
        }
    }

    /// Another topic has its name from now on.
    pub(crate) fn retire(&self, topic: &Topic) {
        self.maps.write().forget_name(topic);
    }

    pub(crate) fn remove(&self, topic: &Topic) {
        let mut maps = self.maps.write();
        maps.by_id.remove(&topic.id);
        maps.copied.remove(&topic.id);
        maps.led.remove(&topic.id);
        maps.forget_name(topic);
    }

    /// A topic of users, as far as this node knows.
    pub(crate) fn topic(&self, name: &TopicName) -> Result<Arc<Topic>, TopicError> {
        let found = self.by_name(name);
        found.ok_or_else(|| TopicError::Unknown(name.into()))
    }

    /// A topic of users. One that this node does not know may have been made through another node a
    /// moment ago: the cluster is asked once before it is said not to exist.
    pub(crate) async fn find_topic(&self, name: &TopicName) -> Result<Arc<Topic>, TopicError> {
        match self.by_name(name) {
            Some(topic) => Ok(topic),
            None if name.is_internal() => Err(TopicError::Unknown(name.into())),
            None => {
                Box::pin(self.refresh()).await?;
                self.topic(name)
            }
        }
    }

    /// Waits until this node knows every topic that was acknowledged before.
    pub(crate) async fn refresh(&self) -> Result<(), TopicError> {
        let until = Instant::now() + LOOK_AGAIN_PATIENCE;
        let unavailable = |why: Outage| Err(TopicError::Unavailable(why));
        let catalog = match timeout_at(until, self.node.cluster.fresh()).await {
            Ok(Ok(catalog)) => catalog,
            Ok(Err(ClusterError::Unavailable(why))) => {
                return unavailable(Outage::CatalogRead(why.into()));
            }
            Err(_) => return unavailable(Outage::NoMajority),
        };
        match timeout_at(until, self.applied.reached(catalog.revision())).await {
            Ok(()) => Ok(()),
            Err(_) => unavailable(Outage::CatalogBehind),
        }
    }

    /// Asks the cluster once for the topic of this identity, if nobody here has ever heard of it.
    pub(crate) async fn look_for(&self, id: TopicId) -> Result<(), TopicError> {
        if self.by_id(id).is_none() && !self.node.catalog().is_deleted(id) {
            Box::pin(self.refresh()).await?;
        }
        Ok(())
    }

    /// A topic as far as this node knows it by itself.
    pub(crate) fn described(&self, topic: &Topic) -> TopicDescription {
        let mut described = topic.describe();
        let created = self.topics_before(topic).into_iter().map(|it| it.created);
        described.created = created.fold(described.created, Ord::min);
        described.is_compacted = self.node.catalog().is_compacted(topic.id);
        if !topic.needs_leaders() {
            described.is_signed = self.node.catalog().is_signed(topic.id);
            described.homes = self.homes(topic).len();
        }
        described
    }

    /// How many partitions groups share: of a gossiped topic, one for each node that there ever was.
    pub(crate) fn partitions_of(&self, topic: &catalog::Topic) -> u32 {
        match topic.mode {
            Mode::Gossip => self.node.catalog().slots(),
            // At most PARTITIONS_PER_TOPIC_MAX.
            Mode::Leader => topic.partitions.len() as u32,
        }
    }
}
