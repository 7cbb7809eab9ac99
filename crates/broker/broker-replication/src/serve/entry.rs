//! One replica in a follower's fetch session.

use std::sync::Arc;

use broker_partitions::replica::Replica;
use broker_partitions::replica::idle::{FetchSessionSignal, SleepingReplica};
use model::{Instant, NodeId, Offset};
use seglog::ReadError;
use wire::Batch;

use super::StoreReadOutcome;
use crate::message::{FollowedReplica, FollowerAction, FollowerLog, ReplicaUpdate};

/// The leader's view of one replica of the follower.
#[derive(Debug)]
pub(super) struct SessionReplica {
    pub(super) asked: FollowedReplica,
    /// The local replica, while this node leads it in the requested epoch.
    pub(super) replica: Option<Arc<Replica>>,
    /// True once the follower's log is known to be a prefix of the leader's.
    pub(super) fits: bool,
    /// True if reading the leader's log failed during this request.
    pub(super) is_unreadable: bool,
    /// True while the replica belongs to the bulk lane.
    pub(super) is_bulk: bool,
    /// True if the last batches that the follower was sent were large, so that the next ones probably are too.
    pub(super) was_large: bool,
    /// The start offset and high watermark last sent to the follower.
    pub(super) last_sent: (Offset, Offset),
}

impl SessionReplica {
    pub(super) const fn new(asked: FollowedReplica) -> Self {
        Self {
            last_sent: (asked.extent.start, Offset::ZERO),
            asked,
            replica: None,
            fits: false,
            is_unreadable: false,
            is_bulk: false,
            was_large: false,
        }
    }

    pub(super) fn acknowledge(&self, node: NodeId, now: Instant) {
        let Some(partition) = self.replica.as_ref().filter(|_| self.fits) else {
            return;
        };
        let FollowerLog { start, end, .. } = self.asked.extent;
        partition.follower_synced(node, self.asked.partition.epoch, start..end, now);
    }

    pub(super) fn sleep(&self, session: &Arc<FetchSessionSignal>, place: usize) -> bool {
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

    pub(super) fn has_update(&self) -> bool {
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

    /// Returns the next batches from memory, or `None` if they must be read from the store.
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
        node: NodeId,
        read: Result<StoreReadOutcome, ReadError>,
        now: Instant,
    ) -> Option<FollowerAction> {
        match read {
            Ok(StoreReadOutcome { fits, next }) => {
                let is_new = fits && !self.fits;
                self.fits = fits;
                if is_new {
                    self.acknowledge(node, now);
                }
                let updates = self
                    .has_new_start()
                    .then(|| FollowerAction::Batches(Vec::new()));
                next.or(updates)
            }
            // The topic was deleted.
            Err(ReadError::NoPartition) => {
                self.replica = None;
                self.is_unreadable = true;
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
        // Check the epoch after the read, because batches of a later epoch may not continue the follower's log.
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
