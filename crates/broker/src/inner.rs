//! What all clones of a broker share.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use model::{BootId, Instant, NodeId, StorageId, Timestamp, TopicId, TopicName};
use parking_lot::Mutex;
use seglog::{Health, Store};
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{sleep, timeout};

use crate::ages::{Ages, SavedAges};
use crate::api::{BrokerOptions, Counters, NodeStatus, TopicSettings};
use crate::blocking::unblock;
use crate::budget::Budget;
use crate::clocks::Clocks;
use crate::counts::Counts;
use crate::error::FetchError;
use crate::fresh::Fresh;
use crate::gossip::Gossip;
use crate::group::{self, Coordinators, Progress, Visits};
use crate::health::Disks;
use crate::interest::Interests;
use crate::mending::Mending;
use crate::metadata::Metadata;
use crate::partition::{Equipment, Partition};
use crate::producer_ids::ProducerIds;
use crate::publishers::Publishers;
use crate::reconcile::{Made, Reconciler};
use crate::remote::{Followers, Remote};
use crate::seams::{Clock, Cluster, Entropy};
use crate::signing::Signing;
use crate::standing::Standing;
use crate::topics::Topics;
use crate::unfinished::{Kept, Unfinished};
use crate::waiters::Waiters;

/// How long a broker that closes waits for its followers.
const COPIED_WITHIN: Duration = Duration::from_millis(500);
/// How often it looks whether they are done.
const COPIED_INTERVAL: Duration = Duration::from_millis(2);

/// A running broker.
#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) cluster: Arc<dyn Cluster>,
    /// What other nodes hold.
    pub(crate) remote: Remote,
    pub(crate) reconciler: Reconciler,
    /// Whether anything may be acknowledged.
    pub(crate) standing: Standing,
    pub(crate) metadata: Metadata,
    pub(crate) options: BrokerOptions,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) makers: Makers,
    pub(crate) clocks: Clocks,
    pub(crate) ages: Ages,
    pub(crate) topics: Topics,
    pub(crate) coordinators: Coordinators,
    pub(crate) progress: Arc<Progress>,
    /// The consumers that speak to this node.
    pub(crate) visits: Visits,
    pub(crate) publishers: Publishers,
    pub(crate) signing: Signing,
    /// The nodes that copy from this one.
    pub(crate) followers: Followers,
    pub(crate) gossip: Gossip,
    pub(crate) interests: Interests,
    pub(crate) disks: Disks,
    pub(crate) producer_ids: ProducerIds,
    pub(crate) budget: Budget,
    /// Partitions that idempotent producers write to.
    pub(crate) with_producers: Mutex<Vec<Weak<Partition>>>,
    /// Bytes that a restart now would read to learn what producers wrote.
    pub(crate) unsaved_bytes: AtomicU64,
    pub(crate) save_now: Notify,
    /// Held while damaged records are put back.
    pub(crate) mending: tokio::sync::Mutex<Mending>,
    storage_id: StorageId,
    started: (Timestamp, Instant),
    disk_reads: Arc<Semaphore>,
    /// Whether this node has handed over what it leads, because it is about to stop.
    leaves: AtomicBool,
    /// Nobody waits any more.
    closed: AtomicBool,
    /// Everything is on the disk.
    saved_all: AtomicBool,
}

/// What a new topic or partition needs from the node.
#[derive(Debug, Clone)]
pub(crate) struct Makers {
    pub(crate) counts: Arc<Counts>,
    /// The node's, for what topics do not set.
    topic_defaults: Arc<TopicSettings>,
    internal_defaults: Arc<TopicSettings>,
    /// Rung when there is more for those who copy from this node.
    pub(crate) copying: Arc<Notify>,
    me: NodeId,
    fresh_bytes: Arc<AtomicUsize>,
    unfinished: Arc<Mutex<Kept>>,
    runtime: Handle,
}

impl Makers {
    /// To be called on the runtime that the broker lives on.
    pub(crate) fn new(me: NodeId, topic_defaults: TopicSettings) -> Self {
        Self {
            counts: Arc::default(),
            topic_defaults: Arc::new(topic_defaults),
            internal_defaults: Arc::new(group::settings()),
            copying: Arc::default(),
            me,
            fresh_bytes: Arc::default(),
            unfinished: Arc::default(),
            runtime: Handle::current(),
        }
    }

    /// What holds for a topic of this name where it sets nothing.
    pub(crate) fn defaults_of(&self, topic: &TopicName) -> &Arc<TopicSettings> {
        if topic.is_internal() {
            &self.internal_defaults
        } else {
            &self.topic_defaults
        }
    }

    pub(crate) fn waiters(&self) -> Arc<Waiters> {
        Arc::new(Waiters::new(self.runtime.clone(), Arc::clone(&self.counts)))
    }

    /// What a partition of a topic with this bell has from the node.
    pub(crate) fn equipment(&self, waiters: Arc<Waiters>) -> Equipment {
        Equipment {
            me: self.me,
            fresh: Fresh::new(Arc::clone(&self.fresh_bytes)),
            unfinished: Unfinished::new(Arc::clone(&self.unfinished)),
            waiters,
            counts: Arc::clone(&self.counts),
            copying: Arc::clone(&self.copying),
            is_gossiped: false,
            grown: None,
            closed: Arc::default(),
            follows_others: false,
        }
    }
}

/// The parts that were restored from the disk.
pub(crate) struct Restored {
    pub(crate) metadata: Metadata,
    pub(crate) storage_id: StorageId,
    pub(crate) boot: BootId,
    pub(crate) signing: Signing,
    pub(crate) made: Made,
    pub(crate) ages: SavedAges,
}

/// What the broker was given of the world.
pub(crate) struct Seams {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) cluster: Arc<dyn Cluster>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
}

impl Inner {
    pub(crate) fn new(
        restored: Restored,
        seams: Seams,
        options: BrokerOptions,
        makers: Makers,
    ) -> Self {
        let Seams {
            store,
            cluster,
            clock,
            entropy,
        } = seams;
        let started = (clock.wall(), clock.now());
        let gossip = Gossip::new(cluster.me());
        Self {
            store,
            remote: Remote::new(Arc::clone(&cluster), Arc::clone(&makers.counts)),
            reconciler: Reconciler::new(restored.made),
            standing: Standing::new(Arc::clone(&cluster), restored.storage_id, restored.boot),
            producer_ids: ProducerIds::new(Arc::clone(&cluster), restored.metadata.clone()),
            cluster,
            metadata: restored.metadata,
            budget: Budget::new(&options.memory),
            disk_reads: Arc::new(Semaphore::new(options.memory.disk_reads)),
            options,
            clock,
            entropy,
            makers,
            clocks: Clocks::default(),
            ages: Ages::new(restored.ages),
            topics: Topics::default(),
            coordinators: Coordinators::default(),
            progress: Arc::default(),
            visits: Visits::default(),
            publishers: Publishers::default(),
            signing: restored.signing,
            followers: Followers::default(),
            gossip,
            interests: Interests::default(),
            disks: Disks::default(),
            with_producers: Mutex::default(),
            unsaved_bytes: AtomicU64::new(0),
            save_now: Notify::new(),
            mending: tokio::sync::Mutex::default(),
            storage_id: restored.storage_id,
            started,
            leaves: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            saved_all: AtomicBool::new(false),
        }
    }

    pub(crate) fn counts(&self) -> &Counts {
        &self.makers.counts
    }

    /// Whether the broker was closed: nobody waits any more.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }

    /// Whether this node is about to stop.
    pub(crate) fn is_leaving(&self) -> bool {
        self.leaves.load(Ordering::SeqCst)
    }

    /// From now on this node copies nothing more.
    pub(crate) fn begin_leave(&self) {
        self.leaves.store(true, Ordering::SeqCst);
    }

    /// Sends home who waits: readers, and those who asked the coordinator of groups.
    pub(crate) fn begin_close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.reconciler.stop();
        self.coordinators.stop();
        let topics = self.topics.with_internal();
        topics.iter().for_each(|topic| topic.waiters.notify_all());
        self.topics.expected.notify_all();
    }

    /// Waits a moment until the followers have what this node has taken as a leader: other nodes wait for
    /// its answers, and would do so until the connection is cut.
    pub(crate) async fn until_copied(&self) {
        let topics = self.topics.all();
        let is_copied = || {
            topics
                .iter()
                .flat_map(|it| it.here())
                .all(|it| it.is_written() && !it.has_waiting())
        };
        let copied = async {
            while !is_copied() {
                sleep(COPIED_INTERVAL).await;
            }
        };
        // What is left then has an unknown outcome.
        drop(timeout(COPIED_WITHIN + self.farthest() * 2, copied).await);
    }

    /// Closes the store, which finishes what was accepted, and writes what a quick start needs.
    /// Nothing uses the store any more when this returns.
    pub(crate) async fn close(&self) {
        let _no_change = self.reconciler.made.lock().await;
        let all = u32::try_from(self.options.memory.disk_reads).unwrap_or(u32::MAX);
        let _no_read = self.disk_reads.acquire_many(all).await;
        // Those who stand in line behind this are sent home.
        self.disk_reads.close();
        if self.saved_all.swap(true, Ordering::SeqCst) {
            return;
        }
        let store = Arc::clone(&self.store);
        if unblock(move || store.close()).await.is_err() {
            tracing::error!("the store did not close cleanly");
        }
        for topic in self.topics.all() {
            topic.here().for_each(|partition| partition.abandon());
        }
        self.save_producers().await;
        self.save_all_ages().await;
        if let Err(error) = self.metadata.run(Metadata::close).await {
            tracing::warn!(?error, "hark.db was not merged at the end");
        }
    }

    /// Runs a read that may wait for the disk, off the async workers and not too many at once.
    pub(crate) async fn on_disk<T: Send + 'static>(
        &self,
        read: impl FnOnce(&dyn Store) -> T + Send + 'static,
    ) -> Result<T, FetchError> {
        let stopping = || FetchError::Io("the node is stopping".to_owned());
        let turn = Arc::clone(&self.disk_reads).acquire_owned().await;
        let turn = turn.map_err(|_| stopping())?;
        let store = Arc::clone(&self.store);
        let done = unblock(move || {
            let answer = read(&*store);
            drop(store);
            // Last, for a close takes all turns to be sure that nobody reads.
            drop(turn);
            answer
        });
        done.await.map_err(|_| stopping())
    }

    /// A new identity.
    pub(crate) fn new_topic_id(&self) -> TopicId {
        let mut bytes = [0; 16];
        self.entropy.fill(&mut bytes);
        TopicId::from_bytes(bytes)
    }

    pub(crate) fn status(&self) -> NodeStatus {
        let topics = self.topics.all();
        let seats = || topics.iter().flat_map(|topic| topic.known_seats());
        let catalog = self.cluster.catalog();
        let me = self.cluster.me();
        let storage_id = catalog.node(me).map(|node| node.storage);
        let (started, since) = self.started;
        NodeStatus {
            node: me,
            cluster: catalog.cluster(),
            storage_id: storage_id.unwrap_or(self.storage_id).to_string(),
            store: self.store.name(),
            health: self.health(),
            started,
            uptime: self.clock.now().since(since),
            topics: topics.len(),
            partitions: seats().count(),
            partitions_led: topics.iter().map(|topic| topic.led_count()).sum(),
            partitions_lacking: self.partitions_lacking(),
            partitions_away: self.partitions_away(),
            groups: self.coordinators.groups(),
            waits_for: self.standing.waits_for(),
            subscriptions: self.subscribed_topics(),
            clocks_off: self.clocks.off(me).into_iter().collect(),
        }
    }

    pub(crate) fn counters(&self) -> Counters {
        self.counts().snapshot(self.budget.in_flight() as u64)
    }

    pub(crate) fn health(&self) -> Health {
        if self.is_closed() {
            Health::Failed("the node was stopped".to_owned())
        } else {
            self.store.health()
        }
    }
}
