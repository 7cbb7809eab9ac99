//! Keeps a consumer's leave from being undone by its earlier polls.
//!
//! Requests can overtake each other on their way to the coordinator, and a poll of an unknown consumer joins the group.
//! So the client's node numbers the requests, and the coordinator remembers the numbers of its latest leaves.

use std::collections::VecDeque;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use broker_remote::codec::RpcFormat;
use groups::{GroupName, InstanceId};
use model::{NodeId, Timestamp};

/// The number of leaves that a coordinator remembers. Each takes 32 bytes.
const LEAVES_MAX: usize = 1024;

/// The position of a request among those that one node has received from its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestOrder {
    node: NodeId,
    /// The time at which the node started, and with it the sequence.
    started: Timestamp,
    sequence: u64,
}

wire::coded! { RpcFormat:
    struct RequestOrder { node, started, sequence }
}

/// Numbers the group requests of this node's clients.
#[derive(Debug)]
pub(crate) struct RequestCounter {
    node: NodeId,
    started: Timestamp,
    next: AtomicU64,
}

/// The latest leaves at one coordinator, each with a hash of the group's and the consumer's name.
#[derive(Debug, Default)]
pub(crate) struct RecentLeaves(VecDeque<(u64, RequestOrder)>);

impl RequestOrder {
    /// Returns true if one node has received both requests, and this one first.
    fn precedes(self, other: Self) -> bool {
        self.node == other.node && self.started == other.started && self.sequence < other.sequence
    }
}

impl RequestCounter {
    pub(crate) const fn new(node: NodeId, started: Timestamp) -> Self {
        Self {
            node,
            started,
            next: AtomicU64::new(0),
        }
    }

    pub(crate) fn next(&self) -> RequestOrder {
        RequestOrder {
            node: self.node,
            started: self.started,
            sequence: self.next.fetch_add(1, Relaxed),
        }
    }
}

impl RecentLeaves {
    pub(crate) fn record(&mut self, group: &GroupName, consumer: &InstanceId, leave: RequestOrder) {
        if self.0.len() == LEAVES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((hash(group, consumer), leave));
    }

    /// Returns true if the consumer has asked to leave after it made `request`.
    pub(crate) fn has_left_since(
        &self,
        group: &GroupName,
        consumer: &InstanceId,
        request: RequestOrder,
    ) -> bool {
        let names = hash(group, consumer);
        let mut leaves = self.0.iter();
        leaves.any(|(left, leave)| *left == names && request.precedes(*leave))
    }
}

fn hash(group: &GroupName, consumer: &InstanceId) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one((group.as_str(), consumer.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counter(node: u16, started_ms: i64) -> RequestCounter {
        RequestCounter::new(NodeId(node), Timestamp::from_millis(started_ms).unwrap())
    }

    #[test]
    fn a_leave_bars_only_earlier_requests_of_its_consumer_on_its_node() {
        let group = "g".parse().unwrap();
        let [consumer, other] = ["one", "other"].map(|it| it.parse::<InstanceId>().unwrap());
        let requests = counter(1, 1_000);
        let mut leaves = RecentLeaves::default();

        let earlier = requests.next();
        leaves.record(&group, &consumer, requests.next());

        assert!(leaves.has_left_since(&group, &consumer, earlier));
        assert!(!leaves.has_left_since(&group, &other, earlier));
        assert!(!leaves.has_left_since(&group, &consumer, requests.next()));

        let on_another_node = counter(2, 1_000).next();
        assert!(!leaves.has_left_since(&group, &consumer, on_another_node));
        let after_a_restart = counter(1, 500).next();
        assert!(!leaves.has_left_since(&group, &consumer, after_a_restart));
    }
}
