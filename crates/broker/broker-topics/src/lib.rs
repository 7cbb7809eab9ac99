//! The topics of this node: finds, creates and configures them, changes their mode, and opens their replicas.
//!
//! `placement.rs` places replicas. Without a majority, the first message to a gossip topic creates a provisional topic
//! (`provisional.rs`), which `broker-partitions/node/provisional.rs` adds to this node's view of the catalog. See
//! `docs/decisions/2026-12-26-provisional-topics.md`.
//!
//! # Retention
//! `retention.rs` samples each log's end offset over time, and computes which records are too old; `Store::retain`
//! deletes them. Record timestamps play no part. See `docs/decisions/2026-12-22-ages.md`.
//!
//! For retention by consumption, each node's `broker/trimming.rs` asks all coordinators for their progress
//! (`broker-groups/consumption.rs`), and trims its own replicas. It also trims a gossip topic that was emptied, to the
//! offsets in `catalog/deletions.rs`, and frees the disk of an edge node. `broker-partitions/node/headroom.rs` keeps
//! the last free space for internal topics.

pub mod applied;
mod budgets;
pub mod chain;
pub mod change;
pub mod change_log;
mod companion;
mod configuration;
mod expected;
pub mod followed;
mod id_windows;
pub mod internal;
pub mod last_known;
mod leadership;
pub mod log_extent;
pub mod lookup;
pub mod matching;
pub mod placement;
mod provisional;
pub mod replicas;
mod restore;
pub mod retention;
mod routes;
mod snapshots;
mod switch;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use broker_api::TopicDescription;
use broker_api::environment::ClusterError;
use broker_api::error::{Outage, TopicError};
use broker_partitions::ages::RecordAges;
use broker_partitions::metadata::rows::SavedAges;
use broker_partitions::node::Node;
use broker_partitions::replica::Replica;
use broker_partitions::revision::RevisionCounter;
use broker_partitions::topic::{GossipTopic, Topic};
use broker_remote::RpcClient;
use futures_util::future::BoxFuture;
use links::prelude::*;
use model::{Mode, PartitionId, TopicId, TopicName};
use parking_lot::{Mutex, RwLock};
use sorted::SortedMap;
use tokio::time::{Instant, timeout_at};

use self::applied::{AppliedCatalog, StoreInventory};
use self::expected::AwaitedTopics;
use self::last_known::ReplicaViewCache;
use self::lookup::TopicLookup;
use self::replicas::ReplicaResources;
use self::snapshots::SnapshotTracker;

/// The timeout for refreshing the catalog when a topic is not known locally.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of round trips that an edge node adds to [`REFRESH_TIMEOUT`], because it may have to reopen its idle
/// connection to the controller.
const EDGE_ROUND_TRIPS: u32 = 8;

/// The service that holds this node's open topics, by name and by id. Clients see only user topics.
#[derive(Debug)]
pub struct Topics {
    node: Arc<Node>,
    remote: RpcClient,
    maps: RwLock<TopicMaps>,
    /// Advanced when a topic is opened. The catalog's revision is not enough to detect new topics, because creating a
    /// provisional topic does not change it.
    inserted: RevisionCounter,
    /// Topics that do not exist yet, but have waiting readers.
    pub expected: AwaitedTopics,
    pub applied: AppliedCatalog,
    pub(crate) ages: RecordAges,
    pub last_known: ReplicaViewCache,
    pub shared: ReplicaResources,
    snapshots: SnapshotTracker,
    proposals: Mutex<Vec<Arc<budgets::PendingProposal>>>,
}

#[derive(Debug, Default)]
struct TopicMaps {
    by_name: SortedMap<TopicName, Arc<Topic>>,
    by_id: SortedMap<TopicId, Arc<Topic>>,
    gossip: SortedMap<TopicId, GossipTopic>,
    /// Topics in which this node holds a replica of a replicated partition.
    replicated: SortedMap<TopicId, Arc<Topic>>,
    /// The topics of `replicated` in which this node leads a replicated partition.
    led: SortedMap<TopicId, Arc<Topic>>,
}

impl TopicMaps {
    /// Removes the name, unless it already belongs to another topic.
    fn forget_name(&mut self, topic: &Topic) {
        let named = self.by_name.get(&topic.name);
        if named.is_some_and(|named| named.id == topic.id) {
            self.by_name.remove(&topic.name);
        }
    }
}

impl Topics {
    pub fn new(
        node: Arc<Node>,
        remote: RpcClient,
        inventory: StoreInventory,
        ages: SavedAges,
    ) -> Arc<Self> {
        Arc::new(Self {
            maps: RwLock::default(),
            inserted: RevisionCounter::default(),
            expected: AwaitedTopics::default(),
            applied: AppliedCatalog::new(inventory),
            ages: RecordAges::new(ages),
            last_known: ReplicaViewCache::default(),
            shared: ReplicaResources::new(&node),
            snapshots: SnapshotTracker::default(),
            proposals: Mutex::default(),
            node,
            remote,
        })
    }

    pub fn by_name(&self, name: &TopicName) -> Option<Arc<Topic>> {
        let found = self.maps.read().by_name.get(name).cloned();
        found.filter(|topic| !topic.name.is_internal())
    }

    pub fn by_id(&self, id: TopicId) -> Option<Arc<Topic>> {
        self.any_by_id(id).filter(|topic| !topic.name.is_internal())
    }

    /// Returns the current user topics, sorted by name.
    pub fn all(&self) -> Vec<Arc<Topic>> {
        let mut topics: Vec<_> = self.maps.read().by_name.values().cloned().collect();
        topics.retain(|topic| !topic.name.is_internal());
        topics
    }

    pub fn any_by_id(&self, id: TopicId) -> Option<Arc<Topic>> {
        self.maps.read().by_id.get(&id).cloned()
    }

    pub fn gossip_by_id(&self, id: TopicId) -> Option<GossipTopic> {
        self.any_by_id(id)?.as_gossip()
    }

    pub fn gossip_by_name(&self, name: &TopicName) -> Option<GossipTopic> {
        self.by_name(name)?.as_gossip()
    }

    /// Returns true for a gossip topic, and for every predecessor of a topic that is now in gossip mode.
    pub fn is_or_became_gossip(&self, id: TopicId) -> bool {
        self.any_by_id(id).is_some_and(|it| {
            !it.needs_leaders() || it.is_closed() && self.gossip_by_name(&it.name).is_some()
        })
    }

    /// Returns all gossip topics, including internal and superseded ones.
    pub fn gossip_topics(&self) -> Vec<GossipTopic> {
        self.maps.read().gossip.values().cloned().collect()
    }

    pub fn has_listed_gossip_topic(&self) -> bool {
        self.maps.read().gossip.values().any(|it| it.is_listed())
    }

    pub fn replica(&self, id: PartitionId) -> Option<Arc<Replica>> {
        self.any_by_id(id.topic)?.replica(id.index)
    }

    pub fn with_internal(&self) -> Vec<Arc<Topic>> {
        self.maps.read().by_id.values().cloned().collect()
    }

    pub fn replicated(&self) -> Vec<Arc<Topic>> {
        self.maps.read().replicated.values().cloned().collect()
    }

    /// Returns the topics in which this node leads a replicated partition.
    pub fn led(&self) -> Vec<Arc<Topic>> {
        self.maps.read().led.values().cloned().collect()
    }

    pub fn index_replicas(&self, topic: &Arc<Topic>) {
        let mut maps = self.maps.write();
        let index = |topics: &mut SortedMap<_, _>, is_member| {
            if is_member {
                topics.insert(topic.id, Arc::clone(topic))
            } else {
                topics.remove(&topic.id)
            }
        };
        index(&mut maps.replicated, topic.is_replicated());
        index(&mut maps.led, topic.leads_followers());
    }

    /// Registers a topic. A hidden topic, which is being restored, cannot be found by name until it is inserted again.
    pub fn insert(&self, topic: &Arc<Topic>, is_hidden: bool) {
        let mut maps = self.maps.write();
        maps.by_id.insert(topic.id, Arc::clone(topic));
        maps.gossip
            .extend(topic.as_gossip().map(|it| (topic.id, it)));
        if !topic.is_closed() && !is_hidden {
            maps.by_name.insert(topic.name.clone(), Arc::clone(topic));
        }
        drop(maps);
        self.inserted.advance();
    }

    pub fn retire(&self, topic: &Topic) {
        self.maps.write().forget_name(topic);
    }

    pub fn remove(&self, topic: &Topic) {
        let mut maps = self.maps.write();
        maps.by_id.remove(&topic.id);
        maps.gossip.remove(&topic.id);
        maps.replicated.remove(&topic.id);
        maps.led.remove(&topic.id);
        maps.forget_name(topic);
    }

    /// Returns a user topic, without asking the cluster.
    pub fn topic(&self, name: &TopicName) -> Result<Arc<Topic>, TopicError> {
        let found = self.by_name(name);
        found.ok_or_else(|| match self.being_restored(name) {
            Some(_) => TopicError::Unavailable(Outage::Restoring(name.clone().into())),
            None => TopicError::Unknown(name.into()),
        })
    }

    /// Returns a user topic. Refreshes the catalog once before reporting it as unknown, because it may just have been
    /// created through another node.
    pub async fn find_topic(&self, name: &TopicName) -> Result<Arc<Topic>, TopicError> {
        match self.by_name(name) {
            Some(topic) => Ok(topic),
            None if name.is_internal() => Err(TopicError::Unknown(name.into())),
            None => Box::pin(TopicLookup::default().find(self, name)).await,
        }
    }

    /// Waits until this node has applied every topic change acknowledged before this call.
    pub fn refresh(&self) -> BoxFuture<'_, Result<(), TopicError>> {
        Box::pin(async move {
            let mut until = Instant::now() + REFRESH_TIMEOUT + self.node.cluster.failure_grace();
            if self.node.cluster.is_edge() {
                until += self.node.farthest() * EDGE_ROUND_TRIPS;
            }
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
        })
    }

    /// Refreshes the catalog once if this id is neither open nor known to be deleted.
    pub async fn refresh_if_unknown(&self, id: TopicId) -> Result<(), TopicError> {
        let is_known = || self.by_id(id).is_some() || self.node.catalog().is_deleted(id);
        if is_known() {
            return Ok(());
        }
        let refreshed = Box::pin(self.refresh()).await;
        if is_known() { Ok(()) } else { refreshed }
    }

    pub fn described(&self, topic: &Topic) -> TopicDescription {
        let mut described = topic.describe();
        let created = self.predecessors_of(topic).into_iter().map(|it| it.created);
        described.created = created.fold(described.created, Ord::min);
        described.is_compacted = self.node.catalog().is_compacted(topic.id);
        described.deletes_consumed = self.node.catalog().deletes_consumed(topic.id);
        described.stamps_publisher = self.stamps_publisher(topic);
        described.mqtt_filter = self.node.catalog().mqtt_claim_of(topic.id).cloned();
        described.homes = self.assigned_replicas(topic).len();
        if !topic.needs_leaders() {
            described.is_signed = self.node.catalog().is_signed(topic.id);
        }
        described
    }

    /// Returns false if publishes to a newly opened topic can always skip the handling of the publisher header.
    ///
    /// That header is set in a topic that stamps its records with their publisher, and removed in a provisional topic.
    pub fn may_stamp(&self, topic: &Topic) -> bool {
        // A topic of retained MQTT messages stamps if its main topic does, and the main topic may be created later.
        topic.name.as_str().ends_with(wire::mqtt::RETAINED_SUFFIX)
            || self.node.provisional.contains(topic.id)
            || self.stamps_publisher(topic)
    }

    /// Returns true if a topic stamps its records, that is, adds a header with the verified name of their publisher.
    ///
    /// The topic with its retained MQTT messages stamps too, because the node may republish a retained message after an
    /// MQTT will that was published late.
    pub fn stamps_publisher(&self, topic: &Topic) -> bool {
        if !topic.may_stamp {
            return false;
        }
        let catalog = self.node.catalog();
        let has_stamp = |id| catalog.properties_of(id).contains_key(broker_api::STAMP);
        let main = topic
            .name
            .as_str()
            .strip_suffix(wire::mqtt::RETAINED_SUFFIX);
        let main = main.and_then(|it| catalog.topic(&it.parse::<TopicName>().ok()?));
        has_stamp(topic.id) || main.is_some_and(|it| has_stamp(it.id))
    }

    /// Returns true if the topic deletes old records by itself.
    pub fn has_retention(&self, topic: &Topic) -> bool {
        let settings = topic.effective();
        settings.retention.is_some()
            || settings.retention_bytes.is_some()
            || self.node.catalog().deletes_consumed(topic.id)
    }

    /// Returns the number of partitions that a consumer group divides among its members. A gossip topic has one for
    /// every node that ever joined.
    pub fn partitions_of(&self, topic: &catalog::Topic) -> u32 {
        match topic.mode {
            Mode::Gossip => self.node.catalog().slots(),
            Mode::Leader => topic.partitions.len() as u32,
        }
    }
}
