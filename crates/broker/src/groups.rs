//! Consumer groups: drives the pure coordinator.
//!
//! The internal topic `__groups` has the state of all groups. A group belongs to the partition that its
//! name hashes to, and the leader of that partition is its coordinator: it restores the groups from the
//! log, and writes there what it wants to keep.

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
use crate::read::ReadService;
use crate::remote::Remote;
use crate::replicate::Replication;
use crate::topics::Topics;

/// The consumer groups, whichever node coordinates them.
#[derive(Debug)]
pub(crate) struct Groups {
    node: Arc<Node>,
    remote: Remote,
    topics: Arc<Topics>,
    replication: Arc<Replication>,
    gossip: Arc<Gossip>,
    read: Arc<ReadService>,
    pub(crate) coordinators: Coordinators,
    progress: Arc<Progress>,
    /// The consumers that call this node.
    pub(crate) visits: Visits,
}

impl Groups {
    pub(crate) fn new(
        node: Arc<Node>,
        remote: Remote,
        topics: Arc<Topics>,
        replication: Arc<Replication>,
        gossip: Arc<Gossip>,
        read: Arc<ReadService>,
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
