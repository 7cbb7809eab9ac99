//! Fetches the leader's state of producers and message ids, which a follower cannot rebuild from a log with deleted or
//! compacted records.

use std::ops::Range;

use broker_partitions::metadata::SavedProducers;
use broker_partitions::replica::producers::ProducerTable;
use broker_remote::version::VERSION_OF_QUEUES;
use broker_remote::{CALL_TIMEOUT, unexpected};
use model::{NodeId, Offset};

use super::FollowerReplica;
use crate::Replication;
use crate::rpc::{Request, Response};

impl Replication {
    /// Fetches the leader's producer table, and saves its committed part as the snapshot. `missing` is the range from the local
    /// high watermark to the leader's. Returns `None` if the leader rejects the request.
    pub(super) async fn fetch_producers(
        &self,
        leader: NodeId,
        copy: &FollowerReplica,
        missing: Range<Offset>,
    ) -> Result<Option<ProducerTable>, String> {
        let topic = copy.replica.id.topic;
        let partition = copy.partition();
        let request = Request::Producers { topic, partition };
        let table = match self.remote.request(leader, 0, request, CALL_TIMEOUT).await {
            Ok(Response::Producers { table, .. }) => table,
            Err(error) if error.is_refusal() => return Ok(None),
            other => return Err(unexpected(leader, other).to_string()),
        };
        let read =
            ProducerTable::decode(&table).ok_or("the leader sent an invalid producer table")?;
        if !read.is_empty() {
            let saved = SavedProducers {
                partition: copy.replica.id,
                up_to: missing.start,
                table: read.encode(missing.end.max(missing.start)),
            };
            let metadata = &self.node.metadata;
            let saved = metadata.run(move |db| db.save_producers(&[saved])).await;
            saved.map_err(|error| format!("{error:?}"))?;
            self.topics.has_producers(&copy.replica);
        }
        Ok(Some(read))
    }

    /// Prepares a follower for batches with message ids. If it `catches_up`, it asks the leader where the window of unexpired
    /// ids starts. Otherwise it would mistake every old id in the log for a recent one.
    pub(super) async fn prepare_for_ids(
        &self,
        leader: NodeId,
        copy: &FollowerReplica,
        catches_up: bool,
    ) -> Result<(), String> {
        let noted = self.topics.note_ids(&copy.replica).await;
        noted.map_err(|error| error.to_string())?;
        if catches_up && self.node.cluster.catalog().version() >= VERSION_OF_QUEUES {
            let topic = copy.replica.id.topic;
            let partition = copy.partition();
            let request = Request::IdWindow { topic, partition };
            match self.remote.request(leader, 0, request, CALL_TIMEOUT).await {
                Ok(Response::IdWindow(start)) => copy.replica.skip_ids_before(start),
                other => return Err(unexpected(leader, other).to_string()),
            }
        }
        Ok(())
    }
}
