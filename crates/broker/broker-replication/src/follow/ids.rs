//! Prepares a follower for batches with message ids.

use std::sync::Arc;

use broker_partitions::replica::Replica;
use model::{LeaderEpoch, NodeId};

use crate::{Replication, rpc};

impl Replication {
    /// A follower that `catches_up` asks where the leader's window starts. It would otherwise take every old id in the
    /// log for a recent one.
    pub(super) async fn prepare_for_ids(
        &self,
        (leader, epoch): (NodeId, LeaderEpoch),
        replica: &Arc<Replica>,
        catches_up: bool,
    ) -> Result<(), String> {
        let noted = self.topics.note_ids(replica).await;
        noted.map_err(|error| error.to_string())?;
        if catches_up {
            let start = rpc::id_window_start(&self.remote, leader, replica.id, epoch);
            replica.skip_ids_before(start.await?);
        }
        Ok(())
    }
}
