//! Scheduled messages: stores them until they are due, and then publishes each once.
//!
//! ```text
//! schedule ─► accept ─► route ─► shard: log on disk, index in memory ─► release ─► publish
//! ```
//!
//! A topic's messages wait in one partition of the internal topic `__scheduled`, whose leader delivers them. The
//! messages of a gossip topic normally wait in the *local log*, an unreplicated log on the node that accepted them, so
//! that they depend on no other node. Both kinds of log are created on first use. A *shard* is one such log, loaded
//! with its index.
//!
//! `time.rs` decides when a message is due. `release.rs` then records the topic's end offsets, publishes the message
//! with its id, and removes it. After a crash, `search.rs` reads the topic from those offsets to find out what was
//! published.

mod accept;
mod compact;
pub mod entry;
mod former;
mod index;
mod log;
mod placement;
mod query;
mod release;
mod repeats;
mod room;
mod route;
pub mod rpc;
mod search;
mod shard;
mod time;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_api::ScheduleStats;
use broker_api::error::{Outage, PublishError};
use broker_coordinator::{
    CoordinatedService, CoordinatorHost, CoordinatorTask, LOCAL_PARTITION, LoadFuture,
    NoCoordinatorReason, StateLog, StateTopic,
};
use broker_gossip::Gossip;
use broker_nodes::watchdog::Watchdog;
use broker_partitions::node::Node;
use broker_partitions::revision::RevisionWatcher;
use broker_publish::PublishService;
use broker_read::ReadService;
use broker_remote::RpcClient;
use broker_topics::Topics;
use broker_topics::internal::SCHEDULED_ID;

pub use self::log::LOCAL_LOG;
use self::log::Log;
use self::release::DeliveryMemoryPools;
use self::rpc::ScheduleLog;
use self::shard::Shard;
use self::time::ScheduleClock;

static SCHEDULED: StateTopic = StateTopic {
    id: SCHEDULED_ID,
    name: "__scheduled",
    partitions: 8,
    local_log: Some(LOCAL_LOG),
};

/// The time that a request waits for its log to be loaded.
const LOAD_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub struct Scheduler {
    node: Arc<Node>,
    remote: RpcClient,
    topics: Arc<Topics>,
    gossip: Arc<Gossip>,
    publish: Arc<PublishService>,
    read: Arc<ReadService>,
    clock: ScheduleClock,
    memory: DeliveryMemoryPools,
    shards: Arc<CoordinatorHost<Shard>>,
}

impl Scheduler {
    pub fn new(
        watchdog: Arc<Watchdog>,
        publish: Arc<PublishService>,
        read: Arc<ReadService>,
    ) -> Arc<Self> {
        let node = read.node.clone();
        let topics = read.topics.clone();
        let shards = CoordinatorHost::new(&SCHEDULED, node, topics, read.replication.clone());
        let scheduler = Arc::new(Self {
            node: read.node.clone(),
            remote: read.remote.clone(),
            topics: read.topics.clone(),
            gossip: read.gossip.clone(),
            clock: ScheduleClock::new(read.node.clone(), watchdog),
            memory: DeliveryMemoryPools::default(),
            shards,
            publish,
            read,
        });
        // A drain of this node waits until the local log is empty. Until that log is loaded, assume that it has
        // messages.
        scheduler.set_holds_messages(scheduler.shards.has_local_log());
        scheduler
    }

    pub async fn run_shards(self: Arc<Self>, stopped: RevisionWatcher) {
        self.shards.run(self.clone(), stopped).await;
    }

    pub fn stats(&self) -> ScheduleStats {
        let now = self.clock.earliest().unwrap_or_else(|| self.node.time());
        let mut stats = ScheduleStats::default();
        for shard in self.shards.all() {
            let (messages, first) = shard.with_index(|it| (it.messages(), it.first_due()));
            let late = first.map_or(0, |first| now.as_millis() - first.as_millis());
            let late = Duration::from_millis(late.max(0).unsigned_abs());
            stats.messages += messages;
            stats.overdue = stats.overdue.max(late);
        }
        stats
    }

    /// Returns the shard of a log that this node holds. Waits if the shard is still being loaded.
    async fn shard(&self, log: ScheduleLog) -> Result<Arc<Shard>, PublishError> {
        let index = match log {
            ScheduleLog::Local => LOCAL_PARTITION,
            ScheduleLog::Replicated(index) => index,
        };
        let shard = self.shards.wait_for(index, LOAD_TIMEOUT, &|| None).await;
        shard.map_err(|absence| {
            PublishError::LeaderUnavailable(match absence {
                NoCoordinatorReason::Stopping => Outage::Stopping,
                NoCoordinatorReason::NotLeader => Outage::Deposed,
                NoCoordinatorReason::StillLoading => Outage::ScheduleLoading,
                NoCoordinatorReason::Blocked(why) => why,
            })
        })
    }

    /// Records whether the local log may have messages. A drain of this node checks this flag. Returns the previous
    /// value.
    fn set_holds_messages(&self, holds: bool) -> bool {
        self.gossip.holds_scheduled.swap(holds, Ordering::SeqCst)
    }
}

impl CoordinatedService<Shard> for Scheduler {
    fn load(self: Arc<Self>, log: StateLog) -> LoadFuture<Shard> {
        Box::pin(async move {
            let index = log.index();
            let (shard, writes) = Shard::load(Log::new(&self, log)).await?;
            self.shards.insert(index, &shard);
            let coordinator = Arc::clone(&shard);
            let driver: CoordinatorTask = Box::pin(async move {
                tokio::select! {
                    biased;
                    () = shard.until_stopped() => Ok(()),
                    committed = shard.commit(writes) => committed.map_err(|it| it.to_string()),
                    never = self.release_due(&shard) => match never {},
                    never = shard.compact() => match never {},
                }
            });
            Ok((coordinator, driver))
        })
    }
}
