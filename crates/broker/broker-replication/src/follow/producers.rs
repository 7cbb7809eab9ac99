//! Fetches the leader's producer table, which a follower cannot rebuild from a log with deleted or compacted records.

use std::sync::Arc;

use broker_partitions::metadata::SavedProducers;
use broker_partitions::replica::Replica;
use broker_partitions::replica::producers::ProducerTable;
use model::{LeaderEpoch, NodeId, Offset};
use wire::Batch;

use crate::{Replication, rpc};

impl Replication {
    /// Fetches the producer table if `batches` may not be enough to rebuild it.
    pub(super) async fn learn_before_replicating(
        &self,
        (leader, epoch): (NodeId, LeaderEpoch),
        replica: &Arc<Replica>,
        batches: &[Batch],
        catches_up: bool,
    ) -> Result<(), String> {
        let Some(last) = batches.last() else {
            return Ok(());
        };
        let up_to = last.next_offset();
        if replica.lacks_producers(up_to, catches_up) {
            let at = replica.end();
            let from_leader = self.fetch_producers(leader, epoch, replica, at).await?;
            replica.learn_producers(from_leader, up_to);
        }
        Ok(())
    }

    /// Fetches the leader's table, and saves it as the snapshot for offset `at`. Returns `None` if the leader refuses
    /// the request.
    pub(super) async fn fetch_producers(
        &self,
        leader: NodeId,
        epoch: LeaderEpoch,
        replica: &Arc<Replica>,
        at: Offset,
    ) -> Result<Option<ProducerTable>, String> {
        let from_leader = rpc::producers(&self.remote, leader, replica.id, epoch).await?;
        let Some((table, up_to)) = from_leader else {
            return Ok(None);
        };
        let read =
            ProducerTable::decode(&table).ok_or("the leader sent an invalid producer table")?;
        if !read.is_empty() {
            let saved = SavedProducers {
                partition: replica.id,
                up_to: at,
                table: table.to_vec(),
            };
            let saved = self
                .node
                .metadata
                .run(move |db| db.save_producers(&[saved]));
            saved.await.map_err(|error| format!("{error:?}"))?;
            self.topics.has_producers(replica);
        }
        Ok(Some(read.complete_before(up_to)))
    }
}
