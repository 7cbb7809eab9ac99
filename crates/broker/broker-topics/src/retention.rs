//! Enforces retention by age and size, and compacts topics.
//!
//! The age of records comes from *age marks*. Each pass samples a log's end offset together with the node's running
//! time, so a mark says that all records before an offset were stored by that time.

pub(crate) mod compaction;
pub mod rpc;

use std::sync::Arc;
use std::time::Duration;

use broker_api::environment::Uptime;
use broker_api::{COMPACTION_DEADLINE, SEGMENT_AGE, duration_property};
use broker_nodes::watchdog::Watchdog;
use broker_partitions::ages::RunTimePoint;
use broker_partitions::ages::lifetime::ClockReading;
use broker_partitions::ages::marks::{AgeMark, MarkSpacing, millis_of};
use broker_partitions::blocking::unblock;
use broker_partitions::node::Node;
use broker_partitions::replica::Replica;
use broker_partitions::topic::Topic;
use broker_remote::RpcClient;
use catalog::Catalog;
use model::{Instant, NodeId, Offset, PartitionId, TopicId};
use seglog::RetentionCutoff;
use sorted::SortedMap;
use tokio::time::sleep_until;

use crate::Topics;

/// A segment is rolled once its age reaches the retention time divided by this number.
const SEGMENT_AGE_DIVISOR: u32 = 4;
/// The age at which a compacted topic's segment is rolled by default, so that a quiet topic is compacted too.
pub const COMPACTED_SEGMENT_AGE: Duration = Duration::from_secs(7 * 24 * 3600);
/// The shortest interval between retention passes that a topic's compaction deadline or segment age can cause.
const DEADLINE_INTERVAL_MIN: Duration = Duration::from_secs(5);
const LOGS_PER_REQUEST_MAX: usize = 1_000;
/// The interval between saves of the node's accumulated running time while no age marks change.
const SAVE_INTERVAL_MS: i64 = 3_600_000;

pub use compaction::SuccessorKeys;

#[derive(Debug)]
pub struct Retention {
    pub node: Arc<Node>,
    pub remote: RpcClient,
    pub topics: Arc<Topics>,
    pub watchdog: Arc<Watchdog>,
    /// Held while a log is rewritten.
    pub compacting: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct AgeScan {
    ages: SortedMap<PartitionId, RetentionCutoff>,
    unsaved: Vec<(PartitionId, Vec<u8>)>,
    /// The logs whose age marks must be fetched from another node, grouped by the node that they were replicated from.
    sources: SortedMap<NodeId, Vec<Arc<Replica>>>,
    /// Logs that have had message ids, each with the offset before which the pass may delete.
    with_ids: Vec<(Arc<Replica>, Offset)>,
}

struct AgeLimits {
    spacing: MarkSpacing,
    /// Records stored before this moment have expired.
    expiry: Option<RunTimePoint>,
    /// A segment is rolled if it holds a record that was stored before this time.
    roll: Option<RunTimePoint>,
}

impl Retention {
    /// Runs one retention pass, and updates the replicas' start offsets. Also clears the tail caches of topics without
    /// waiting readers.
    pub async fn retain(self: &Arc<Self>) {
        self.retain_and_roll(None).await;
    }

    /// Runs one retention pass. `rolled` is a log and an offset: that log's segment is also rolled if it has records
    /// before the offset.
    async fn retain_and_roll(self: &Arc<Self>, rolled: Option<(PartitionId, Offset)>) {
        self.watchdog.sample_clock();
        let this = Arc::clone(self);
        let Ok(mut scan) = unblock(move || this.scan_ages()).await else {
            return tracing::error!("retention did not finish");
        };
        if let Some((log, end)) = rolled
            && let Some(cutoff) = scan.ages.get_mut(&log)
        {
            cutoff.ending = cutoff.ending.max(end);
        }
        for (log, end) in std::mem::take(&mut scan.with_ids) {
            self.topics.save_ids_before(&log, end).await;
        }

        let this = Arc::clone(self);
        let retained = unblock(move || {
            if let Err(error) = this.node.store.retain(&scan.ages) {
                tracing::warn!(%error, "retention failed; retrying at the next interval");
            }
            for topic in this.topics.with_internal() {
                let is_read = !topic.waiters.is_empty();
                for replica in topic.replicas() {
                    if let Ok(bounds) = this.node.store.bounds(replica.id) {
                        replica.shrunk(&*this.node.store, bounds.start);
                    }
                    if !is_read {
                        replica.cache.tail.clear();
                    }
                }
            }
            (scan.unsaved, scan.sources)
        });
        match retained.await {
            Ok((unsaved, sources)) => {
                self.save_ages(unsaved).await;
                for (node, logs) in sources {
                    self.fetch_ages(node, &logs).await;
                }
            }
            Err(_) => tracing::error!("retention did not finish"),
        }
    }

    /// Adds an age mark to every log, and finds its expired offsets. May block on the disk.
    fn scan_ages(&self) -> AgeScan {
        let now = || self.topics.ages.lifetime.lock().at(self.node.now());
        let run = self.node.now().since(Instant::ZERO);
        let uptime = self.node.clock.uptime().and_then(|uptime| {
            let since = uptime.since.checked_sub(run)?;
            Some(Uptime { since, ..uptime })
        });
        let began = ClockReading {
            time: self.watchdog.clocks.began().earliest,
            uptime,
        };
        self.topics.ages.lifetime.lock().began_at(&began);
        self.import_write_times(now());
        let mut scan = AgeScan::default();
        let me = self.node.id();
        let topics = self.topics.with_internal();
        // Internal topics have no time-based retention.
        for topic in topics.iter().filter(|topic| !topic.name.is_internal()) {
            let limits = self.limits_of(topic, now());
            let deletes_consumed = self.node.catalog().deletes_consumed(topic.id);
            let bytes_max = topic
                .effective()
                .retention_bytes
                .filter(|_| !deletes_consumed);
            for partition in topic.partitions.iter() {
                let Some(log) = partition.replica() else {
                    continue;
                };
                // Only a leader expires records by age. A log that the catalog does not assign to this node has no
                // leader to follow, so this node acts as its leader. That applies to the origin logs of a gossip topic,
                // and to local copies of its predecessors.
                let is_leader = partition.with_agreed(|it| it.is_led_by(me) || !it.is_held_by(me));
                let start = log.start();
                let end = log.synced_end();
                // Read the clock after the end offset, so that no record is dated earlier than it arrived.
                let now = now();
                let mut marks = log.marks.lock();
                marks.sample(start, end, now, limits.spacing);
                if let Some(source_node) = marks.source_node.take() {
                    let logs = scan.sources.entry(source_node).or_default();
                    logs.push(Arc::clone(&log));
                }
                let unsaved = marks.unsaved(now, limits.spacing);
                scan.unsaved.extend(unsaved.map(|it| (log.id, it)));
                let too_old = match limits.expiry.filter(|_| is_leader && !deletes_consumed) {
                    Some(expiry) => marks.before(expiry).min(log.stable_end()),
                    // A follower does not expire by age; it only frees the records that its leader has deleted.
                    None => Offset::ZERO,
                };
                if log.has_had_ids() {
                    // If a log exceeds its size limit, only the store knows how much of it will be deleted, so assume
                    // that all of it may be.
                    let is_too_large = bytes_max.is_some_and(|max| log.bytes() > max);
                    let end = if is_too_large { log.end() } else { too_old };
                    scan.with_ids.push((Arc::clone(&log), end));
                }

                let cutoff = RetentionCutoff {
                    too_old: too_old.max(log.start()),
                    // Roll a segment that is partly deleted, so that it receives no more records and can be removed
                    // soon.
                    ending: limits
                        .roll
                        .map_or(Offset::ZERO, |it| marks.before(it))
                        .max(log.start()),
                    ignores_size: deletes_consumed,
                    kept_from: log.has_transactions().then(|| log.stable_end()),
                };
                if cutoff != RetentionCutoff::default() {
                    scan.ages.insert(log.id, cutoff);
                }
            }
        }
        scan
    }

    /// Fetches the age marks of logs replicated from `node`. Until that succeeds, a record's age counts from its
    /// arrival on this node.
    async fn fetch_ages(&self, node: NodeId, logs: &[Arc<Replica>]) {
        for logs in logs.chunks(LOGS_PER_REQUEST_MAX) {
            let ids = logs.iter().map(|log| log.id).collect();
            let ages = match rpc::ages(&self.remote, node, ids).await {
                Ok(ages) => ages,
                Err(why) => {
                    tracing::debug!(%node, %why, "could not fetch the ages of replicated records");
                    if self.node.catalog().node(node).is_some() {
                        for log in logs {
                            log.marks.lock().source_node.get_or_insert(node);
                        }
                    }
                    continue;
                }
            };
            let lifetime = self.topics.ages.lifetime.lock();
            let now = lifetime.at(self.node.now());
            for (log, ages) in logs.iter().zip(ages) {
                let marks = ages.into_iter().map(|(end, age)| AgeMark {
                    end,
                    at: lifetime.since(millis_of(age), now),
                });
                log.marks.lock().merge(marks);
            }
        }
    }

    /// Returns the end offset and age of each mark in these logs, for a node that replicates them.
    pub(crate) fn ages_for_peer(&self, logs: &[PartitionId]) -> Vec<Vec<(Offset, Duration)>> {
        let lifetime = self.topics.ages.lifetime.lock();
        let now = lifetime.at(self.node.now());
        let ages = logs.iter().map(|&id| {
            let log = self.topics.replica(id);
            let Some(log) = log else { return Vec::new() };
            let marks = log.marks.lock();
            let ages = marks.all().iter().map(|mark| {
                let age = lifetime.age(mark.at, now).max(0);
                (mark.end, Duration::from_millis(age.unsigned_abs()))
            });
            ages.collect()
        });
        ages.collect()
    }

    fn limits_of(&self, topic: &Topic, now: RunTimePoint) -> AgeLimits {
        let retention = topic.effective().retention;
        let segment_age = segment_age(&self.node.catalog(), topic.id);
        let shortest = |time: Option<Duration>| time.into_iter().chain(segment_age).min();
        let lifetime = self.topics.ages.lifetime.lock();
        let before = |time| lifetime.before(millis_of(time), now);
        AgeLimits {
            spacing: MarkSpacing::of(retention).resolving(segment_age),
            expiry: retention.map(before),
            roll: shortest(retention.map(|time| time / SEGMENT_AGE_DIVISOR)).map(before),
        }
    }

    /// Waits until the next retention pass is due, given the time at which the last one `began`. The interval is
    /// shortened to the smallest [`segment_age`] of any compacted topic.
    pub async fn until_next_pass(&self, began: tokio::time::Instant) {
        let interval = self.node.options.retention_interval;
        let mut next = began;
        loop {
            next = (next + DEADLINE_INTERVAL_MIN).min(began + interval);
            sleep_until(next).await;
            let catalog = self.node.catalog();
            let deadlines = catalog
                .compacted_topics()
                .filter_map(|id| segment_age(&catalog, id));
            if deadlines.fold(interval, Ord::min) <= next - began {
                return;
            }
        }
    }

    async fn save_ages(&self, unsaved: Vec<(PartitionId, Vec<u8>)>) {
        let now = self.topics.ages.lifetime.lock().at(self.node.now());
        let last = *self.topics.ages.last_saved.lock();
        let is_due = |last: RunTimePoint| now.0.saturating_sub(last.0) >= SAVE_INTERVAL_MS;
        if unsaved.is_empty() && !last.is_none_or(is_due) {
            return;
        }

        let seen = ClockReading {
            time: self.watchdog.clocks.latest(self.node.now()),
            uptime: self.node.clock.uptime(),
        };
        let lifetime = self.topics.ages.lifetime.lock().encode(now, &seen);
        let logs: Vec<PartitionId> = unsaved.iter().map(|(id, _)| *id).collect();

        let written = self
            .node
            .metadata
            .run(move |db| db.save_ages(&lifetime, &unsaved));
        match written.await {
            Ok(()) => *self.topics.ages.last_saved.lock() = Some(now),
            Err(error) => {
                tracing::warn!(
                    %error,
                    "ages of messages were not saved; a restart now keeps them for longer"
                );
                for id in logs {
                    let log = self.topics.replica(id);
                    log.inspect(|log| log.marks.lock().mark_unsaved());
                }
            }
        }
    }

    pub async fn save_all_ages(&self) {
        let now = self.topics.ages.lifetime.lock().at(self.node.now());
        let mut unsaved = Vec::new();
        for topic in self.topics.with_internal() {
            for log in topic.replicas().filter(|_| !topic.name.is_internal()) {
                let mut marks = log.marks.lock();
                marks.extend_to(log.synced_end(), now);
                unsaved.extend(marks.take_unsaved().map(|it| (log.id, it)));
            }
        }
        *self.topics.ages.last_saved.lock() = None;
        self.save_ages(unsaved).await;
    }

    /// Derives age marks from the store's write times, for logs inherited from a release without marks.
    fn import_write_times(&self, now: RunTimePoint) {
        let unknown = std::mem::take(&mut *self.topics.ages.unknown.lock());
        let wall = self.node.clock.wall();
        for (id, end) in unknown {
            let Some(log) = self.topics.replica(id) else {
                continue;
            };
            let lifetime = self.topics.ages.lifetime.lock().clone();
            let written = self.node.store.written(id).into_iter();
            let written = written.filter(|(written, _)| *written <= end);
            let marks = written.map(|(end, at)| {
                let age = wall.as_millis().saturating_sub(at.as_millis()).max(0);
                let at = lifetime.since(age, now);
                AgeMark { end, at }
            });
            log.marks.lock().merge(marks);
        }
    }
}

impl Topics {
    /// Returns the offset before which all records of a log are older than `age`.
    pub fn older_than(&self, log: &Replica, age: Duration) -> Offset {
        let lifetime = self.ages.lifetime.lock();
        let oldest = lifetime.before(millis_of(age), lifetime.at(self.node.now()));
        log.marks.lock().before(oldest)
    }
}

/// Returns the age at which a topic's settings roll a segment, not counting the limit that its retention time implies.
pub fn segment_age(catalog: &Catalog, topic: TopicId) -> Option<Duration> {
    let property = |name| duration_property(catalog.properties_of(topic), name);
    if !catalog.is_compacted(topic) {
        return property(SEGMENT_AGE);
    }
    let age = property(SEGMENT_AGE).unwrap_or(COMPACTED_SEGMENT_AGE);
    Some(property(COMPACTION_DEADLINE).map_or(age, |deadline| deadline.min(age)))
}
