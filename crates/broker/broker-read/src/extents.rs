//! Describes the logs of a topic in leader mode, for counting the records between offsets.

use std::sync::Arc;

use broker_partitions::replica::Replica;
use broker_partitions::topic::Topic;
use broker_topics::log_extent::LogExtent;
use model::{Offset, PartitionIndex};

use crate::ReadService;
use crate::rpc::{self, LogExtents};

impl ReadService {
    /// Describes the logs that `offsets` names, with exact counts from those offsets.
    pub async fn exact_extents(
        &self,
        topic: &Topic,
        mut offsets: Vec<(PartitionIndex, Offset)>,
    ) -> LogExtents {
        offsets.sort_unstable();
        offsets.dedup();
        let (mut local, mut remote) = (Vec::new(), Vec::new());
        for (index, _) in offsets.chunk_by(|a, b| a.0 == b.0).filter_map(<[_]>::first) {
            match topic.complete_replica(*index) {
                Some(replica) => local.push(replica),
                None => remote.push(*index),
            }
        }
        let mut logs = rpc::log_extents_from(&self.remote, topic.id, remote, &offsets).await;
        let local = self.local_extents(local, &offsets).await;
        logs.extend(local.into_iter().map(|it| (it.index, Ok(it))));
        logs
    }

    /// `offsets` is sorted.
    pub(crate) async fn local_extents(
        &self,
        replicas: Vec<Arc<Replica>>,
        offsets: &[(PartitionIndex, Offset)],
    ) -> Vec<LogExtent> {
        let mut logs = Vec::with_capacity(replicas.len());
        for replica in replicas {
            let index = replica.id.index;
            let own = offsets
                .iter()
                .skip(offsets.partition_point(|it| it.0 < index));
            let own = own
                .take_while(|it| it.0 == index)
                .map(|(_, at)| *at)
                .collect();
            logs.push(self.topics.exact_extent(&replica, own).await);
        }
        logs
    }
}
