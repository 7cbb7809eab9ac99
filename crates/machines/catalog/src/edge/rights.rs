//! The rights of an edge node at the hubs: it reads, writes and creates its topics, and administers nothing.
//!
//! A hub checks them before it proposes or serves a request. [`Catalog::apply`] does not, because all releases must apply
//! a log alike. See `docs/decisions/2027-01-02-untrusted-edge-nodes.md`.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use model::limits::BATCH_BYTES_MAX;
use model::{Mode, NodeId, Offset, PartitionId, PartitionIndex, TopicId, TopicName};
use thiserror::Error;

use super::confinement::covers;
use super::is_edge_boot;
use crate::{
    Catalog, Command, NEWEST_VERSION, OWN_PROPERTY_PREFIX, Refusal, Registration, TopicSettings,
};

/// Begins the fixed ids of Hark's own topics and local logs.
const RESERVED_PREFIX: &[u8] = b"hark-__";
const PROGRESS: &[u8; 16] = b"hark-__progress-";
/// The internal topics that any node creates at their first use.
const INTERNAL_TOPICS: [(&[u8; 16], &str, Mode); 6] = [
    (b"hark-__subscribe", "__subscriptions", Mode::Gossip),
    (PROGRESS, "__progress", Mode::Gossip),
    (b"hark-__groups-at", "__groups", Mode::Leader),
    (b"hark-__scheduled", "__scheduled", Mode::Leader),
    (b"hark-__transacts", "__transactions", Mode::Leader),
    (b"hark-__sessions-", "__hark_mqtt", Mode::Leader),
];
/// The smallest retention of an internal topic.
const INTERNAL_BYTES_MIN: u64 = 4 << 20;

/// The rights of one edge node in one catalog.
#[derive(Debug, Clone, Copy)]
pub struct EdgeRights<'a> {
    catalog: &'a Catalog,
    node: NodeId,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EdgeRefusal {
    #[error("an edge node may not do this; send the request to a hub")]
    HubOnly,
    #[error("the edge node is confined to other topics than '{0}'; send the request to a hub")]
    Topic(Box<TopicName>),
    /// The request does not show its topic, or the hub does not know that yet.
    #[error("the edge node is confined to other topics; send the request to a hub")]
    UnknownTopic,
}

impl From<EdgeRefusal> for Refusal {
    fn from(refusal: EdgeRefusal) -> Self {
        Self::Invalid(format!("{refusal}"))
    }
}

impl Catalog {
    pub const fn edge_rights(&self, node: NodeId) -> EdgeRights<'_> {
        EdgeRights {
            catalog: self,
            node,
        }
    }

    /// Returns the limits on a node's calls to brokers, or `None` for a hub. A former hub has none while it has replicas,
    /// because it still leads and coordinates. An unknown node may be an edge node.
    pub fn limits_of(&self, node: NodeId) -> Option<EdgeRights<'_>> {
        let known = self.node(node);
        let is_limited = known.is_none_or(|it| it.is_edge() && self.load(node).holds == 0);
        is_limited.then(|| self.edge_rights(node))
    }

    /// Refuses to register the id or the data directory of an edge node as a hub.
    pub fn check_role(&self, registration: &Registration) -> Result<(), Refusal> {
        let by_id = registration.id.and_then(|id| self.node(id));
        let mut known = by_id
            .into_iter()
            .chain(self.node_of_storage(registration.storage));
        match known.find(|it| it.is_edge() && !is_edge_boot(registration.boot)) {
            Some(edge) => Err(not_a_hub(edge.id)),
            None => Ok(()),
        }
    }
}

pub(crate) fn not_a_hub(id: NodeId) -> Refusal {
    Refusal::Invalid(format!(
        "node {id} is an edge node, and cannot become a hub; start it with --edge, or give the hub another id and an empty directory"
    ))
}

impl EdgeRights<'_> {
    pub const fn node(self) -> NodeId {
        self.node
    }

    pub fn is_confined(self) -> bool {
        self.catalog.confinement(self.node).is_some()
    }

    pub fn check_own(self, node: NodeId) -> Result<(), EdgeRefusal> {
        require(node == self.node)
    }

    /// Returns true for the index of the node's own origin logs.
    pub fn is_own_log(self, index: PartitionIndex) -> bool {
        let node = self.catalog.node(self.node);
        node.is_some_and(|it| it.slot.0 == index.0)
    }

    /// Checks that the node may read and write the records of a user topic.
    pub fn check_topic(self, name: &TopicName) -> Result<(), EdgeRefusal> {
        require(!name.is_internal())?;
        match self.catalog.confinement(self.node) {
            Some(patterns) if !patterns.iter().any(|it| covers(it, name)) => {
                Err(EdgeRefusal::Topic(Box::new(name.clone())))
            }
            _ => Ok(()),
        }
    }

    /// Like [`Self::check_topic`], for a topic or one of its predecessors.
    pub fn check_topic_id(self, id: TopicId) -> Result<(), EdgeRefusal> {
        require(!is_reserved(id))?;
        match self.catalog.topic_by_id(self.catalog.newest(id)) {
            Some(topic) => self.check_topic(&topic.name),
            None if self.catalog.is_deleted(id) => Ok(()),
            None => self.check_every_topic(),
        }
    }

    /// Checks that the node may create a user topic.
    pub fn check_new_topic(self, id: TopicId, name: &TopicName) -> Result<(), EdgeRefusal> {
        require(!is_reserved(id))?;
        self.check_topic(name)
    }

    /// Checks a request that may concern any topic.
    pub fn check_every_topic(self) -> Result<(), EdgeRefusal> {
        match self.is_confined() {
            true => Err(EdgeRefusal::UnknownTopic),
            false => Ok(()),
        }
    }

    /// Checks that the node may propose a command. A guard proves nothing here, because the node computes it itself.
    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    pub fn check_command(self, command: &Command) -> Result<(), EdgeRefusal> {
        match command {
            Command::Guarded(guarded) => self.check_command(&guarded.command),
            Command::Register(registration) => {
                require(registration.id == Some(self.node) && is_edge_boot(registration.boot))
            }
            Command::AddKey { id, .. } => self.check_own(*id),
            // A former hub fences itself at shutdown, and passes on its partitions.
            Command::Fence { id, fenced, .. } => require(*id == self.node && *fenced),
            Command::ChangePartitions { changes } => {
                require(changes.iter().all(|it| self.holds(it.partition)))
            }
            Command::TakeProducerIds { .. } => Ok(()),
            // A node stops at a version that it does not know.
            Command::RaiseVersion { version } => {
                let mut older = self.catalog.nodes_older_than(*version);
                require(*version <= NEWEST_VERSION && older.next().is_none())
            }
            Command::CreateTopic {
                id,
                name,
                mode,
                settings,
                preferred_leader,
                ..
            } => {
                self.check_hubs(preferred_leader.iter())?;
                self.check_creation(*id, name, *mode, settings)
            }
            Command::PlaceTopic {
                id,
                name,
                places,
                copies,
                mode,
                settings,
                ..
            } => {
                require(copies.is_none() || !name.is_internal())?;
                self.check_places(places)?;
                self.check_creation(*id, name, *mode, settings)
            }
            Command::DefineTopic(new) => {
                // These properties claim MQTT names, or mark a restore.
                let mut names = new
                    .properties
                    .keys()
                    .filter(|it| *it != crate::CREATOR_PROPERTY);
                require(!names.any(|it| it.starts_with(OWN_PROPERTY_PREFIX)))?;
                self.check_places(&new.places)?;
                self.check_new_topic(new.id, &new.name)
            }
            // Neither has an effect on a topic that exists.
            Command::Sign { id, .. } | Command::DiscardTopic { id } => require(!is_reserved(*id)),
            Command::Compact { id, is_on } => require(id.as_bytes() == PROGRESS && *is_on),
            Command::ClosePartition { partition, end, .. } => self.check_close(*partition, *end),
            Command::ClosePartitions { topic, ends } => ends.iter().try_for_each(|it| {
                let partition = PartitionId {
                    topic: *topic,
                    index: it.partition,
                };
                self.check_close(partition, it.end)
            }),
            Command::Found { .. }
            | Command::SetNodeState { .. }
            | Command::RemoveNode { .. }
            | Command::ForgetDisk { .. }
            | Command::ConfineNode { .. }
            | Command::MarkRolledBack(_)
            | Command::DeleteTopic { .. }
            | Command::ConfigureTopic { .. }
            | Command::ConfigureReplication { .. }
            | Command::UpdateTopic(_)
            | Command::AddPartitions { .. }
            | Command::AlterPartition { .. }
            | Command::SwitchMode { .. }
            | Command::JumpOffsets { .. }
            | Command::PutUser(_)
            | Command::DeleteUser { .. }
            | Command::SwapUser { .. }
            | Command::RemoveUser { .. }
            | Command::SwapIssuer { .. }
            | Command::RemoveIssuer { .. }
            | Command::UpdateQuotas(_)
            | Command::PutAcl(_)
            | Command::DeleteAcl(_) => Err(EdgeRefusal::HubOnly),
        }
    }

    fn check_creation(
        self,
        id: TopicId,
        name: &TopicName,
        mode: Mode,
        settings: &TopicSettings,
    ) -> Result<(), EdgeRefusal> {
        if !is_reserved(id) {
            return self.check_topic(name);
        }
        let is_it = |it: &(&[u8; 16], &str, Mode)| {
            it.0 == id.as_bytes() && it.1 == name.as_str() && it.2 == mode
        };
        let keeps_state = match mode {
            Mode::Leader => *settings == TopicSettings::default(),
            Mode::Gossip => {
                let retention_bytes = settings.retention_bytes.unwrap_or(u64::MAX);
                settings.retention.is_none()
                    && retention_bytes >= INTERNAL_BYTES_MIN
                    && settings.max_message_bytes == Some(BATCH_BYTES_MAX)
            }
        };
        require(INTERNAL_TOPICS.iter().any(is_it) && keeps_state)
    }

    /// A node that could assign itself a replica would count as a former hub.
    fn check_places(self, places: &[Vec<NodeId>]) -> Result<(), EdgeRefusal> {
        self.check_hubs(places.iter().flatten())
    }

    fn check_hubs<'n>(
        self,
        mut nodes: impl Iterator<Item = &'n NodeId>,
    ) -> Result<(), EdgeRefusal> {
        require(nodes.all(|id| *id != self.node && !self.catalog.is_edge(*id)))
    }

    /// Readers wait for the records before `end`, so a log that hubs do not accept may only be closed as empty.
    fn check_close(self, partition: PartitionId, end: Offset) -> Result<(), EdgeRefusal> {
        if self.holds(partition) {
            return Ok(());
        }
        let topic = self.catalog.topic_by_id(partition.topic);
        let is_gossip = topic.is_some_and(|it| it.mode == Mode::Gossip);
        require(is_gossip && self.is_own_log(partition.index))?;
        match end == Offset::ZERO {
            true => Ok(()),
            false => self.check_topic_id(partition.topic),
        }
    }

    fn holds(self, partition: PartitionId) -> bool {
        let state = self.catalog.partition(partition);
        state.is_some_and(|it| it.is_held_by(self.node))
    }
}

fn is_reserved(id: TopicId) -> bool {
    id.as_bytes().starts_with(RESERVED_PREFIX)
}

const fn require(is_allowed: bool) -> Result<(), EdgeRefusal> {
    match is_allowed {
        true => Ok(()),
        false => Err(EdgeRefusal::HubOnly),
    }
}
