//! Deletes the records of this node's replicas that are no longer needed, whatever their age.
//!
//! These are the records that all groups and queues have finished, in topics with that retention policy, and those of emptied
//! gossip topics. Every node trims its own replicas, so one that was away or cannot follow its leaders frees its space too.

use std::sync::Arc;
use std::time::Duration;

use broker_api::ReadStart;
use broker_gossip::Gossip;
use broker_groups::Groups;
use broker_partitions::node::Node;
use broker_partitions::replica::Replica;
use broker_partitions::revision::RevisionWatcher;
use broker_partitions::topic::Topic;
use broker_read::ReadService;
use broker_topics::Topics;
use broker_topics::retention::Retention;
use catalog::{EMPTIED_PROPERTY, RETENTION_POLICY};
use model::{Offset, PartitionIndex, TopicId};
use seglog::Health;
use sorted::SortedMap;
use tasks::join_all;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_secs(1);
/// The interval while a partition is close to its size limit, so that publishers keep pace with the readers.
const URGENT_INTERVAL: Duration = Duration::from_millis(100);
/// The pause after a pass is at least this many times its duration, up to [`PAUSE_MAX`].
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MAX: Duration = Duration::from_secs(10);
const TOPICS_PER_SURVEY_MAX: usize = 1_000;

type Cut = (Arc<Replica>, Offset);

#[derive(Debug)]
pub(crate) struct Trimmer {
    pub(crate) node: Arc<Node>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) retention: Arc<Retention>,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) read: Arc<ReadService>,
    pub(crate) groups: Arc<Groups>,
}

/// The topics that need trimming in one revision of the catalog.
#[derive(Debug, Default)]
struct Watched {
    revision: u64,
    consumed: Vec<TopicId>,
    emptied: Vec<TopicId>,
}

impl Trimmer {
    pub(crate) async fn trim_regularly(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut watched = Watched::default();
        loop {
            let began = Instant::now();
            let Some(is_urgent) = stopped.unless_changed(self.trim(&mut watched)).await else {
                return;
            };
            let interval = if is_urgent { URGENT_INTERVAL } else { INTERVAL };
            let pause = (began.elapsed() * PAUSE_FACTOR).clamp(interval, PAUSE_MAX);
            if stopped.unless_changed(sleep(pause)).await.is_none() {
                return;
            }
        }
    }

    /// Applies the latest emptying of a topic to this node's origin logs and queues.
    pub(crate) async fn trim_emptied(&self, topic: TopicId) {
        self.delete(self.emptied_cuts(topic)).await;
        if let Some(topic) = self.topics.by_id(topic) {
            self.groups.drop_cached_records(&topic.name);
        }
    }

    /// Runs one pass. Returns true if a partition was close to its size limit.
    async fn trim(&self, watched: &mut Watched) -> bool {
        let catalog = self.node.catalog();
        if std::mem::replace(&mut watched.revision, catalog.revision()) != catalog.revision() {
            watched.consumed = catalog.topics_with(RETENTION_POLICY).collect();
            watched.emptied = catalog.topics_with(EMPTIED_PROPERTY).collect();
            self.groups.keep_awaited_groups();
        }
        // Before registration, the catalog may be stale.
        if self.node.registration.check().is_err() {
            return false;
        }
        let is_disk_full = self.node.health() == Health::Full;
        let mut cuts = Vec::from_iter(watched.emptied.iter().flat_map(|id| self.emptied_cuts(*id)));
        let (consumed, is_urgent) = self.consumed_cuts(&watched.consumed, is_disk_full).await;
        cuts.extend(consumed);
        if is_disk_full {
            cuts.extend(self.leaders_cuts().await);
        }
        self.delete(cuts).await;
        if is_disk_full {
            // Reclaims the small segments too.
            self.retention.retain().await;
        }
        is_urgent
    }

    fn emptied_cuts(&self, topic: TopicId) -> Vec<Cut> {
        let before = SortedMap::from_iter(self.node.catalog().emptied_before(topic));
        let replicas = self
            .replicas_of(topic)
            .into_iter()
            .filter(|it| it.is_origin_log());
        let cuts = replicas.filter_map(|it| cut(it, &before));
        // Records above a final offset are late, and have yet to move to the successor.
        let within_link = |(replica, before): Cut| {
            let catalog = self.node.catalog();
            let succession = catalog.succession(replica.id.topic);
            let end = succession.and_then(|it| it.end_of(replica.id.index));
            (replica, end.map_or(before, |end| end.min(before)))
        };
        cuts.map(within_link).collect()
    }

    async fn consumed_cuts(&self, topics: &[TopicId], is_disk_full: bool) -> (Vec<Cut>, bool) {
        let catalog = self.node.catalog();
        // A restore adds the groups before it reveals the topic.
        let is_due = |id: &&TopicId| {
            catalog.restoring(**id).is_none()
                && self
                    .replicas_of(**id)
                    .iter()
                    .any(|it| it.start() < it.end())
        };
        let due = Vec::from_iter(topics.iter().filter(is_due).copied());
        let (mut cuts, mut is_urgent) = (Vec::new(), false);
        for ids in due.chunks(TOPICS_PER_SURVEY_MAX) {
            let Some(all) = self.groups.consumption(ids).await else {
                break;
            };
            for (id, consumption) in ids.iter().zip(all) {
                let (Some(topic), Some(finished)) = (self.topics.by_id(*id), consumption.finished)
                else {
                    continue;
                };
                let finished = SortedMap::from_iter(finished);
                for (replica, before) in self
                    .replicas_of(*id)
                    .into_iter()
                    .filter_map(|it| cut(it, &finished))
                {
                    let is_short = topic
                        .effective()
                        .retention_bytes
                        .is_some_and(|max| replica.bytes() > max / 2);
                    is_urgent |= is_short;
                    let kept = match is_short || is_disk_full {
                        true => Offset::MAX,
                        false => self.kept_from(&topic, &replica),
                    };
                    // No other node needs them any more, so they must not count as discarded.
                    self.gossip.note_replicated(replica.id, before.min(kept));
                    cuts.push((replica, before.min(kept)));
                }
            }
        }
        (cuts, is_urgent)
    }

    /// Returns the offset from which finished records stay while there is room: for the retention time, and for as long as a
    /// restart needs their message ids.
    fn kept_from(&self, topic: &Topic, replica: &Replica) -> Offset {
        let by_age = topic
            .effective()
            .retention
            .map(|age| self.retention.older_than(replica, age));
        let by_id = *replica.snapshot.id_window_start.lock();
        by_age.into_iter().chain(by_id).min().unwrap_or(Offset::MAX)
    }

    /// Asks the leaders for their log start offsets. Followers learn them by fetching, but stop that when their disk is full.
    async fn leaders_cuts(&self) -> Vec<Cut> {
        let mut cuts = Vec::new();
        for topic in self
            .topics
            .replicated()
            .iter()
            .filter(|it| it.needs_leaders() && !it.name.is_internal())
        {
            let followed = topic
                .replicas()
                .filter(|it| it.start() < it.end() && !it.serves());
            let followed = Vec::from_iter(followed);
            let indexes = Vec::from_iter(followed.iter().map(|it| it.id.index));
            let starts = self
                .read
                .located(topic, &indexes, &ReadStart::Earliest)
                .await;
            let starts = SortedMap::from_iter(starts.unwrap_or_default());
            cuts.extend(followed.into_iter().filter_map(|it| cut(it, &starts)));
        }
        cuts
    }

    async fn delete(&self, mut cuts: Vec<Cut>) {
        cuts.retain(|(replica, before)| replica.start() < *before);
        if cuts.is_empty() {
            return;
        }
        // A restart cannot rebuild the producers' state from deleted records.
        self.topics.save_producers().await;
        let deletions = cuts.into_iter().map(|(replica, before)| {
            (self.node).try_on_disk(move |store| replica.delete_before(store, before))
        });
        if let Some(why) = join_all(deletions).await.into_iter().find_map(Result::err) {
            tracing::debug!(why, "could not delete finished records; retrying");
        }
    }

    /// Returns this node's replicas of a topic and its predecessors.
    fn replicas_of(&self, topic: TopicId) -> Vec<Arc<Replica>> {
        let Some(chain) = self.topics.by_id(topic).map(|it| self.topics.chain(&it)) else {
            return Vec::new();
        };
        chain.links().iter().flat_map(|it| it.replicas()).collect()
    }
}

/// Returns the part of a replica that lies before its partition's offset, unless there is none.
fn cut(replica: Arc<Replica>, before: &SortedMap<PartitionIndex, Offset>) -> Option<Cut> {
    let before = replica.stable_end().min(*before.get(&replica.id.index)?);
    (replica.start() < before).then_some((replica, before))
}
