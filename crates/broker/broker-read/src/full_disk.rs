//! Reads the records of a gossip topic from another node while this node's disk has no room for them.
//!
//! Every node acts as the leader of its replicas of origin logs, in epoch 0. So the requests for leaders work unchanged.

use broker_partitions::topic::Topic;
use broker_remote::PartitionEpoch;
use model::{LeaderEpoch, NodeId, Offset, PartitionIndex};

use crate::scan::resolved;
use crate::{ReadPurpose, ReadService, Scan};

/// An origin log, and the node from which a reader fetches it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RemoteLog {
    pub(crate) index: PartitionIndex,
    pub(crate) node: NodeId,
    /// The highest end offset that another node has reported.
    pub(crate) end: Offset,
}

impl ReadService {
    /// Returns the origin logs whose newest records must be read from another node.
    pub(crate) fn remote_logs(&self, topic: &Topic) -> Vec<RemoteLog> {
        if !self.node.headroom.is_reached() {
            return Vec::new();
        }
        let logs = topic.missing_tails().into_iter().filter_map(|tail| {
            Some(RemoteLog {
                index: tail.index,
                node: self.gossip.remote_source(&tail)?,
                end: tail.end,
            })
        });
        logs.collect()
    }

    /// Sets the logs that a scan fetches from other nodes: those whose local records it has read.
    pub(crate) fn choose_sources<O>(&self, scan: &mut Scan<O>) {
        // Kafka's clients read each origin log on the node that writes it.
        let mut logs = match scan.purpose {
            ReadPurpose::Peer | ReadPurpose::Chain => return,
            _ => self.remote_logs(&scan.topic),
        };
        logs.retain(|log| {
            let mut positions = scan.positions.iter().filter(|it| it.0 == log.index);
            positions.any(|(_, at)| has_read_local(&scan.topic, log.index, *at))
        });

        // Keep a live source, because a change cancels the fetches in flight.
        for log in &mut logs {
            let before = scan.sources.iter().find(|it| it.0 == log.index);
            let live = before.map(|it| it.1).filter(|it| self.node.is_up(*it));
            log.node = live.unwrap_or(log.node);
        }
        scan.sources = logs.iter().map(|it| (it.index, it.node)).collect();
    }
}

/// Returns true if the local replica of an origin log has no record at or after `position`.
pub(crate) fn has_read_local(topic: &Topic, index: PartitionIndex, position: Offset) -> bool {
    let replica = topic.replica(index);
    replica.is_none_or(|it| resolved(position, it.start(), it.end()) >= it.end())
}

/// Returns the address of an origin log in a request for a leader.
pub(crate) const fn origin_log(index: PartitionIndex) -> PartitionEpoch {
    let epoch = LeaderEpoch(0);
    PartitionEpoch { index, epoch }
}
