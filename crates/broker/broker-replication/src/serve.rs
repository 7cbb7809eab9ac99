//! The leader side of replication.
//!
//! A follower has one request in flight per lane. Each request carries the durable end offsets of its replicas, which
//! acknowledge the previous response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_api::deadline;
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::replica::{Replica, bytes_of};
use broker_remote::PartitionEpoch;
use model::limits::{FETCH_BYTES_MAX, PEER_FETCH_WAIT_MAX};
use model::{Instant, NodeId, Offset, TopicId};
use parking_lot::Mutex;
use seglog::{ReadError, Store};
use tokio::time::timeout_at;
use wire::Batch;

use super::Replication;
use crate::message::{
    ChangedReplica, FollowedReplica, FollowerLog, Lane, NextStep, ReplicaUpdate, Session,
};

/// The interval at which fetches refresh the follower's liveness for unchanged replicas.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(crate) struct Followers(Mutex<BTreeMap<(NodeId, Lane), Arc<FetchSession>>>);

#[derive(Debug)]
struct FetchSession {
    node: NodeId,
    number: u64,
    copies: tokio::sync::Mutex<SessionReplicas>,
}

impl Followers {
    /// Returns the session of a request. Starts a new one if the request lists its replicas.
    fn session(
        &self,
        node: NodeId,
        session: Session,
        copies: Vec<FollowedReplica>,
    ) -> Option<Arc<FetchSession>> {
        let mut sessions = self.0.lock();
        let known = sessions.get(&(node, session.lane));
        if let Some(known) = known.filter(|known| known.number == session.number) {
            return Some(Arc::clone(known));
        }
        if copies.is_empty() {
            return None;
        }
        let follower = Arc::new(FetchSession {
            node,
            number: session.number,
            copies: tokio::sync::Mutex::new(SessionReplicas {
                all: copies.into_iter().map(SessionReplica::new).collect(),
                refreshed: None,
                turn: 0,
            }),
        });
        sessions.insert((node, session.lane), Arc::clone(&follower));
        Some(follower)
    }
}

#[derive(Debug)]
struct SessionReplicas {
    all: Vec<SessionReplica>,
    /// The last time that a fetch counted as a heartbeat for all replicas, including the unchanged ones.
    refreshed: Option<Instant>,
    /// Rotates the serving order, so that no replica is always last.
    turn: usize,
}

/// The leader's view of one replica of the follower.
#[derive(Debug)]
struct SessionReplica {
    asked: FollowedReplica,
    /// The local replica, while this node leads it in the requested epoch.
    replica: Option<Arc<Replica>>,
    /// True once the follower's log is known to be a prefix of the leader's.
    fits: bool,
    /// True if reading the leader's log failed during this request.
    is_unreadable: bool,
    /// The start offset and high watermark last sent to the follower.
    last_sent: (Offset, Offset),
}

struct StoreRead {
    fits: bool,
    next: Option<NextStep>,
}

impl Replication {
    /// Serves a replication fetch. Responds once any replica has an update, or after `wait`. Returns `None` if the
    /// session is unknown.
    pub(crate) async fn serve_follow(
        self: &Arc<Self>,
        from: NodeId,
        session: Session,
        (copies, moved): (Vec<FollowedReplica>, &[ChangedReplica]),
        max_bytes: u32,
        wait: Duration,
        memory: &mut ResponseMemory,
    ) -> Option<Vec<ReplicaUpdate>> {
        let follower = self.followers.session(from, session, copies)?;
        let max_bytes = (max_bytes as usize).min(FETCH_BYTES_MAX);
        // If the call is cancelled, the follower's process may have ended.
        let mut watch = DisconnectGuard {
            replication: self,
            follower: Some(from),
        };
        let updates = self.until_update(&follower, moved, max_bytes, wait, memory);
        let updates = updates.await;
        watch.follower = None;
        Some(updates)
    }

    async fn until_update(
        self: &Arc<Self>,
        follower: &FetchSession,
        moved: &[ChangedReplica],
        max_bytes: usize,
        wait: Duration,
        memory: &mut ResponseMemory,
    ) -> Vec<ReplicaUpdate> {
        let deadline = deadline(wait.min(PEER_FETCH_WAIT_MAX));
        let mut copies = follower.copies.lock().await;
        copies.acknowledge(follower.node, moved, self.node.now());
        let mut is_late = false;
        loop {
            // Created before the check, so that no notification is missed.
            let notified = self.topics.shared.replication.notified();
            copies.find(|asked| self.led_in(asked.topic, asked.partition));
            let updates = copies.with_updates();
            if !updates.is_empty() {
                memory.take(&self.node.budget, max_bytes).await;
                let parts = self
                    .next_parts(&mut copies, follower.node, updates, max_bytes)
                    .await;
                if !parts.is_empty() {
                    return parts;
                }
            }
            if is_late || self.node.is_closed() {
                return copies.commits();
            }
            is_late = timeout_at(deadline, notified).await.is_err();
        }
    }

    pub(crate) fn led_in(&self, topic: TopicId, led: PartitionEpoch) -> Option<Arc<Replica>> {
        let topic = self.topics.any_by_id(topic)?;
        let partition = topic.partition(led.index)?;
        let me = self.node.id();
        let is_it = partition.with_agreed(|it| it.is_led_by(me) && it.leader_epoch == led.epoch);
        partition.replica().filter(|_| is_it)
    }

    /// Builds the updates for the replicas at the session indexes `news`, up to `max_bytes`.
    async fn next_parts(
        self: &Arc<Self>,
        copies: &mut SessionReplicas,
        node: NodeId,
        updates: Vec<usize>,
        max_bytes: usize,
    ) -> Vec<ReplicaUpdate> {
        let (mut parts, mut to_read, mut left) = (Vec::new(), Vec::new(), max_bytes);
        for place in updates {
            let Some(entry) = copies.all.get_mut(place) else {
                continue;
            };
            match entry.kept_in_memory(left) {
                Some(batches) if batches.is_empty() && !entry.has_new_start() => {}
                Some(batches) => {
                    left = left.saturating_sub(bytes_of(&batches));
                    parts.extend(entry.part(place, NextStep::Batches(batches)));
                }
                None => to_read.extend(entry.reading(place)),
            }
        }
        if to_read.is_empty() || left == 0 {
            return parts;
        }
        let read = self.node.on_disk(move |store| {
            let mut found = Vec::with_capacity(to_read.len());
            for (place, partition, extent, fits) in to_read {
                let read = read(store, node, &partition, extent, fits, left);
                if let Ok(read) = &read
                    && let Some(NextStep::Batches(batches)) = &read.next
                {
                    left = left.saturating_sub(bytes_of(batches));
                }
                found.push((place, read));
            }
            found
        });
        let (now, found) = (self.node.now(), read.await.unwrap_or_default());
        for (place, read) in found {
            let Some(entry) = copies.all.get_mut(place) else {
                continue;
            };
            if let Err(ReadError::Damaged { at, .. }) = &read {
                // A later fetch reads the repaired records.
                self.repair_soon(entry.asked.id(), *at);
            }
            parts.extend(entry.found(place, node, read, now));
        }
        parts
    }
}

/// A guard that checks the follower's liveness if its fetch is cancelled, as when the connection breaks.
struct DisconnectGuard<'a> {
    replication: &'a Arc<Replication>,
    follower: Option<NodeId>,
}

impl Drop for DisconnectGuard<'_> {
    fn drop(&mut self) {
        let runtime = tokio::runtime::Handle::try_current();
        if let (Some(follower), Ok(runtime)) = (self.follower, runtime)
            && !self.replication.node.is_closed()
        {
            let replication = Arc::clone(self.replication);
            runtime.spawn(async move { replication.watchdog.check_alive(follower).await });
        }
    }
}

impl SessionReplicas {
    fn acknowledge(&mut self, node: NodeId, moved: &[ChangedReplica], now: Instant) {
        self.turn = self.turn.wrapping_add(1);
        self.all
            .iter_mut()
            .for_each(|entry| entry.is_unreadable = false);
        for ChangedReplica { place, extent } in moved {
            if let Some(entry) = self.all.get_mut(*place as usize) {
                entry.asked.extent = *extent;
                entry.acknowledge(node, now);
            }
        }
        let is_due = |last: Instant| now.since(last) >= REFRESH_INTERVAL;
        if self.refreshed.is_none_or(is_due) {
            self.refreshed = Some(now);
            self.all
                .iter()
                .for_each(|entry| entry.acknowledge(node, now));
        }
    }

    /// Resolves each entry to the local replica that this node now leads, if any.
    fn find(&mut self, led_for: impl Fn(&FollowedReplica) -> Option<Arc<Replica>>) {
        for entry in &mut self.all {
            let epoch = entry.asked.partition.epoch;
            let known = entry.replica.as_ref();
            if known.is_none_or(|partition| partition.leader_epoch() != epoch) {
                entry.replica = led_for(&entry.asked);
                entry.fits = false;
            }
        }
    }

    /// Returns the session indexes of the replicas that have updates, rotated for fairness.
    fn with_updates(&self) -> Vec<usize> {
        let updates = self.all.iter().enumerate();
        let updates = updates.filter(|(_, entry)| entry.has_update());
        let mut updates: Vec<usize> = updates.map(|(place, _)| place).collect();
        let turn = self.turn % updates.len().max(1);
        updates.rotate_left(turn);
        updates
    }

    /// Returns an update for each replica whose high watermark advanced since the last response.
    fn commits(&mut self) -> Vec<ReplicaUpdate> {
        let copies = self.all.iter_mut().enumerate();
        let parts = copies.filter_map(|(place, entry)| {
            let committed = entry.replica.as_ref()?.end();
            let has_advanced = entry.fits && committed > entry.last_sent.1;
            has_advanced.then(|| entry.part(place, NextStep::Batches(Vec::new())))?
        });
        parts.collect()
    }
}

impl SessionReplica {
    fn new(asked: FollowedReplica) -> Self {
        Self {
            last_sent: (asked.extent.start, Offset::ZERO),
            asked,
            replica: None,
            fits: false,
            is_unreadable: false,
        }
    }

    fn acknowledge(&self, node: NodeId, now: Instant) {
        let Some(partition) = self.replica.as_ref().filter(|_| self.fits) else {
            return;
        };
        if partition.leader_epoch() == self.asked.partition.epoch {
            let FollowerLog { start, end, .. } = self.asked.extent;
            partition.follower_synced(node, start, end, now);
        }
    }

    fn has_update(&self) -> bool {
        let Some(replica) = self.replica.as_ref().filter(|_| !self.is_unreadable) else {
            return false;
        };
        let end = self.asked.extent.end;
        !self.fits || end < replica.start() || end < replica.synced_end() || self.has_new_start()
    }

    /// Returns true if the leader has deleted records that the follower may still have.
    fn has_new_start(&self) -> bool {
        let replica = self.replica.as_ref();
        replica.is_some_and(|replica| replica.start() > self.last_sent.0)
    }

    /// Returns the next batches, or `None` if that needs the store.
    fn kept_in_memory(&self, bytes_max: usize) -> Option<Vec<Batch>> {
        let replica = self.replica.as_ref().filter(|_| self.fits)?;
        let end = self.asked.extent.end;
        if end < replica.start() {
            return None;
        }
        if end >= replica.synced_end() || bytes_max == 0 {
            return Some(Vec::new());
        }
        let kept = replica.cache.tail.batches(end, bytes_max)?;
        (kept.first()?.header().base_offset == end).then_some(kept)
    }

    fn reading(&self, place: usize) -> Option<(usize, Arc<Replica>, FollowerLog, bool)> {
        let replica = Arc::clone(self.replica.as_ref()?);
        Some((place, replica, self.asked.extent, self.fits))
    }

    fn found(
        &mut self,
        place: usize,
        node: NodeId,
        read: Result<StoreRead, ReadError>,
        now: Instant,
    ) -> Option<ReplicaUpdate> {
        match read {
            Ok(StoreRead { fits, next }) => {
                let is_new = fits && !self.fits;
                self.fits = fits;
                if is_new {
                    self.acknowledge(node, now);
                }
                let updates = self.has_new_start().then(|| NextStep::Batches(Vec::new()));
                self.part(place, next.or(updates)?)
            }
            Err(error) => {
                let partition = self.asked.partition.index;
                tracing::warn!(topic = %self.asked.topic, %partition, %node, %error, "could not read the log for a follower");
                self.is_unreadable = true;
                None
            }
        }
    }

    fn part(&mut self, place: usize, next: NextStep) -> Option<ReplicaUpdate> {
        let replica = self.replica.as_ref()?;
        self.last_sent = (replica.start(), replica.end());
        Some(ReplicaUpdate {
            place: u32::try_from(place).ok()?,
            start: self.last_sent.0,
            committed: self.last_sent.1,
            next,
        })
    }
}

/// Checks that the follower's log matches, if that is not known yet, and reads the next batches.
fn read(
    store: &dyn Store,
    node: NodeId,
    replica: &Replica,
    extent: FollowerLog,
    fits: bool,
    bytes_max: usize,
) -> Result<StoreRead, ReadError> {
    if !fits || extent.end < replica.start() {
        let joint = replica.joint(store, node, extent.tip())?;
        if let Some(next) = NextStep::of(joint) {
            let next = Some(next);
            return Ok(StoreRead { fits: false, next });
        }
    }
    let mut next = None;
    if replica.synced_end() > extent.end && bytes_max > 0 {
        // The follower's end may precede the log start, if that lies inside a partly deleted batch.
        let from = extent.end.max(replica.start());
        next = Some(NextStep::Batches(store.read(replica.id, from, bytes_max)?));
    }
    Ok(StoreRead { fits: true, next })
}
