//! The leader's state of its followers' fetch sessions.
//!
//! A fetch looks only at the replicas that are awake, so its cost does not grow with the number of idle partitions.

use std::sync::Arc;
use std::time::Duration;

use broker_partitions::replica::Replica;
use broker_partitions::replica::idle::{SessionSignal, SleepingReplica};
use model::{Instant, NodeId, Offset};
use parking_lot::Mutex;
use seglog::ReadError;
use sorted::{SortedMap, SortedSet};
use wire::Batch;

use super::StoreRead;
use crate::message::{
    ChangedReplica, FetchLane, FetchSessionId, FollowedReplica, FollowerAction, FollowerLog,
    ReplicaUpdate,
};

/// The interval at which fetches refresh the follower's liveness for unchanged replicas.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(crate) struct Followers(Mutex<Sessions>);

#[derive(Debug, Default)]
struct Sessions {
    /// Each with the last fetch after which it was reported as silent.
    latest: SortedMap<(NodeId, FetchLane), (Arc<FetchSession>, Option<Instant>)>,
    has_replaced: bool,
}

#[derive(Debug)]
pub(super) struct FetchSession {
    pub(super) signal: Arc<SessionSignal>,
    number: u64,
    /// The number of replicas, and those that no fetch has seen yet.
    added: Mutex<(usize, Vec<FollowedReplica>)>,
    pub(super) copies: tokio::sync::Mutex<SessionReplicas>,
}

impl Sessions {
    fn get(&self, node: NodeId, session: FetchSessionId) -> Option<&Arc<FetchSession>> {
        let (known, _) = self.latest.get(&(node, session.lane))?;
        (known.number == session.number).then_some(known)
    }
}

impl Followers {
    /// Returns the session of a request. Starts a new one if the request lists its replicas.
    pub(super) fn session(
        &self,
        node: NodeId,
        session: FetchSessionId,
        copies: Vec<FollowedReplica>,
        now: Instant,
    ) -> Option<Arc<FetchSession>> {
        let mut sessions = self.0.lock();
        if let Some(known) = sessions.get(node, session) {
            return Some(Arc::clone(known));
        }
        if copies.is_empty() {
            return None;
        }
        let signal = SessionSignal::new(node, now);
        let follower = Arc::new(FetchSession {
            number: session.number,
            added: Mutex::new((copies.len(), Vec::new())),
            copies: tokio::sync::Mutex::new(SessionReplicas {
                awake: (0..copies.len()).collect(),
                all: copies.into_iter().map(SessionReplica::new).collect(),
                uncommitted: SortedSet::new(),
                signal: Arc::clone(&signal),
                refreshed: None,
                turn: 0,
            }),
            signal,
        });
        let latest = (Arc::clone(&follower), None);
        if let Some((replaced, _)) = sessions.latest.insert((node, session.lane), latest) {
            replaced.signal.close();
            sessions.has_replaced = true;
        }
        Some(follower)
    }

    /// Adds replicas to a session, unless an earlier attempt has. Returns false if the session is unknown.
    pub(crate) fn extend(
        &self,
        node: NodeId,
        session: FetchSessionId,
        first: u32,
        replicas: Vec<FollowedReplica>,
    ) -> bool {
        let sessions = self.0.lock();
        let Some(known) = sessions.get(node, session) else {
            return false;
        };
        let (count, unseen) = &mut *known.added.lock();
        let end = first as usize + replicas.len();
        if first as usize == *count {
            *count = end;
            unseen.extend(replicas);
            known.signal.wake.notify_one();
        }
        end <= *count
    }

    /// Returns true if a session has ended or fallen silent since the last call, so that it no longer vouches for its sleepers.
    pub(crate) fn has_lost_session(&self, now: Instant, silence: Duration) -> bool {
        let mut sessions = self.0.lock();
        let mut has_lost = std::mem::take(&mut sessions.has_replaced);
        for (session, reported) in sessions.latest.values_mut() {
            let last = session.signal.last_fetch();
            has_lost |= now.since(last) >= silence && reported.replace(last) != Some(last);
        }
        has_lost
    }
}

#[derive(Debug)]
pub(super) struct SessionReplicas {
    pub(super) all: Vec<SessionReplica>,
    /// The indexes of the replicas that do not [sleep](broker_partitions::replica::idle).
    awake: SortedSet<usize>,
    /// The indexes of the replicas that have records beyond the high watermark last sent.
    uncommitted: SortedSet<usize>,
    signal: Arc<SessionSignal>,
    /// The last time that a fetch renewed the heartbeat of every awake replica, including those that it did not list.
    refreshed: Option<Instant>,
    /// Rotates the serving order, so that no replica is always last.
    turn: usize,
}

/// The leader's view of one replica of the follower.
#[derive(Debug)]
pub(super) struct SessionReplica {
    pub(super) asked: FollowedReplica,
    /// The local replica, while this node leads it in the requested epoch.
    replica: Option<Arc<Replica>>,
    /// True once the follower's log is known to be a prefix of the leader's.
    fits: bool,
    /// True if reading the leader's log failed during this request.
    is_unreadable: bool,
    /// The start offset and high watermark last sent to the follower.
    last_sent: (Offset, Offset),
}

impl SessionReplicas {
    pub(super) fn take_added(&mut self, session: &FetchSession) {
        let added = std::mem::take(&mut session.added.lock().1);
        self.awake
            .extend(self.all.len()..self.all.len() + added.len());
        self.all.extend(added.into_iter().map(SessionReplica::new));
    }

    pub(super) fn acknowledge(&mut self, moved: &[ChangedReplica], now: Instant) {
        let node = self.signal.follower;
        self.turn = self.turn.wrapping_add(1);
        for ChangedReplica { place, extent } in moved {
            if let Some(entry) = self.all.get_mut(*place as usize) {
                entry.asked.extent = *extent;
                entry.acknowledge(node, now);
            }
        }
        self.signal.note_fetch(now);
        let is_due = self
            .refreshed
            .is_none_or(|last| now.since(last) >= REFRESH_INTERVAL);
        if is_due {
            self.refreshed = Some(now);
        }
        self.for_awake(|entry| {
            entry.is_unreadable = false;
            if is_due {
                entry.acknowledge(node, now);
            }
        });
    }

    /// Resolves each entry to the local replica that this node now leads, if any.
    pub(super) fn find(&mut self, led_for: impl Fn(&FollowedReplica) -> Option<Arc<Replica>>) {
        self.for_awake(|entry| {
            let epoch = entry.asked.partition.epoch;
            let known = entry.replica.as_ref();
            if known.is_none_or(|partition| partition.leader_epoch() != epoch) {
                entry.replica = led_for(&entry.asked);
                entry.fits = false;
            }
        });
    }

    /// Returns the session indexes of the replicas that have updates, rotated for fairness. Puts those without any to sleep.
    pub(super) fn with_updates(&mut self) -> Vec<usize> {
        let mut updates = Vec::new();
        self.awake.retain(|place| {
            let Some(entry) = self.all.get(*place) else {
                return false;
            };
            if entry.fits && entry.last_sent.1 < entry.asked.extent.end {
                self.uncommitted.insert(*place);
            }
            let has_update = entry.has_update();
            updates.extend(has_update.then_some(*place));
            has_update || !entry.sleep(&self.signal, *place)
        });
        let turn = self.turn % updates.len().max(1);
        updates.rotate_left(turn);
        updates
    }

    /// Returns an update for each replica whose high watermark advanced since the last response.
    pub(super) fn commits(&mut self) -> Vec<ReplicaUpdate> {
        let mut parts = Vec::new();
        self.uncommitted.retain(|place| {
            let Some(entry) = self.all.get_mut(*place).filter(|it| it.fits) else {
                return false;
            };
            if entry.replica.as_ref().map(|it| it.end()) > Some(entry.last_sent.1) {
                parts.extend(entry.part(*place, FollowerAction::Batches(Vec::new())));
            }
            entry.last_sent.1 < entry.asked.extent.end
        });
        parts
    }

    pub(super) fn are_all_asleep(&self) -> bool {
        self.awake.is_empty()
    }

    fn for_awake(&mut self, mut visit: impl FnMut(&mut SessionReplica)) {
        self.awake.extend(self.signal.take_woken());
        for place in &self.awake {
            if let Some(entry) = self.all.get_mut(*place) {
                visit(entry);
            }
        }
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
        let FollowerLog { start, end, .. } = self.asked.extent;
        partition.follower_synced((node, self.asked.partition.epoch), start..end, now);
    }

    fn sleep(&self, session: &Arc<SessionSignal>, place: usize) -> bool {
        let replica = self.replica.as_ref().filter(|_| self.fits);
        replica.is_some_and(|it| {
            it.sleep(SleepingReplica {
                session: Arc::clone(session),
                place,
                epoch: self.asked.partition.epoch,
                start: self.asked.extent.start,
                end: self.asked.extent.end,
                leader_start: self.last_sent.0,
            })
        })
    }

    fn has_update(&self) -> bool {
        let Some(replica) = self.replica.as_ref().filter(|_| !self.is_unreadable) else {
            return false;
        };
        let end = self.asked.extent.end;
        !self.fits || end < replica.start() || end < replica.offered_end() || self.has_new_start()
    }

    /// Returns true if the leader has deleted records that the follower may still have.
    pub(super) fn has_new_start(&self) -> bool {
        let replica = self.replica.as_ref();
        replica.is_some_and(|replica| replica.start() > self.last_sent.0)
    }

    /// Returns the next batches, or `None` if that needs the store.
    pub(super) fn kept_in_memory(&self, bytes_max: usize) -> Option<Vec<Batch>> {
        let replica = self.replica.as_ref().filter(|_| self.fits)?;
        let end = self.asked.extent.end;
        if end < replica.start() {
            return None;
        }
        if end >= replica.offered_end() || bytes_max == 0 {
            return Some(Vec::new());
        }
        let mut kept = Vec::new();
        if end < replica.synced_end() {
            kept = replica.cache.tail.batches(end, bytes_max)?;
            kept.first().filter(|it| it.header().base_offset == end)?;
        }
        let next = kept.last().map(Batch::next_offset);
        replica.add_unsynced(&mut kept, next.unwrap_or(end), bytes_max);
        Some(kept)
    }

    pub(super) fn reading(&self, place: usize) -> Option<(usize, Arc<Replica>, FollowerLog, bool)> {
        let replica = Arc::clone(self.replica.as_ref()?);
        Some((place, replica, self.asked.extent, self.fits))
    }

    pub(super) fn found(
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
                let updates = self
                    .has_new_start()
                    .then(|| FollowerAction::Batches(Vec::new()));
                self.part(place, next.or(updates)?)
            }
            // The topic was deleted.
            Err(ReadError::NoPartition) => {
                (self.replica, self.is_unreadable) = (None, true);
                None
            }
            Err(error) => {
                let partition = self.asked.partition.index;
                tracing::warn!(topic = %self.asked.topic, %partition, %node, %error, "could not read the log for a follower");
                self.is_unreadable = true;
                None
            }
        }
    }

    pub(super) fn part(&mut self, place: usize, next: FollowerAction) -> Option<ReplicaUpdate> {
        // Checked after the read: batches of a later epoch may not continue the follower's log.
        let epoch = self.asked.partition.epoch;
        let replica = self
            .replica
            .as_ref()
            .filter(|it| it.leader_epoch() == epoch)?;
        self.last_sent = (replica.start(), replica.end());
        Some(ReplicaUpdate {
            place: u32::try_from(place).ok()?,
            start: self.last_sent.0,
            committed: self.last_sent.1,
            next,
        })
    }
}
