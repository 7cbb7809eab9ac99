//! The leader's state of its followers' fetch sessions.
//!
//! An idle replica *sleeps* until its partition changes. A fetch looks only at the replicas that are awake, so its cost
//! does not grow with the number of idle partitions.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use broker_partitions::replica::idle::FetchSessionSignal;
use broker_partitions::replica::{Replica, bytes_of};
use model::{Instant, NodeId};
use parking_lot::Mutex;
use sorted::{SortedMap, SortedSet};
use tokio::sync::Notify;

use super::FetchLimits;
use super::entry::SessionReplica;
use crate::message::{
    ChangedReplica, FetchLane, FollowedReplica, FollowerAction, ReplicaUpdate, SessionKind,
};

/// The interval at which fetches refresh the follower's liveness for unchanged replicas.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

type SessionKey = (NodeId, SessionKind);

#[derive(Debug, Default)]
pub(crate) struct FollowerSessions(Mutex<Sessions>);

#[derive(Debug, Default)]
struct Sessions {
    /// The latest session for each key. If the session was reported as silent, the entry also holds the time of its
    /// last fetch before that report.
    latest: SortedMap<SessionKey, (Arc<FetchSession>, Option<Instant>)>,
    has_replaced: bool,
}

#[derive(Debug)]
pub(super) struct FetchSession {
    pub(super) signal: Arc<FetchSessionSignal>,
    id: u64,
    /// The session's total number of replicas, and the added replicas that no fetch has processed yet.
    added: Mutex<(usize, Vec<FollowedReplica>)>,
    pub(super) copies: Mutex<SessionReplicas>,
    /// Wakes the fetch of the bulk lane.
    pub(super) has_bulk: Notify,
}

impl FetchSession {
    /// Returns the session indexes of the replicas that have updates, except those in the bulk lane. `led_for` finds a
    /// replica that this node leads.
    pub(super) fn with_updates(
        &self,
        led_for: impl Fn(&FollowedReplica) -> Option<Arc<Replica>>,
    ) -> Vec<usize> {
        let added = std::mem::take(&mut self.added.lock().1);
        let mut copies = self.copies.lock();
        copies.add(added);
        copies.find(led_for);
        copies.with_updates()
    }
}

impl Sessions {
    fn get(&self, key: SessionKey, id: u64) -> Option<&Arc<FetchSession>> {
        let (known, _) = self.latest.get(&key)?;
        (known.id == id).then_some(known)
    }
}

impl FollowerSessions {
    /// Returns the session of a request. Starts a new one if the request lists its replicas.
    pub(super) fn session(
        &self,
        key @ (node, _): SessionKey,
        id: u64,
        copies: Vec<FollowedReplica>,
        now: Instant,
    ) -> Option<Arc<FetchSession>> {
        let mut sessions = self.0.lock();
        if let Some(session) = sessions.get(key, id) {
            return Some(Arc::clone(session));
        }
        if copies.is_empty() {
            return None;
        }

        let signal = FetchSessionSignal::new(node, now);
        let follower = Arc::new(FetchSession {
            id,
            added: Mutex::new((copies.len(), Vec::new())),
            has_bulk: Notify::new(),
            copies: Mutex::new(SessionReplicas {
                awake: (0..copies.len()).collect(),
                all: copies.into_iter().map(SessionReplica::new).collect(),
                uncommitted: SortedSet::new(),
                bulk: VecDeque::new(),
                fetches_bulk: false,
                signal: Arc::clone(&signal),
                refreshed: None,
                turn: 0,
            }),
            signal,
        });

        let latest = (Arc::clone(&follower), None);
        if let Some((replaced, _)) = sessions.latest.insert(key, latest) {
            replaced.signal.close();
            sessions.has_replaced = true;
        }
        Some(follower)
    }

    /// Adds replicas to a session, unless an earlier attempt has already added them. Returns false if the session is
    /// unknown.
    pub(crate) fn extend(
        &self,
        key: SessionKey,
        id: u64,
        first: u32,
        replicas: Vec<FollowedReplica>,
    ) -> bool {
        let sessions = self.0.lock();
        let Some(known) = sessions.get(key, id) else {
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

    /// Returns true if a session has been replaced or has fallen silent since the last call. Such a session no longer proves
    /// that its sleeping replicas are in sync.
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
    /// The indexes of the replicas that belong to the bulk lane, oldest first.
    bulk: VecDeque<usize>,
    /// True from when the leader asks the follower for bulk fetches until it sends an empty response to one.
    fetches_bulk: bool,
    signal: Arc<FetchSessionSignal>,
    /// The last time that a fetch renewed the heartbeat of every awake replica, including those that it did not list.
    refreshed: Option<Instant>,
    /// Rotates the serving order, so that no replica is always last.
    turn: usize,
}

impl SessionReplicas {
    fn add(&mut self, added: Vec<FollowedReplica>) {
        self.awake
            .extend(self.all.len()..self.all.len() + added.len());
        self.all.extend(added.into_iter().map(SessionReplica::new));
    }

    pub(super) fn acknowledge(&mut self, lane: FetchLane, moved: &[ChangedReplica], now: Instant) {
        let node = self.signal.follower;
        for ChangedReplica { place, extent } in moved {
            if let Some(entry) = self.all.get_mut(*place as usize) {
                entry.asked.extent = *extent;
                entry.acknowledge(node, now);
            }
        }

        if lane == FetchLane::Bulk {
            let served = Vec::from_iter(moved.iter().map(|it| it.place as usize));
            return self.leave_bulk(&served, false);
        }

        self.turn = self.turn.wrapping_add(1);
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
    fn find(&mut self, led_for: impl Fn(&FollowedReplica) -> Option<Arc<Replica>>) {
        self.for_awake(|entry| {
            let epoch = entry.asked.partition.epoch;
            let known = entry.replica.as_ref();
            if known.is_none_or(|partition| partition.leader_epoch() != epoch) {
                entry.replica = led_for(&entry.asked);
                entry.fits = false;
            }
        });
    }

    /// Returns the session indexes of the replicas that have updates, rotated for fairness. Puts the replicas without
    /// updates to sleep.
    fn with_updates(&mut self) -> Vec<usize> {
        let mut updates = Vec::new();
        self.awake.retain(|place| {
            let Some(entry) = self.all.get(*place) else {
                return false;
            };
            if entry.is_bulk {
                return true;
            }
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
            let committed = entry.replica.as_ref().map(|it| it.end());
            if !entry.is_bulk && committed > Some(entry.last_sent.1) {
                parts.extend(entry.part(*place, FollowerAction::Batches(Vec::new())));
            }
            entry.last_sent.1 < entry.asked.extent.end
        });
        parts
    }

    /// Returns the update of a replica, unless it is so large that the replica moves to the bulk lane.
    pub(super) fn part(
        &mut self,
        place: usize,
        next: FollowerAction,
        fetch: FetchLimits,
    ) -> Option<ReplicaUpdate> {
        let entry = self.all.get_mut(place)?;
        entry.was_large =
            matches!(&next, FollowerAction::Batches(it) if bytes_of(it) >= fetch.bulk_bytes());
        if entry.was_large && fetch.lane == FetchLane::Small {
            self.enter_bulk(place);
            return None;
        }
        entry.part(place, next)
    }

    pub(super) fn enter_bulk(&mut self, place: usize) {
        if let Some(entry) = self.all.get_mut(place) {
            entry.is_bulk = true;
            entry.was_large = false;
            self.bulk.push_back(place);
        }
    }

    /// Wakes the bulk lane if it has replicas. Returns true if the follower must be asked to fetch in it.
    pub(super) fn wake_bulk_lane(&mut self, has_bulk: &Notify) -> bool {
        if self.bulk.is_empty() {
            return false;
        }
        has_bulk.notify_one();
        !std::mem::replace(&mut self.fetches_bulk, true)
    }

    pub(super) fn bulk_updates(&self) -> Vec<usize> {
        self.bulk.iter().copied().collect()
    }

    /// Moves replicas from the bulk lane back to the small lane. `ends` is true if the follower stops its bulk fetches.
    pub(super) fn leave_bulk(&mut self, places: &[usize], ends: bool) {
        self.fetches_bulk &= !ends;
        if !self.bulk.is_empty() {
            self.signal.wake.notify_one();
        }
        for place in places {
            if let Some(entry) = self.all.get_mut(*place) {
                entry.is_bulk = false;
            }
        }
        self.bulk
            .retain(|place| self.all.get(*place).is_some_and(|it| it.is_bulk));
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
