//! The leader side of replication.
//!
//! A follower has one request in flight per lane, or fetch loop (see [`FetchLane`]). Each request carries the durable
//! end offsets of its replicas, which acknowledge the previous response.
//!
//! If a replica has a large update, the small lane hands the replica over to the bulk lane, and gets it back once that
//! update is acknowledged. So a replica is in only one response at a time.

mod entry;
mod session;

use std::sync::Arc;
use std::time::Duration;

use broker_api::deadline;
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::replica::{Replica, bytes_of};
use broker_remote::PartitionEpoch;
use broker_remote::message::BULK_BYTES;
use model::limits::{FETCH_BYTES_MAX, PEER_FETCH_WAIT_MAX};
use model::{NodeId, TopicId};
use seglog::{ReadError, Store};
use tokio::time::{Instant, sleep_until};

use self::session::FetchSession;
pub(crate) use self::session::FollowerSessions;
use super::Replication;
use crate::message::{
    ChangedReplica, FetchLane, FollowedReplica, FollowerAction, FollowerLog, ReplicaUpdate,
};
use crate::rpc::Response;

/// The limits of one fetch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FetchLimits {
    lane: FetchLane,
    max_bytes: usize,
    deadline: Instant,
}

struct StoreReadOutcome {
    fits: bool,
    next: Option<FollowerAction>,
}

impl FetchLimits {
    pub(crate) fn new(lane: FetchLane, max_bytes: u32, wait: Duration) -> Self {
        Self {
            lane,
            max_bytes: (max_bytes as usize).min(FETCH_BYTES_MAX),
            deadline: deadline(wait.min(PEER_FETCH_WAIT_MAX)),
        }
    }

    /// Returns the size at which an update counts as large. The threshold is lower on a slow network link.
    fn bulk_bytes(self) -> usize {
        BULK_BYTES.min(self.max_bytes / 2).max(1)
    }

    /// Returns the number of bytes to read for one replica. The small lane reads up to twice [`Self::bulk_bytes`]. So
    /// if its read stops at this limit with less than `bulk_bytes`, the next batch must be large by itself.
    fn replica_bytes(self, left: usize) -> usize {
        match self.lane {
            FetchLane::Small => left.min(self.bulk_bytes() * 2),
            FetchLane::All | FetchLane::CatchUp | FetchLane::Bulk => left,
        }
    }
}

impl Replication {
    /// Serves a replication fetch. Responds once any replica has an update, or at the deadline.
    pub(crate) async fn serve_follow(
        self: &Arc<Self>,
        from: NodeId,
        session: u64,
        copies: Vec<FollowedReplica>,
        moved: &[ChangedReplica],
        fetch: FetchLimits,
        memory: &mut ResponseMemory,
    ) -> Response {
        let now = self.node.now();
        let key = (from, fetch.lane.session_kind());
        let Some(follower) = self.followers.session(key, session, copies, now) else {
            return Response::UnknownSession;
        };
        // If the call is cancelled, the follower's process may have died, so the guard checks its liveness.
        let mut watch = DisconnectGuard {
            replication: self,
            follower: Some(from),
        };
        follower.copies.lock().acknowledge(fetch.lane, moved, now);
        let response = match fetch.lane {
            FetchLane::Bulk => self.until_bulk_update(&follower, fetch, memory).await,
            _ => self.until_update(&follower, fetch, memory).await,
        };
        watch.follower = None;
        response
    }

    async fn until_update(
        self: &Arc<Self>,
        follower: &FetchSession,
        fetch: FetchLimits,
        memory: &mut ResponseMemory,
    ) -> Response {
        let mut is_late = false;
        loop {
            // Created before the check, so that no notification is missed.
            let written = self.topics.shared.written.notified();
            let updates = follower.with_updates(|asked| self.led_in(asked.topic, asked.partition));
            let mut parts = self.next_parts(follower, fetch, updates, memory).await;

            let are_all_asleep = {
                let mut copies = follower.copies.lock();
                let needs_bulk_fetch = copies.wake_bulk_lane(&follower.has_bulk);
                let must_respond =
                    !parts.is_empty() || needs_bulk_fetch || is_late || self.node.is_closed();
                if must_respond {
                    parts.extend(copies.commits());
                    return if needs_bulk_fetch {
                        Response::FetchBulk(parts)
                    } else {
                        Response::Updates(parts)
                    };
                }
                copies.are_all_asleep()
            };

            memory.release();
            tokio::select! {
                biased;
                () = follower.signal.wake.notified() => {}
                () = written, if !are_all_asleep => {}
                () = sleep_until(fetch.deadline) => is_late = true,
            }
        }
    }

    /// Waits for the replicas that the small lane hands over to the bulk lane. An empty response ends the follower's
    /// bulk fetches.
    async fn until_bulk_update(
        self: &Arc<Self>,
        follower: &FetchSession,
        fetch: FetchLimits,
        memory: &mut ResponseMemory,
    ) -> Response {
        let mut is_late = false;
        loop {
            let updates = follower.copies.lock().bulk_updates();
            let parts = self
                .next_parts(follower, fetch, updates.clone(), memory)
                .await;
            if !parts.is_empty() {
                return Response::Updates(parts);
            }
            let ends = is_late || self.node.is_closed();
            follower.copies.lock().leave_bulk(&updates, ends);
            memory.release();
            if ends {
                return Response::Updates(parts);
            }
            tokio::select! {
                biased;
                () = follower.has_bulk.notified() => {}
                () = sleep_until(fetch.deadline) => is_late = true,
            }
        }
    }

    pub(crate) fn led_in(&self, topic: TopicId, led: PartitionEpoch) -> Option<Arc<Replica>> {
        let topic = self.topics.any_by_id(topic)?;
        let partition = topic.partition(led.index)?;
        let me = self.node.id();
        let is_it = partition.with_agreed(|it| it.is_led_by(me) && it.leader_epoch == led.epoch);
        partition.replica().filter(|_| is_it)
    }

    /// Builds the updates for the replicas at these session indexes. The other lane does not serve these replicas in the
    /// meantime.
    async fn next_parts(
        self: &Arc<Self>,
        follower: &FetchSession,
        fetch: FetchLimits,
        updates: Vec<usize>,
        memory: &mut ResponseMemory,
    ) -> Vec<ReplicaUpdate> {
        if updates.is_empty() {
            return Vec::new();
        }
        memory.take(&self.node.budget, fetch.max_bytes).await;

        // Serve what is in memory first, and collect the replicas that need a read from disk.
        let mut parts = Vec::new();
        let mut to_read = Vec::new();
        let mut left = fetch.max_bytes;
        for place in updates {
            let mut copies = follower.copies.lock();
            let Some(entry) = copies.all.get(place) else {
                continue;
            };
            match entry.kept_in_memory(fetch.replica_bytes(left)) {
                Some(batches) if batches.is_empty() && !entry.has_new_start() => {}
                Some(batches) => {
                    let part = copies.part(place, FollowerAction::Batches(batches), fetch);
                    left = left.saturating_sub(part.as_ref().map_or(0, ReplicaUpdate::bytes));
                    parts.extend(part);
                }
                // The next batches are probably large too, and reading them just to learn their size would delay the small
                // updates.
                None if fetch.lane == FetchLane::Small && entry.fits && entry.was_large => {
                    copies.enter_bulk(place);
                }
                None => to_read.extend(entry.reading(place)),
            }
        }
        if to_read.is_empty() || left == 0 {
            return parts;
        }

        let node = follower.signal.follower;
        let read = self.node.on_disk(move |store| {
            let mut found = Vec::with_capacity(to_read.len());
            for (place, partition, extent, fits) in to_read {
                let read = read(
                    store,
                    node,
                    &partition,
                    extent,
                    fits,
                    fetch.replica_bytes(left),
                );
                if let Ok(read) = &read
                    && let Some(FollowerAction::Batches(batches)) = &read.next
                {
                    left = left.saturating_sub(bytes_of(batches));
                }
                found.push((place, read));
            }
            found
        });

        let now = self.node.now();
        let found = read.await.unwrap_or_default();
        let mut copies = follower.copies.lock();
        for (place, read) in found {
            let Some(entry) = copies.all.get_mut(place) else {
                continue;
            };
            if let Err(ReadError::Damaged { at, .. }) = &read {
                // A later fetch reads the repaired records.
                self.repair_soon(entry.asked.id(), *at);
            }
            let next = entry.found(node, read, now);
            parts.extend(next.and_then(|next| copies.part(place, next, fetch)));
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

/// Reads the next batches for a follower. First compares the follower's log with the leader's, unless `fits` says that
/// it is known to be a prefix.
fn read(
    store: &dyn Store,
    node: NodeId,
    replica: &Replica,
    extent: FollowerLog,
    fits: bool,
    bytes_max: usize,
) -> Result<StoreReadOutcome, ReadError> {
    if !fits || extent.end < replica.start() {
        let joint = replica.joint(store, node, extent.tip())?;
        if let Some(next) = FollowerAction::of(joint) {
            let next = Some(next);
            return Ok(StoreReadOutcome { fits: false, next });
        }
    }
    let mut next = None;
    if replica.synced_end() > extent.end && bytes_max > 0 {
        // The follower's end may precede the log start, if the log starts inside a partly deleted batch.
        let from = extent.end.max(replica.start());
        next = Some(FollowerAction::Batches(
            store.read(replica.id, from, bytes_max)?,
        ));
    }
    Ok(StoreReadOutcome { fits: true, next })
}
