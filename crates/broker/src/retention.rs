//! Deletes records that are too old or too many, and compacts topics.

pub(crate) mod compaction;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::{Instant, NodeId, Offset, PartitionId};
use seglog::Aged;

use crate::ages::Moment;
use crate::ages::lifetime::Seen;
use crate::ages::marks::{Mark, Spacing, millis_of};
use crate::blocking::unblock;
use crate::environment::Uptime;
use crate::node::Node;
use crate::remote::Remote;
use crate::replica::Replica;
use crate::topic::Topic;
use crate::topics::Topics;
use crate::watchdog::Watchdog;

/// A segment is written to for at most this share of the retention time.
const SEGMENT_SHARE: u32 = 4;
/// The most logs in one question.
const LOGS_ASKED_MAX: usize = 1_000;
/// How often it is noted that the node lives, if nothing else is.
const SAVE_INTERVAL_MS: i64 = 3_600_000;

/// Applies the retention and compaction settings to the replicas of this node.
#[derive(Debug)]
pub(crate) struct Retention {
    pub(crate) node: Arc<Node>,
    pub(crate) remote: Remote,
    pub(crate) topics: Arc<Topics>,
    pub(crate) watchdog: Arc<Watchdog>,
}

/// What came of a look at the ages of all logs.
#[derive(Debug, Default)]
struct Looked {
    ages: BTreeMap<PartitionId, Aged>,
    unsaved: Vec<(PartitionId, Vec<u8>)>,
    /// Logs of which other nodes know more.
    elders: BTreeMap<NodeId, Vec<Arc<Replica>>>,
}

/// From when on records are young enough, for one topic.
struct Limits {
    spacing: Spacing,
    /// The last moment of which records are too old, and the last one of which they end their segment.
    oldest: Option<(Moment, Moment)>,
}

impl Retention {
    /// Lets the store drop what is too old or too much, and takes note of where partitions begin
    /// now. What was kept for readers that have gone is dropped too.
    pub(crate) async fn retain(self: &Arc<Self>) {
        self.watchdog.look_at_clock();
        let this = Arc::clone(self);
        let retained = unblock(move || {
            let Looked {
                ages,
                unsaved,
                elders,
            } = this.look_at_ages();
            if let Err(error) = this.node.store.retain(&ages) {
                tracing::warn!(%error, "retention failed; it is tried again later");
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
            (unsaved, elders)
        });
        match retained.await {
            Ok((unsaved, elders)) => {
                self.save_ages(unsaved).await;
                for (node, logs) in elders {
                    self.ask_for_ages(node, &logs).await;
                }
            }
            Err(_) => tracing::error!("retention did not finish"),
        }
    }

    /// Notes how far all logs reach now, and finds what of them is too old. May wait for the disk.
    fn look_at_ages(&self) -> Looked {
        let now = || self.topics.ages.lifetime.lock().at(self.node.now());
        let run = self.node.now().since(Instant::ZERO);
        let uptime = self.node.clock.uptime().and_then(|uptime| {
            let since = uptime.since.checked_sub(run)?;
            Some(Uptime { since, ..uptime })
        });
        let began = Seen {
            time: self.watchdog.clocks.began().earliest,
            uptime,
        };
        self.topics.ages.lifetime.lock().began_at(&began);
        self.look_back(now());
        let (mut looked, me) = (Looked::default(), self.node.id());
        let topics = self.topics.with_internal();
        // Internal ones keep what they need.
        for topic in topics.iter().filter(|topic| !topic.name.is_internal()) {
            let limits = self.limits_of(topic, now());
            for partition in topic.partitions.iter() {
                let Some(log) = partition.replica() else {
                    continue;
                };
                // Each node leads its replicas of a gossiped topic.
                let decides = partition.agreed().is_led_by(me);
                let bounds = (log.start(), log.synced_end());
                // Behind the look at the end: what has come since is not older than that.
                let now = now();
                let mut marks = log.marks.lock();
                marks.note(bounds, now, limits.spacing);
                if let Some(elder) = marks.elder.take() {
                    let logs = looked.elders.entry(elder).or_default();
                    logs.push(Arc::clone(&log));
                }
                let unsaved = marks.unsaved(now, limits.spacing);
                looked.unsaved.extend(unsaved.map(|it| (log.id, it)));
                if let Some((oldest, ending)) = limits.oldest {
                    let too_old = match decides {
                        true => marks.before(oldest).min(log.end()),
                        // The leader says when. What it has deleted may still be in a segment here.
                        false => log.start(),
                    };
                    let ending = marks.before(ending);
                    looked.ages.insert(log.id, Aged { too_old, ending });
                }
            }
        }
        looked
    }

    /// Learns how old records are that were copied from another node. Until it answers, they count from when they came.
    async fn ask_for_ages(&self, node: NodeId, logs: &[Arc<Replica>]) {
        for logs in logs.chunks(LOGS_ASKED_MAX) {
            let ids = logs.iter().map(|log| log.id).collect();
            let told = match self.remote.ages(node, ids).await {
                Ok(told) => told,
                Err(why) => {
                    tracing::debug!(%node, why, "the ages of copied messages are not known");
                    if self.node.catalog().node(node).is_some() {
                        for log in logs {
                            log.marks.lock().elder.get_or_insert(node);
                        }
                    }
                    continue;
                }
            };
            let lifetime = self.topics.ages.lifetime.lock();
            let now = lifetime.at(self.node.now());
            for (log, told) in logs.iter().zip(told) {
                let marks = told.into_iter().map(|(end, age)| Mark {
                    end,
                    at: lifetime.since(millis_of(age), now),
                });
                log.marks.lock().learn(marks);
            }
        }
    }

    /// How old the records of these logs are, for a node that has copied them.
    pub(crate) fn told_ages(&self, logs: &[PartitionId]) -> Vec<Vec<(Offset, Duration)>> {
        let lifetime = self.topics.ages.lifetime.lock();
        let now = lifetime.at(self.node.now());
        let told = logs.iter().map(|&id| {
            let log = self.topics.replica(id);
            let Some(log) = log else { return Vec::new() };
            let marks = log.marks.lock();
            let told = marks.all().iter().map(|mark| {
                let age = lifetime.age(mark.at, now).max(0);
                (mark.end, Duration::from_millis(age.unsigned_abs()))
            });
            told.collect()
        });
        told.collect()
    }

    fn limits_of(&self, topic: &Topic, now: Moment) -> Limits {
        let retention = topic.effective().retention;
        let lifetime = self.topics.ages.lifetime.lock();
        let before = |time| lifetime.before(millis_of(time), now);
        Limits {
            spacing: Spacing::of(retention),
            oldest: retention.map(|time| (before(time), before(time / SEGMENT_SHARE))),
        }
    }

    /// The offset before which all records of a log are older than this.
    pub(crate) fn older_than(&self, log: &Replica, age: Duration) -> Offset {
        let lifetime = self.topics.ages.lifetime.lock();
        let oldest = lifetime.before(millis_of(age), lifetime.at(self.node.now()));
        log.marks.lock().before(oldest)
    }

    async fn save_ages(&self, unsaved: Vec<(PartitionId, Vec<u8>)>) {
        let now = self.topics.ages.lifetime.lock().at(self.node.now());
        let last = *self.topics.ages.last_saved.lock();
        let is_due = |last: Moment| now.0.saturating_sub(last.0) >= SAVE_INTERVAL_MS;
        if unsaved.is_empty() && !last.is_none_or(is_due) {
            return;
        }
        let seen = Seen {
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
                    log.inspect(|log| log.marks.lock().not_saved());
                }
            }
        }
    }

    /// Saves what is known of ages at a clean end.
    pub(crate) async fn save_all_ages(&self) {
        let now = self.topics.ages.lifetime.lock().at(self.node.now());
        let mut unsaved = Vec::new();
        for topic in self.topics.with_internal() {
            for log in topic.replicas().filter(|_| !topic.name.is_internal()) {
                let mut marks = log.marks.lock();
                marks.found(log.synced_end(), now);
                unsaved.extend(marks.last_unsaved().map(|it| (log.id, it)));
            }
        }
        *self.topics.ages.last_saved.lock() = None;
        self.save_ages(unsaved).await;
    }

    /// Learns from the store about logs of which an older release has noted nothing.
    fn look_back(&self, now: Moment) {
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
                Mark { end, at }
            });
            log.marks.lock().learn(marks);
        }
    }
}
