//! Consumer groups: the driver of the coordinator state machine in the `groups` crate.
//!
//! As in Kafka, a group's name hashes to a partition of the internal topic `__groups`, whose leader is the group's
//! coordinator. The coordinator restores its groups from that partition, and persists their state there.

mod admin;
mod ahead;
mod before_topic;
mod beginning;
mod carrying;
mod commit;
mod coordinator;
mod coordinators;
mod error;
mod former;
mod growth;
mod handover;
mod hindrance;
mod list;
mod log;
mod member;
mod member_commit;
mod poll;
mod progress;
mod route;
mod shared;
mod slot;
mod stand_in;
mod task;
#[cfg(test)]
mod tests;
mod visits;

use std::sync::Arc;

pub(crate) use self::carrying::{carry_over, old_log};
pub(crate) use self::coordinators::Coordinators;
pub(crate) use self::log::GROUPS_TOPIC;
pub(crate) use self::member::check_name;
pub(crate) use self::progress::Progress;
pub use self::progress::reread_progress;
pub(crate) use self::stand_in::STAND_IN;
pub(crate) use self::visits::Visits;
use crate::gossip::Gossip;
use crate::node::Node;
use crate::read::Reading;
use crate::remote::Remote;
use crate::replicate::Replication;
use crate::topics::Topics;

/// The service that coordinates local groups and routes requests for other groups to their coordinators.
#[derive(Debug)]
pub(crate) struct Groups {
    node: Arc<Node>,
    remote: Remote,
    topics: Arc<Topics>,
    replication: Arc<Replication>,
    gossip: Arc<Gossip>,
    read: Arc<Reading>,
    pub(crate) coordinators: Coordinators,
    progress: Arc<Progress>,
    /// Recent activity of the consumers connected to this node.
    pub(crate) visits: Visits,
}

impl Groups {
    pub(crate) fn new(
        node: Arc<Node>,
        remote: Remote,
        topics: Arc<Topics>,
        replication: Arc<Replication>,
        gossip: Arc<Gossip>,
        read: Arc<Reading>,
    ) -> Arc<Self> {
        Arc::new(Self {
            coordinators: Coordinators::default(),
            progress: Arc::new(Progress::new(Arc::clone(&gossip.progress_changed))),
            visits: Visits::default(),
            node,
            remote,
            topics,
            replication,
            gossip,
            read,
        })
    }
}
