//! The commands that an edge node may propose. It may create its own topics, but has no administrative rights.

use alloc::vec::Vec;

use model::limits::BATCH_BYTES_MAX;
use model::{Mode, NodeId, Offset, PartitionId, TopicId, TopicName};

use super::rights::require;
use super::{EdgeRefusal, EdgeRights, is_edge_boot};
use crate::internal::{INTERNAL_TOPICS, PROGRESS_ID, is_reserved};
use crate::{
    AuthorizationBasis, Command, NEWEST_VERSION, OWN_PROPERTY_PREFIX, TopicCommand, TopicSettings,
};

/// The smallest `retention_bytes` with which an edge node may create an internal gossip topic.
const INTERNAL_BYTES_MIN: u64 = 4 << 20;

impl EdgeRights<'_> {
    /// Checks that the edge node may propose a command. Wrapping it in [`Command::Guarded`] grants no further rights,
    /// because the edge node computes the guard itself.
    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    pub fn check_command(self, command: &Command) -> Result<(), EdgeRefusal> {
        match command {
            Command::Guarded(guarded) => {
                // A guard contains a hash of the user's credential. Allow it only for users whose credentials the node
                // receives anyway. Otherwise the node could test guesses of a credential by seeing which are accepted.
                if let AuthorizationBasis::Account(user)
                | AuthorizationBasis::AccountAndRules(user) = &guarded.basis
                {
                    require(self.catalog.serves_user(self.node, user))?;
                }
                self.check_command(&guarded.command)
            }
            Command::WithCompanion(TopicCommand(command)) => self.check_command(command),
            Command::Register(registration) => {
                require(registration.id == Some(self.node) && is_edge_boot(registration.boot))
            }
            Command::AddKey { id, .. } => self.check_own(*id),
            // A hub that has become an edge node may fence itself at shutdown, and hand over its partitions.
            Command::Fence { id, fenced, .. } => require(*id == self.node && *fenced),
            Command::ChangePartitions { changes } => {
                require(changes.iter().all(|it| self.holds(it.partition)))
            }
            Command::TakeProducerIds { .. } => Ok(()),
            // Allow only a version that all nodes support, because a node stops when it sees an unknown version.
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
                // Refuse Hark's own properties, which could claim MQTT names or mark a restore.
                let mut names = new
                    .properties
                    .keys()
                    .filter(|it| *it != crate::CREATOR_PROPERTY);
                require(!names.any(|it| it.starts_with(OWN_PROPERTY_PREFIX)))?;
                self.check_places(&new.places)?;
                self.check_new_topic(new.id, &new.name)
            }
            // Neither command has an effect on an existing topic.
            Command::Sign { id, .. } | Command::DiscardTopic { id } => require(!is_reserved(*id)),
            Command::Compact { id, is_on } => require(*id == PROGRESS_ID && *is_on),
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
            | Command::WithholdUser { .. }
            | Command::SwapIssuer { .. }
            | Command::RemoveIssuer { .. }
            | Command::UpdateQuotas(_)
            | Command::Batch(_)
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
        let keeps_state = match mode {
            Mode::Leader => *settings == TopicSettings::default(),
            Mode::Gossip => {
                let retention_bytes = settings.retention_bytes.unwrap_or(u64::MAX);
                settings.retention.is_none()
                    && retention_bytes >= INTERNAL_BYTES_MIN
                    && settings.max_message_bytes == Some(BATCH_BYTES_MAX)
            }
        };
        require(INTERNAL_TOPICS.contains(&(id, name.as_str(), mode)) && keeps_state)
    }

    /// Checks that all replicas are on hubs. An edge node must not assign itself a replica, because a node with
    /// replicas is exempt from these restrictions (see `Catalog::limits_of`).
    fn check_places(self, places: &[Vec<NodeId>]) -> Result<(), EdgeRefusal> {
        self.check_hubs(places.iter().flatten())
    }

    fn check_hubs<'n>(
        self,
        mut nodes: impl Iterator<Item = &'n NodeId>,
    ) -> Result<(), EdgeRefusal> {
        require(nodes.all(|id| *id != self.node && !self.catalog.is_edge(*id)))
    }

    /// Checks that the node may report `end` as the final offset of a log.
    ///
    /// If the node may not write to the topic, it may only report its own origin log as empty. The hubs refuse its
    /// records, so with any other `end`, readers would wait for records that never arrive.
    fn check_close(self, partition: PartitionId, end: Offset) -> Result<(), EdgeRefusal> {
        if self.holds(partition) {
            return Ok(());
        }
        let topic = self.catalog.topic_by_id(partition.topic);
        let is_gossip = topic.is_some_and(|it| it.mode == Mode::Gossip);
        require(is_gossip && self.is_own_log(partition.index))?;
        if end == Offset::ZERO {
            Ok(())
        } else {
            self.check_topic_id(partition.topic)
        }
    }

    fn holds(self, partition: PartitionId) -> bool {
        let state = self.catalog.partition(partition);
        state.is_some_and(|it| it.is_held_by(self.node))
    }
}
