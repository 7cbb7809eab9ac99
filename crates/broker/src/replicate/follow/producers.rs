//! What producers have written, told by the leader: a copy cannot read it where records are gone from the log.

use std::sync::Arc;

use model::{LeaderEpoch, NodeId, Offset};
use wire::Batch;

use crate::metadata::SavedProducers;
use crate::replica::Replica;
use crate::replica::producers::ProducerTable;
use crate::replicate::Replication;

impl Replication {
    /// Learns what producers have written, if these batches may not tell all of it.
    pub(super) async fn learn_before_copying(
        &self,
        (leader, epoch): (NodeId, LeaderEpoch),
        replica: &Arc<Replica>,
        batches: &[Batch],
        catches_up: bool,
    ) -> Result<(), String> {
        let Some(last) = batches.last() else {
            return Ok(());
        };
        let up_to = last.header().last_offset.saturating_add(1);
        if replica.lacks_producers(up_to, catches_up) {
            let at = replica.end();
            let told = self.ask_producers(leader, epoch, replica, at).await?;
            replica.learn_producers(told, up_to);
        }
        Ok(())
    }

    /// Asks the leader, and notes its answer for a start of this node with a log that is committed up to `at`. `None`
    /// if the leader is of a version that does not tell.
    pub(super) async fn ask_producers(
        &self,
        leader: NodeId,
        epoch: LeaderEpoch,
        replica: &Arc<Replica>,
        at: Offset,
    ) -> Result<Option<ProducerTable>, String> {
        let told = self.remote.producers(leader, replica.id, epoch).await?;
        let Some((table, up_to)) = told else {
            return Ok(None);
        };
        let read = ProducerTable::decode(&table).ok_or("the leader's table of producers is odd")?;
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
        Ok(Some(read.told(up_to)))
    }
}
