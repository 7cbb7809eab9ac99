//! The bounds of a follower's logs, as it reports them to their leader.

use std::sync::Arc;

use broker_partitions::replica::Replica;
use model::Offset;
use replica::LogEnd;
use seglog::{ReadError, StoreError};
use sorted::SortedSet;

use super::FollowerReplica;
use crate::Replication;
use crate::message::{ChangedReplica, FollowedReplica, FollowerLog};

impl Replication {
    /// Returns the log bounds of the replicas at these session indexes. Repairs an unreadable log end first.
    pub(super) async fn extents_of(
        &self,
        replicas: &Arc<Vec<FollowerReplica>>,
        places: &SortedSet<usize>,
    ) -> Result<Vec<(usize, FollowerLog)>, String> {
        let extent = |copy: &FollowerReplica, LogEnd { end, epoch }| FollowerLog {
            start: copy.replica.start(),
            end,
            last_epoch: epoch,
        };

        // Avoid the disk if the end of every log is known in memory.
        let in_memory = places.iter().map(|place| {
            let copy = replicas.get(*place)?;
            Some((*place, extent(copy, copy.replica.known_tip()?)))
        });
        if let Some(extents) = in_memory.collect::<Option<Vec<_>>>() {
            return Ok(extents);
        }

        loop {
            let replicas = Arc::clone(replicas);
            let places = places.clone();
            let read = self.node.on_disk(move |store| {
                let listed = places
                    .into_iter()
                    .filter_map(|place| Some((place, replicas.get(place)?)));
                let extents = listed.map(|(place, copy)| match copy.replica.tip(store) {
                    Ok(tip) => Ok((place, extent(copy, tip))),
                    Err(error) => Err((Arc::clone(&copy.replica), error)),
                });
                extents.collect::<Result<Vec<_>, _>>()
            });

            match read.await.map_err(|error| error.to_string())? {
                Ok(extents) => return Ok(extents),
                Err((replica, ReadError::Damaged { at, .. })) => {
                    self.repair_end(replica, at).await?;
                }
                Err((_, error)) => return Err(error.to_string()),
            }
        }
    }

    /// Repairs the damaged end of a replica. If no other replica has the damaged records, truncates the log before
    /// them. A replica in the ISR is never truncated in this way, because it could be elected leader.
    async fn repair_end(&self, replica: Arc<Replica>, at: Offset) -> Result<(), String> {
        if self.repair(replica.id, at).await {
            return Ok(());
        }
        let catalog = self.node.catalog();
        let state = catalog.partition(replica.id);
        if state.is_none_or(|state| state.isr.contains(&self.node.id())) {
            return Err(format!("the end of {} is damaged", replica.id));
        }
        let epoch = replica.leader_epoch();
        self.node
            .try_on_disk(move |store| {
                let damage = store.damage_around(replica.id, at);
                let damage = damage.map_err(|error| StoreError::Damaged(error.to_string()))?;
                replica.truncate_before(store, epoch, damage.start)
            })
            .await
    }
}

pub(super) fn listed(
    replicas: &[FollowerReplica],
    extents: &[(usize, FollowerLog)],
) -> Vec<FollowedReplica> {
    let following =
        |(copy, (_, extent)): (&FollowerReplica, &(usize, FollowerLog))| FollowedReplica {
            topic: copy.replica.id.topic,
            partition: copy.partition(),
            extent: *extent,
        };
    replicas.iter().zip(extents).map(following).collect()
}

pub(super) fn moved(extents: &[(usize, FollowerLog)]) -> Vec<ChangedReplica> {
    let moved = extents.iter().filter_map(|(place, extent)| {
        Some(ChangedReplica {
            place: u32::try_from(*place).ok()?,
            extent: *extent,
        })
    });
    moved.collect()
}
