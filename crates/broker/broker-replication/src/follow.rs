//! The follower side of replication.
//!
//! For each leader, a follower runs two fetch loops ("lanes") with one request in flight each: one for in-sync
//! replicas, and one for replicas that are catching up. The batches of all partitions in a response are written
//! together, so one sync makes them durable and the next request acknowledges them all.

mod extents;
mod ids;
mod pacing;
mod producers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_partitions::partition::Partition;
use broker_partitions::replica::Replica;
use broker_partitions::replica::ids::marker::is_marked;
use broker_partitions::revision::RevisionWatcher;
use broker_partitions::topic::Topic;
use model::{LeaderEpoch, NodeId, Offset};
use seglog::StoreError;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::extents::{listed, moved};
use super::Replication;
use crate::message::{Lane, NextStep, ReplicaUpdate, Session};
use crate::rpc;

const RESPONSE_BYTES: u32 = 4 << 20;
const WAIT: Duration = Duration::from_millis(150);
/// A response that is this much overdue triggers a liveness check of the leader.
const LATE: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The retry interval while the local store rejects appends.
const FULL_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum interval between two listings of all replicas, per replica. A few times the cost of listing one.
const LIST_INTERVAL_PER_REPLICA: Duration = Duration::from_micros(10);
const LIST_INTERVAL_MIN: Duration = Duration::from_millis(2);
/// The longest pause between two large catch-up fetches.
const PAUSE_MAX: Duration = Duration::from_millis(100);

#[derive(Debug, Clone)]
struct FollowerReplica {
    replica: Arc<Replica>,
    epoch: LeaderEpoch,
}

#[derive(Debug, Default)]
struct AppliedResponse {
    /// The session indexes of the replicas that may have changed.
    changed: BTreeSet<usize>,
    bytes: usize,
}

/// A rate limit for listing all replicas, which is too slow to repeat after every catalog change.
#[derive(Debug)]
struct ListingPacer {
    listed: Instant,
    replicas: usize,
}

impl ListingPacer {
    fn new(replicas: usize) -> Self {
        Self {
            listed: Instant::now(),
            replicas,
        }
    }

    fn next(&self) -> Instant {
        let replicas = u32::try_from(self.replicas).unwrap_or(u32::MAX);
        match LIST_INTERVAL_PER_REPLICA.saturating_mul(replicas) {
            // Skip a pause that is shorter than the timer's resolution.
            short if short < LIST_INTERVAL_MIN => self.listed,
            pause => self.listed + pause,
        }
    }
}

async fn until(time: Instant) {
    if time > Instant::now() {
        sleep_until(time).await;
    }
}

/// Returns the leader, lane and epoch from which this node replicates a partition, if it is a follower.
fn source_of(partition: &Partition, me: NodeId) -> Option<((NodeId, Lane), LeaderEpoch)> {
    partition.with_agreed(|agreed| {
        let leader = agreed
            .leader
            .filter(|it| *it != me && agreed.is_held_by(me))?;
        let lane = match agreed.isr.contains(&me) {
            true => Lane::Live,
            false => Lane::CatchUp,
        };
        Some(((leader, lane), agreed.leader_epoch))
    })
}

/// Returns the replicas that can be appended to. A disk that is full has room only for the internal topics.
fn writable(mut replicas: Vec<FollowerReplica>, is_full: bool) -> Vec<FollowerReplica> {
    replicas.retain(|it| !is_full || it.replica.is_internal());
    replicas
}

fn are_same(some: &[FollowerReplica], others: &[FollowerReplica]) -> bool {
    let is_same = |(a, b): (&FollowerReplica, &FollowerReplica)| {
        Arc::ptr_eq(&a.replica, &b.replica) && a.epoch == b.epoch
    };
    some.len() == others.len() && some.iter().zip(others).all(is_same)
}

impl Replication {
    pub async fn follow_leaders(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut news = self.topics.applied.replica_watcher();
        let mut tasks: BTreeMap<(NodeId, Lane), JoinHandle<()>> = BTreeMap::new();
        loop {
            news.mark_seen();
            let topics = self.topics.replicated();
            let pace = ListingPacer::new(topics.len());
            tasks.retain(|_, task| !task.is_finished());
            for (leader, lane) in self.active_lanes(&topics) {
                let follow = || tokio::spawn(Arc::clone(&self).follow_leader(leader, lane));
                tasks.entry((leader, lane)).or_insert_with(follow);
            }
            drop(topics);
            tokio::select! {
                biased;
                () = stopped.changed() => break,
                () = async { news.changed().await; until(pace.next()).await } => {}
                // Poll too, to restart a fetch task that exited after the last catalog change.
                () = sleep(Duration::from_secs(1)) => {}
            }
        }
        for task in tasks.into_values() {
            task.abort();
            let _ = task.await;
        }
    }

    /// Fetches from one leader for as long as this lane has replicas.
    async fn follow_leader(self: Arc<Self>, leader: NodeId, lane: Lane) {
        let mut news = self.topics.applied.replica_watcher();
        let mut changed = None;
        loop {
            let replicas = changed.take().unwrap_or_else(|| {
                news.mark_seen();
                self.replicas_led_by(leader, lane)
            });
            if replicas.is_empty() {
                return;
            }
            let is_full = self.node.headroom.is_reached();
            let replicas = Arc::new(writable(replicas, is_full));
            if replicas.is_empty() || !self.node.can_write_state() {
                // Stop fetching, so as to leave the ISR: a node that cannot write must not be elected leader.
                sleep(FULL_RETRY_INTERVAL).await;
                continue;
            }
            let mut pace = ListingPacer::new(replicas.len());
            let fetching = self.fetch_until_failure(leader, lane, &replicas);
            tokio::pin!(fetching);
            loop {
                tokio::select! {
                    biased;
                    () = async { news.changed().await; until(pace.next()).await } => {
                        news.mark_seen();
                        let listed = self.replicas_led_by(leader, lane);
                        if !are_same(&replicas, &writable(listed.clone(), is_full)) {
                            changed = Some(listed);
                            break;
                        }
                        pace = ListingPacer::new(replicas.len());
                    }
                    () = self.until_headroom_is_free(), if is_full => break,
                    why = &mut fetching => {
                        tracing::debug!(%leader, catching_up = lane == Lane::CatchUp, why, "replication fetch failed");
                        if self.node.can_write_state() {
                            self.watchdog.check_alive(leader).await;
                            let ids = replicas.iter().map(|copy| copy.replica.id);
                            self.watchdog.replace_if_fenced(leader, ids).await;
                            sleep(RETRY_INTERVAL).await;
                        }
                        break;
                    }
                }
            }
        }
    }

    async fn until_headroom_is_free(&self) {
        while self.node.headroom.is_reached() {
            sleep(FULL_RETRY_INTERVAL).await;
        }
    }

    fn active_lanes(&self, topics: &[Arc<Topic>]) -> BTreeSet<(NodeId, Lane)> {
        let (me, mut lanes) = (self.node.id(), BTreeSet::new());
        for partition in self.partitions_to_follow(topics) {
            if let Some((lane, _)) = source_of(partition, me)
                && !lanes.contains(&lane)
                && partition.replica().is_some()
            {
                lanes.insert(lane);
            }
        }
        lanes
    }

    fn replicas_led_by(&self, leader: NodeId, lane: Lane) -> Vec<FollowerReplica> {
        let (me, topics) = (self.node.id(), self.topics.replicated());
        let replicas = self.partitions_to_follow(&topics).filter_map(|partition| {
            let (_, epoch) = source_of(partition, me).filter(|(it, _)| *it == (leader, lane))?;
            let replica = partition.replica()?;
            Some(FollowerReplica { replica, epoch })
        });
        replicas.collect()
    }

    /// Returns the partitions to consider for replication: none while the node is leaving.
    fn partitions_to_follow<'a>(
        &self,
        topics: &'a [Arc<Topic>],
    ) -> impl Iterator<Item = &'a Partition> {
        let topics = if self.node.is_leaving() { &[] } else { topics };
        topics.iter().flat_map(|topic| topic.partitions.iter())
    }

    async fn fetch_until_failure(
        &self,
        leader: NodeId,
        lane: Lane,
        replicas: &Arc<Vec<FollowerReplica>>,
    ) -> String {
        loop {
            if let Err(why) = self.fetch_in_session(leader, lane, replicas).await {
                return why;
            }
        }
    }

    /// Runs one fetch session. Returns `Ok` when the leader no longer knows the session.
    async fn fetch_in_session(
        &self,
        leader: NodeId,
        lane: Lane,
        replicas: &Arc<Vec<FollowerReplica>>,
    ) -> Result<(), String> {
        let number = u64::from_ne_bytes(self.node.random_bytes()) | 1;
        let session = Session { lane, number };
        self.until_written(replicas).await;
        let mut changed: BTreeSet<usize> = (0..replicas.len()).collect();
        let (mut begins, mut backlogs) = (true, BTreeMap::new());
        let mut reported_starts = BTreeMap::new();
        loop {
            let extents = self.extents_of(replicas, &changed).await?;
            reported_starts.extend(extents.iter().map(|(place, log)| (*place, log.start)));
            let listing = if begins {
                (listed(replicas, &extents), Vec::new())
            } else {
                (Vec::new(), moved(&extents))
            };
            begins = false;
            let asked = Instant::now();
            let bytes_max = self.node.cluster.link_speed(leader).receive_bytes;
            let bytes_max = match lane {
                Lane::Live => bytes_max,
                Lane::CatchUp => bytes_max.min(self.node.rebuild.transfer_bytes_max()),
            };
            let bytes_max = RESPONSE_BYTES.min(bytes_max.try_into().unwrap_or(u32::MAX));
            let answer = rpc::follow(&self.remote, leader, session, listing, bytes_max, WAIT);
            let Some(parts) = self.or_check_alive(leader, answer).await? else {
                return Ok(());
            };
            if lane == Lane::CatchUp {
                self.pace_rebuild(replicas, &parts, &mut backlogs).await;
            }
            let brought = self
                .apply_response((leader, lane), replicas, parts, &reported_starts)
                .await?;
            changed = brought.changed;
            // Throttle catch-up to half of the time, to leave room for other traffic. On a slow link, small responses
            // leave that room.
            if lane == Lane::CatchUp && brought.bytes >= RESPONSE_BYTES as usize / 2 {
                sleep(asked.elapsed().min(PAUSE_MAX)).await;
            }
        }
    }

    /// Waits for writes in flight, from this node's own leadership or from an earlier leader. The end offsets that a
    /// session starts with must be stable.
    async fn until_written(&self, replicas: &[FollowerReplica]) {
        loop {
            let written = self.topics.shared.written.notified();
            if replicas.iter().all(|copy| copy.replica.is_written()) {
                return;
            }
            // A failed write sends no notification.
            let _ = timeout(RETRY_INTERVAL, written).await;
        }
    }

    /// Waits for a response, and checks the leader's liveness whenever it is overdue.
    async fn or_check_alive<T>(&self, leader: NodeId, answer: impl Future<Output = T>) -> T {
        tokio::pin!(answer);
        loop {
            if let Ok(answer) = timeout(WAIT + LATE, &mut answer).await {
                return answer;
            }
            let look = async {
                let for_losses = self.node.cluster.retransmission_time(leader);
                sleep(self.node.round_trip(leader) + for_losses).await;
                self.watchdog.check_alive(leader).await;
            };
            tokio::select! {
                biased;
                answer = &mut answer => return answer,
                () = look => {}
            }
        }
    }

    /// Applies a response, and waits until its batches are durable.
    async fn apply_response(
        &self,
        from: (NodeId, Lane),
        replicas: &Arc<Vec<FollowerReplica>>,
        parts: Vec<ReplicaUpdate>,
        reported_starts: &BTreeMap<usize, Offset>,
    ) -> Result<AppliedResponse, String> {
        let mut brought = AppliedResponse::default();
        let mut copied = Vec::new();
        let mut committed = Vec::with_capacity(parts.len());
        for part in parts {
            let place = usize::try_from(part.place).unwrap_or(usize::MAX);
            let Some(copy) = replicas.get(place) else {
                continue;
            };
            if matches!(part.next, NextStep::Batches(_)) {
                committed.push((copy, part.committed));
            }
            let is_commit = part.next == NextStep::Batches(Vec::new());
            // The leader waits for a report of the new start, even if this node has deleted the records by itself.
            if !is_commit || Some(&part.start) > reported_starts.get(&place) {
                brought.changed.insert(place);
            }
            brought.bytes += part.bytes();
            copied.extend(self.apply_update(from, copy, part).await?);
        }
        for done in copied {
            if !done.await.unwrap_or(false) {
                return Err("the store failed to write the fetched batches".to_owned());
            }
        }
        for (copy, committed) in committed {
            copy.replica.heard_committed(copy.epoch, committed);
        }
        Ok(brought)
    }

    /// Applies the update for one replica. Returns a receiver if batches were passed to the store.
    async fn apply_update(
        &self,
        (leader, lane): (NodeId, Lane),
        copy: &FollowerReplica,
        part: ReplicaUpdate,
    ) -> Result<Option<oneshot::Receiver<bool>>, String> {
        let replica = Arc::clone(&copy.replica);
        let (start, epoch) = (part.start, copy.epoch);
        match part.next {
            NextStep::Batches(batches) => {
                let catches_up = lane == Lane::CatchUp;
                self.learn_before_replicating((leader, epoch), &replica, &batches, catches_up)
                    .await?;
                if let Some(batch) = batches.iter().find(|b| b.header().producer.is_some()) {
                    // Advance the high watermark first, because a restart replays producer state from there.
                    replica.heard_committed(epoch, part.committed);
                    let noted = self.topics.note_producer(&replica, batch).await;
                    noted.map_err(|error| error.to_string())?;
                }
                if batches.iter().any(is_marked) {
                    replica.heard_committed(epoch, part.committed);
                    self.prepare_for_ids((leader, epoch), &replica, catches_up)
                        .await?;
                }
                if catches_up && !batches.is_empty() {
                    replica.marks.lock().source_node = Some(leader);
                }
                let copied = replica.append_replicated(&*self.node.store, epoch, batches);
                if start > replica.start() && start <= replica.synced_end() {
                    // Delete the same records as the leader, so that a failover cannot bring them back.
                    self.node
                        .try_on_disk(move |store| {
                            let bounds = store.delete_before(replica.id, start)?;
                            replica.shrunk(store, bounds.start);
                            Ok::<_, StoreError>(())
                        })
                        .await?;
                }
                Ok(copied)
            }
            NextStep::Diverges { end, epoch } => {
                tracing::info!(partition = %replica.id, %end, "the leader's log is shorter: records that were never committed are dropped");
                self.node
                    .try_on_disk(move |store| replica.truncate_diverged(store, end, epoch))
                    .await?;
                Ok(None)
            }
            NextStep::Restart { at } => {
                // Save the producer table before emptying the log, or a restart would assume that no producer wrote
                // here.
                let from_leader = self.fetch_producers(leader, epoch, &replica, at).await?;
                self.node
                    .try_on_disk(move |store| {
                        replica.begin_at(store, at)?;
                        replica.learn_producers(from_leader, at);
                        Ok::<_, StoreError>(())
                    })
                    .await?;
                Ok(None)
            }
        }
    }
}
