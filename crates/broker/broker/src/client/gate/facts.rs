//! The few queries that need no right.

use broker_api::error::{NodeError, TopicError};
use broker_api::{FOLLOWED_PARTITIONS_MAX, TopicSet};
use broker_gossip::SyncObstacle;
use broker_nodes::directory::{NodeIdSyntax, NodeNames};
use model::{ClusterId, Mode, NodeId, Timestamp, TopicName};
use seglog::Health;
use sorted::SortedMap;
use wire::cursor::Cursor;

use super::Client;
use crate::client::{Call, Operation, Resource};

#[derive(Debug, Clone)]
pub struct Readiness {
    pub health: Health,
    /// See [`NodeStatus::waits_for`](crate::NodeStatus::waits_for).
    pub waits_for: Option<String>,
    pub steps_aside: bool,
    pub has_majority: bool,
    /// True on an edge node, which is designed to keep serving while it is disconnected from its cluster.
    pub is_edge: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotReadyCause<'a> {
    StoreFailed(&'a str),
    /// The cluster has not registered this node since its process started. The text says what the node is waiting for.
    NotRegistered(&'a str),
    /// The disk hangs, and other nodes have taken over this node's work.
    DiskSlow,
    NoMajority,
}

impl Readiness {
    /// Returns the reason why the node is not ready, if any. A node with a full disk is ready, because it still serves
    /// reads.
    pub fn obstacle(&self) -> Option<NotReadyCause<'_>> {
        match (&self.health, &self.waits_for) {
            (Health::Failed(why), _) => Some(NotReadyCause::StoreFailed(why)),
            (_, Some(what)) if !self.is_edge => Some(NotReadyCause::NotRegistered(what)),
            _ if self.steps_aside => Some(NotReadyCause::DiskSlow),
            _ => (!self.has_majority && !self.is_edge).then_some(NotReadyCause::NoMajority),
        }
    }
}

impl Client {
    pub fn now(&self) -> Timestamp {
        self.services.node.time()
    }

    pub fn node(&self) -> NodeId {
        self.services.node.id()
    }

    pub fn cluster(&self) -> Option<ClusterId> {
        self.services.node.catalog().cluster()
    }

    /// Returns a warning if only some nodes encrypt their records.
    pub fn encryption_warning(&self) -> Option<String> {
        let nodes = self.services.node.catalog().unencrypted_nodes();
        nodes.map(|nodes| nodes.to_string())
    }

    /// Returns a warning if an unfinished restore is still hiding topics. Only callers who may see every topic get it.
    pub fn restore_warning(&self) -> Option<String> {
        let catalog = self.services.node.catalog();
        let mut hidden = catalog.topics_being_restored();
        let first = hidden
            .next()
            .filter(|_| self.has_all_rights() == Ok(true))?;
        let others = match hidden.count() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        Some(format!(
            "a restore is running or was interrupted, and hides the topic '{}'{others}. Repeat `hark restore` to \
             complete it, or give a topic up with `hark topic delete`",
            first.name
        ))
    }

    pub fn default_mode(&self) -> Mode {
        self.services.node.options.default_mode
    }

    pub fn addresses(&self) -> SortedMap<NodeId, String> {
        let nodes = self.services.node.cluster.overview().nodes.into_iter();
        let here = &self.services.node;
        let nodes = nodes.filter(|node| node.id == here.id() || !here.is_edge_link(node.id));
        let all = nodes.map(|node| (node.id, node.registered.addresses.http.clone()));
        SortedMap::from_iter(all.filter(|(_, address)| !address.is_empty()))
    }

    /// Returns the address that each node advertises for its extra client port number `index`, or `None` if it
    /// advertises none. Omits the nodes whose addresses are not known yet.
    pub fn listener_addresses(&self, index: usize) -> SortedMap<NodeId, Option<String>> {
        self.services.directory.listener_addresses(index)
    }

    pub fn node_names(&self) -> NodeNames {
        self.services.directory.names()
    }

    /// Returns the node with this id or name. Needs a valid login where one is required, because the error reveals the
    /// cluster's nodes.
    pub fn resolve_node(&self, text: &str, syntax: NodeIdSyntax) -> Result<NodeId, NodeError> {
        self.has_all_rights()?;
        self.node_names().resolve(text, syntax)
    }

    /// Resolves the node whose replicas a reader prefers; `.` is this node. Needs a valid login where one is required.
    pub fn resolve_replica(&self, text: &str) -> Result<NodeId, NodeError> {
        self.has_all_rights()?;
        match text {
            "." => Ok(self.services.node.id()),
            _ => self.node_names().resolve_known(text, NodeIdSyntax::Lenient),
        }
    }

    /// Waits until this node has applied every change of a topic that was acknowledged before this call. Needs a valid
    /// login where one is required.
    pub fn refresh_topics(&self) -> Call<'_, (), TopicError> {
        Box::pin(async {
            self.has_all_rights()?;
            self.services.topics.refresh().await
        })
    }

    pub fn readiness(&self) -> Readiness {
        let node = &self.services.node;
        Readiness {
            health: node.health(),
            waits_for: node.registration.waits_for(),
            steps_aside: node.steps_aside(),
            has_majority: node.cluster.overview().has_majority,
            is_edge: self.services.node.cluster.is_edge(),
        }
    }

    /// Checks that this node's replicas are in sync, so that the cluster can tolerate the failure of another node.
    /// Takes up to four seconds.
    pub fn check_in_sync(&self) -> Call<'_, (), SyncObstacle> {
        Box::pin(self.services.admin.check_in_sync())
    }

    /// Counts the partitions of a topic, to estimate the memory of a read. A door must not reveal the number.
    pub fn count_partitions(&self, topic: &TopicName) -> usize {
        let topic = self.services.topics.by_name(topic);
        topic.map_or(0, |it| it.partitions.len())
    }

    /// Counts the partitions that a read of several topics would follow.
    pub fn count_partitions_in(&self, set: &TopicSet) -> usize {
        let may_read = |name: &TopicName| self.may(Operation::Read, Resource::Topic(name));
        let topics = self.services.topics.matching(set, &may_read);
        let count: usize = topics.iter().map(|it| it.partitions.len()).sum();
        count.min(FOLLOWED_PARTITIONS_MAX)
    }

    /// Returns whether the cursor's topic still exists, possibly as the predecessor of a topic that changed its mode.
    pub fn has_topic(&self, cursor: &Cursor) -> bool {
        !self.services.topics.has_no_topic(cursor)
    }

    /// Returns whether a poll at this cursor may omit superseded records. That applies to a reader that began with a
    /// snapshot, which is the newest record of each key.
    pub fn filters_records(&self, cursor: &Cursor) -> bool {
        let has_leaders = || {
            let topic = self.services.topics.by_id(cursor.topic());
            topic.is_some_and(|it| it.needs_leaders())
        };
        cursor.is_in_snapshot() || cursor.snapshot().is_some() && !has_leaders()
    }
}
