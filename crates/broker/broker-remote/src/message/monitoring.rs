//! The parts of messages that report a node's statistics and the progress of its followers.

use std::time::Duration;

use broker_api::environment::Liveness;
use broker_api::{Calls, Counters, Link, NodeStats, Traffic};
use model::{NodeId, Offset, PartitionIndex};

use crate::codec::Rpc;

/// A follower's end offset, as last reported to its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerEnd {
    pub partition: PartitionIndex,
    pub node: NodeId,
    pub end: Offset,
    /// The time since the report.
    pub age: Duration,
}

wire::coded! { Rpc:
    struct FollowerEnd { partition, node, end, age }
    struct NodeStats { id, uptime, connections, partitions_led, counters, links }
    struct Link { node, liveness, round_trip, is_relayed }
    enum Liveness { 0 => Alive, 1 => Suspect, 2 => Down }
    struct Traffic { records, bytes }
    struct Calls { sent, failed, answered }
    struct Counters {
        published, publishes_failed, delivered, polls_waiting, bytes_in_flight, commits, logins_failed, calls,
        bytes_copied, bytes_copied_again
    }
}
