//! Scheduled messages: stores them until they are due, and then publishes each once.
//!
//! ```text
//! schedule ─► accept ─► route ─► shard: log on disk, index in memory ─► release ─► publish
//! ```
//!
//! A topic's messages wait in one partition of the internal topic `__scheduled`, whose leader delivers them. Those of a
//! gossip topic wait in the local log of the node that accepted them, which needs no other node. Both kinds of log are
//! created on first use.

mod accept;
mod compact;
pub mod entry;
mod index;
mod log;
mod placement;
mod query;
mod release;
mod route;
mod search;
mod shard;
mod time;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_api::ScheduleStats;
use broker_api::error::{Outage, PublishError};
use broker_gossip::Gossip;
use broker_nodes::watchdog::Watchdog;
use broker_partitions::node::Node;
use broker_partitions::replica::deposed;
use broker_partitions::revision::{Revision, RevisionWatcher};
use broker_publish::PublishService;
use broker_read::ReadService;
use broker_remote::Remote;
use broker_remote::message::scheduled::ScheduleLog;
use broker_replication::Replication;
use broker_topics::Topics;
use broker_topics::internal::SCHEDULED_ID;
use model::PartitionIndex;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

pub use self::log::LOCAL_LOG;
use self::log::Log;
use self::release::RoundMemory;
use self::shard::Shard;
use self::time::ScheduleClock;

/// The polling interval while a new leader commits the log that it inherited.
const READY_INTERVAL: Duration = Duration::from_millis(20);
/// The pause before a log is loaded again after a failure.
const RELOAD_INTERVAL: Duration = Duration::from_millis(500);
/// The time that a request waits for its log to be loaded.
const LOAD_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub struct Scheduler {
    node: Arc<Node>,
    remote: Remote,
    topics: Arc<Topics>,
    replication: Arc<Replication>,
    gossip: Arc<Gossip>,
    publish: Arc<PublishService>,
    read: Arc<ReadService>,
    clock: ScheduleClock,
    memory: RoundMemory,
    shards: Mutex<BTreeMap<ScheduleLog, Arc<Shard>>>,
    /// Advances whenever a shard is loaded.
    loaded: Revision,
    log_wanted: Notify,
}

impl Scheduler {
    pub fn new(
        watchdog: Arc<Watchdog>,
        publish: Arc<PublishService>,
        read: Arc<ReadService>,
    ) -> Arc<Self> {
        let scheduler = Self {
            node: read.node.clone(),
            remote: read.remote.clone(),
            topics: read.topics.clone(),
            replication: read.replication.clone(),
            gossip: read.gossip.clone(),
            clock: ScheduleClock::new(read.node.clone(), watchdog),
            memory: RoundMemory::default(),
            shards: Mutex::default(),
            loaded: Revision::default(),
            log_wanted: Notify::new(),
            publish,
            read,
        };
        // Until the local log is loaded, a drain must assume that it has messages.
        scheduler.set_holds_messages(scheduler.is_mine(ScheduleLog::Local));
        Arc::new(scheduler)
    }

    /// Runs one task for each log that this node is responsible for, until shutdown.
    pub async fn run_logs(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut applied = self.topics.applied.watcher();
        let (mut running, mut tasks) = (BTreeSet::new(), JoinSet::new());
        loop {
            applied.mark_seen();
            let topic = self.topics.any_by_id(SCHEDULED_ID);
            let partitions = topic.map_or(0, |topic| topic.partition_count());
            let replicated = (0..partitions).map(|it| ScheduleLog::Replicated(PartitionIndex(it)));
            for id in replicated.chain([ScheduleLog::Local]) {
                if self.is_mine(id) && running.insert(id) {
                    tasks.spawn(Arc::clone(&self).run_log(id));
                }
            }
            tokio::select! {
                biased;
                () = stopped.changed() => break,
                Some(Ok(id)) = tasks.join_next() => drop(running.take(&id)),
                () = applied.changed() => {}
                () = self.log_wanted.notified() => {}
            }
        }
        tasks.shutdown().await;
        let shards = std::mem::take(&mut *self.shards.lock());
        shards.values().for_each(|shard| shard.abandon());
    }

    pub fn stats(&self) -> ScheduleStats {
        let now = self.clock.earliest().unwrap_or_else(|| self.node.time());
        let mut stats = ScheduleStats::default();
        for shard in self.loaded_shards() {
            let (messages, first) = shard.with_index(|it| (it.messages(), it.first_due()));
            let late = first.map_or(0, |first| now.as_millis() - first.as_millis());
            let late = Duration::from_millis(late.max(0).unsigned_abs());
            stats.messages += messages;
            stats.overdue = stats.overdue.max(late);
        }
        stats
    }

    /// Serves a log while it is this node's. A failed write leaves the index ahead of the log, so it is loaded again.
    async fn run_log(self: Arc<Self>, id: ScheduleLog) -> ScheduleLog {
        while self.is_mine(id) {
            let Some(log) = self.open_log(id) else {
                sleep(READY_INTERVAL).await;
                continue;
            };
            match Shard::load(log).await {
                Ok((shard, writes)) => {
                    self.shards.lock().insert(id, Arc::clone(&shard));
                    self.loaded.advance();
                    let committed = tokio::select! {
                        biased;
                        committed = shard.commit(writes) => committed,
                        never = self.close_when_deposed(&shard) => match never {},
                        never = self.release_due(&shard) => match never {},
                        never = shard.compact() => match never {},
                    };
                    self.shards.lock().remove(&id);
                    shard.abandon();
                    let Err(error) = committed else { continue };
                    tracing::debug!(%error, "a write to a log of scheduled messages failed");
                }
                Err(error) => {
                    tracing::error!(%error, "could not load scheduled messages; retrying");
                }
            }
            sleep(RELOAD_INTERVAL).await;
        }
        id
    }

    async fn close_when_deposed(&self, shard: &Shard) -> std::convert::Infallible {
        let mut applied = self.topics.applied.watcher();
        while shard.log.is_current() {
            applied.changed().await;
        }
        shard.close();
        std::future::pending().await
    }

    fn is_mine(&self, id: ScheduleLog) -> bool {
        match id {
            _ if self.node.is_closed() => false,
            ScheduleLog::Local => self.node.store.bounds(LOCAL_LOG).is_ok(),
            ScheduleLog::Replicated(index) => {
                let topic = self.topics.any_by_id(SCHEDULED_ID);
                let partition = topic.as_ref().and_then(|topic| topic.partition(index));
                partition.is_some_and(|it| it.agreed().is_led_by(self.node.id()))
            }
        }
    }

    /// Returns a log, unless it still has uncommitted records.
    fn open_log(&self, id: ScheduleLog) -> Option<Log> {
        let replica = match id {
            ScheduleLog::Local => None,
            ScheduleLog::Replicated(index) => {
                let replica = self.topics.any_by_id(SCHEDULED_ID)?.led(index);
                Some(replica.filter(|it| it.is_written() && it.is_drained())?)
            }
        };
        Some(Log::new(self, replica))
    }

    /// Returns the shard of a log that is this node's, and waits for it if it is being loaded.
    async fn shard(&self, id: ScheduleLog) -> Result<Arc<Shard>, PublishError> {
        let until = Instant::now() + LOAD_TIMEOUT;
        let mut loaded = self.loaded.watcher();
        loop {
            let shard = self.shards.lock().get(&id).cloned();
            if let Some(shard) = shard.filter(|it| it.log.is_current()) {
                return Ok(shard);
            }
            if self.node.is_closed() {
                return Err(PublishError::LeaderUnavailable(Outage::Stopping));
            }
            if !self.is_mine(id) {
                return Err(deposed());
            }
            // No catalog change announces a new local log.
            self.log_wanted.notify_one();
            if timeout_at(until, loaded.changed()).await.is_err() {
                return Err(PublishError::LeaderUnavailable(Outage::ScheduleLoading));
            }
        }
    }

    fn loaded_shards(&self) -> Vec<Arc<Shard>> {
        self.shards.lock().values().cloned().collect()
    }

    /// Records for a drain whether the local log may have messages. Returns the previous value.
    fn set_holds_messages(&self, holds: bool) -> bool {
        self.gossip.holds_scheduled.swap(holds, Ordering::SeqCst)
    }
}
