//! The leader side of replication.
//!
//! A follower has one request in flight per lane. Each request carries the durable end offsets of its replicas, which
//! acknowledge the previous response.

mod session;

use std::sync::Arc;
use std::time::Duration;

use broker_api::deadline;
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::replica::{Replica, bytes_of};
use broker_remote::PartitionEpoch;
use model::limits::{FETCH_BYTES_MAX, PEER_FETCH_WAIT_MAX};
use model::{NodeId, TopicId};
use seglog::{ReadError, Store};
use tokio::time::sleep_until;

pub(crate) use self::session::Followers;
use self::session::{FetchSession, SessionReplicas};
use super::Replication;
use crate::message::{
    ChangedReplica, FetchSessionId, FollowedReplica, FollowerAction, FollowerLog, ReplicaUpdate,
};

struct StoreRead {
    fits: bool,
    next: Option<FollowerAction>,
}

impl Replication {
    /// Serves a replication fetch. Responds once any replica has an update, or after `wait`. Returns `None` if the
    /// session is unknown.
    pub(crate) async fn serve_follow(
        self: &Arc<Self>,
        from: NodeId,
        session: FetchSessionId,
        (copies, moved): (Vec<FollowedReplica>, &[ChangedReplica]),
        max_bytes: u32,
        wait: Duration,
        memory: &mut ResponseMemory,
    ) -> Option<Vec<ReplicaUpdate>> {
        let follower = self
            .followers
            .session(from, session, copies, self.node.now())?;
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
        copies.acknowledge(moved, self.node.now());
        let mut is_late = false;
        loop {
            // Created before the check, so that no notification is missed.
            let written = self.topics.shared.written.notified();
            copies.take_added(follower);
            copies.find(|asked| self.led_in(asked.topic, asked.partition));
            let updates = copies.with_updates();
            if !updates.is_empty() {
                memory.take(&self.node.budget, max_bytes).await;
                let node = follower.signal.follower;
                let mut parts = self.next_parts(&mut copies, node, updates, max_bytes).await;
                if !parts.is_empty() {
                    parts.extend(copies.commits());
                    return parts;
                }
            }
            if is_late || self.node.is_closed() {
                return copies.commits();
            }
            tokio::select! {
                biased;
                () = follower.signal.wake.notified() => {}
                () = written, if !copies.are_all_asleep() => {}
                () = sleep_until(deadline) => is_late = true,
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
                    parts.extend(entry.part(place, FollowerAction::Batches(batches)));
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
                    && let Some(FollowerAction::Batches(batches)) = &read.next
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
        if let Some(next) = FollowerAction::of(joint) {
            let next = Some(next);
            return Ok(StoreRead { fits: false, next });
        }
    }
    let mut next = None;
    if replica.synced_end() > extent.end && bytes_max > 0 {
        // The follower's end may precede the log start, if that lies inside a partly deleted batch.
        let from = extent.end.max(replica.start());
        next = Some(FollowerAction::Batches(
            store.read(replica.id, from, bytes_max)?,
        ));
    }
    Ok(StoreRead { fits: true, next })
}
