//! How old records are.
//!
//! The times in records are those of their publishers' clocks, and say nothing sure. So each node notes how far its logs
//! reach at which moment of [its own life](Lifetime). Records are too old once they have been here for the retention time;
//! copies follow their leader.

mod lifetime;
mod marks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::{Instant, NodeId, Offset, PartitionId};
use parking_lot::Mutex;
use seglog::{Aged, Bounds};

pub(crate) use self::lifetime::{Lifetime, Moment};
pub(crate) use self::marks::Marks;

use self::lifetime::Seen;
use self::marks::{Mark, Spacing, millis_of};
use crate::blocking::unblock;
use crate::inner::Inner;
use crate::partition::Partition;
use crate::seams::Uptime;
use crate::topic::Topic;

/// A segment is written to for at most this share of the retention time.
const SEGMENT_SHARE: u32 = 4;
/// The most logs in one question.
const LOGS_ASKED_MAX: usize = 1_000;
/// How often it is noted that the node lives, if nothing else is.
const SAVE_INTERVAL_MS: i64 = 3_600_000;

/// What `hark.db` has of ages.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SavedAges {
    /// An encoded [`Lifetime`]; none where an older release has run.
    pub(crate) lifetime: Option<Vec<u8>>,
    /// Encoded [`Marks`].
    pub(crate) logs: BTreeMap<PartitionId, Vec<u8>>,
}

/// What this node knows of ages, besides the marks of each log.
#[derive(Debug)]
pub(crate) struct Ages {
    lifetime: Mutex<Lifetime>,
    /// Whether an older release has run here, which has noted nothing.
    is_first: bool,
    /// Of logs that were not opened yet.
    saved: Mutex<BTreeMap<PartitionId, Vec<u8>>>,
    /// Logs of which nothing was noted, and how far they went at the start.
    unknown: Mutex<Vec<(PartitionId, Offset)>>,
    last_saved: Mutex<Option<Moment>>,
}

impl Ages {
    pub(crate) fn new(saved: SavedAges) -> Self {
        let lifetime = saved.lifetime.as_deref().and_then(Lifetime::resume);
        Self {
            is_first: saved.lifetime.is_none(),
            lifetime: Mutex::new(lifetime.unwrap_or_else(Lifetime::new)),
            saved: Mutex::new(saved.logs),
            unknown: Mutex::default(),
            last_saved: Mutex::default(),
        }
    }

    /// What was noted of a log that is opened. What has come behind the last mark counts as new.
    pub(crate) fn of(&self, id: PartitionId, bounds: Bounds) -> Marks {
        let saved = self.saved.lock().remove(&id);
        if saved.is_none() && self.is_first && bounds.start < bounds.end {
            self.unknown.lock().push((id, bounds.end));
        }
        let marks = saved.and_then(|saved| Marks::decode(&saved, bounds.end));
        let mut marks = marks.unwrap_or_default();
        let begun = self.lifetime.lock().begun();
        marks.found(bounds.end, begun);
        marks
    }

    /// Learns from the store about logs of which an older release has noted nothing.
    fn look_back(&self, inner: &Inner, now: Moment) {
        let unknown = std::mem::take(&mut *self.unknown.lock());
        let wall = inner.clock.wall();
        for (id, end) in unknown {
            let topic = inner.topics.any_by_id(id.topic);
            let Some(log) = topic.and_then(|topic| topic.seat(id.index)?.here()) else {
                continue;
            };
            let lifetime = self.lifetime.lock().clone();
            let written = inner.store.written(id).into_iter();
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

/// What came of a look at the ages of all logs.
#[derive(Debug, Default)]
struct Looked {
    ages: BTreeMap<PartitionId, Aged>,
    unsaved: Vec<(PartitionId, Vec<u8>)>,
    /// Logs of which other nodes know more.
    elders: BTreeMap<NodeId, Vec<Arc<Partition>>>,
}

/// From when on records are young enough, for one topic.
struct Limits {
    spacing: Spacing,
    /// The last moment of which records are too old, and the last one of which they end their segment.
    oldest: Option<(Moment, Moment)>,
}

impl Inner {
    /// Lets the store drop what is too old or too much, and takes note of where partitions begin
    /// now. What was kept for readers that have gone is dropped too.
    pub(crate) async fn retain(self: &Arc<Self>) {
        self.look_at_clock();
        let this = Arc::clone(self);
        let retained = unblock(move || {
            let Looked {
                ages,
                unsaved,
                elders,
            } = this.look_at_ages();
            if let Err(error) = this.store.retain(&ages) {
                tracing::warn!(%error, "retention failed; it is tried again later");
            }
            for topic in this.topics.with_internal() {
                let is_read = !topic.waiters.is_empty();
                for partition in topic.here() {
                    if let Ok(bounds) = this.store.bounds(partition.id) {
                        partition.shrunk(&*this.store, bounds.start);
                    }
                    if !is_read {
                        partition.fresh.clear();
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
        let now = || self.ages.lifetime.lock().at(self.clock.now());
        let run = self.clock.now().since(Instant::ZERO);
        let uptime = self.clock.uptime().and_then(|uptime| {
            let since = uptime.since.checked_sub(run)?;
            Some(Uptime { since, ..uptime })
        });
        let began = Seen {
            time: self.clocks.began().earliest,
            uptime,
        };
        self.ages.lifetime.lock().began_at(&began);
        self.ages.look_back(self, now());
        let (mut looked, me) = (Looked::default(), self.cluster.me());
        let topics = self.topics.with_internal();
        // Internal ones keep what they need.
        for topic in topics.iter().filter(|topic| !topic.name.is_internal()) {
            let limits = self.limits_of(topic, now());
            for seat in topic.seats.iter() {
                let Some(log) = seat.here() else { continue };
                let decides = topic.is_gossiped || seat.agreed().is_led_by(me);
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
    async fn ask_for_ages(&self, node: NodeId, logs: &[Arc<Partition>]) {
        for logs in logs.chunks(LOGS_ASKED_MAX) {
            let ids = logs.iter().map(|log| log.id).collect();
            let told = match self.remote.ages(node, ids).await {
                Ok(told) => told,
                Err(why) => {
                    tracing::debug!(%node, why, "the ages of copied messages are not known");
                    if self.cluster.catalog().node(node).is_some() {
                        for log in logs {
                            log.marks.lock().elder.get_or_insert(node);
                        }
                    }
                    continue;
                }
            };
            let lifetime = self.ages.lifetime.lock();
            let now = lifetime.at(self.clock.now());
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
        let lifetime = self.ages.lifetime.lock();
        let now = lifetime.at(self.clock.now());
        let told = logs.iter().map(|id| {
            let topic = self.topics.any_by_id(id.topic);
            let log = topic.and_then(|topic| topic.seat(id.index)?.here());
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
        let lifetime = self.ages.lifetime.lock();
        let before = |time| lifetime.before(millis_of(time), now);
        Limits {
            spacing: Spacing::of(retention),
            oldest: retention.map(|time| (before(time), before(time / SEGMENT_SHARE))),
        }
    }

    /// The offset before which all records of a log are older than this.
    pub(crate) fn older_than(&self, log: &Partition, age: Duration) -> Offset {
        let lifetime = self.ages.lifetime.lock();
        let oldest = lifetime.before(millis_of(age), lifetime.at(self.clock.now()));
        log.marks.lock().before(oldest)
    }

    async fn save_ages(&self, unsaved: Vec<(PartitionId, Vec<u8>)>) {
        let now = self.ages.lifetime.lock().at(self.clock.now());
        let last = *self.ages.last_saved.lock();
        let is_due = |last: Moment| now.0.saturating_sub(last.0) >= SAVE_INTERVAL_MS;
        if unsaved.is_empty() && !last.is_none_or(is_due) {
            return;
        }
        let seen = Seen {
            time: self.clocks.latest(self.clock.now()),
            uptime: self.clock.uptime(),
        };
        let lifetime = self.ages.lifetime.lock().encode(now, &seen);
        let logs: Vec<PartitionId> = unsaved.iter().map(|(id, _)| *id).collect();
        let written = self
            .metadata
            .run(move |db| db.save_ages(&lifetime, &unsaved));
        match written.await {
            Ok(()) => *self.ages.last_saved.lock() = Some(now),
            Err(error) => {
                tracing::warn!(
                    ?error,
                    "ages of messages were not saved; a restart now keeps them for longer"
                );
                for id in logs {
                    let topic = self.topics.any_by_id(id.topic);
                    let log = topic.and_then(|topic| topic.seat(id.index)?.here());
                    log.inspect(|log| log.marks.lock().not_saved());
                }
            }
        }
    }

    /// Saves what is known of ages at a clean end.
    pub(crate) async fn save_all_ages(&self) {
        let now = self.ages.lifetime.lock().at(self.clock.now());
        let mut unsaved = Vec::new();
        for topic in self.topics.with_internal() {
            for log in topic.here().filter(|_| !topic.name.is_internal()) {
                let mut marks = log.marks.lock();
                marks.found(log.synced_end(), now);
                unsaved.extend(marks.last_unsaved().map(|it| (log.id, it)));
            }
        }
        *self.ages.last_saved.lock() = None;
        self.save_ages(unsaved).await;
    }
}
