//! Everything that can happen to a catalog.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{
    BootId, ClusterId, Incarnation, LeaderEpoch, Mode, NodeId, Offset, PartitionId, Site, Slot,
    StorageId, Timestamp, TopicId, TopicName,
};

use crate::{
    AclEntry, Addresses, CopyChanges, Guarded, NodeState, PublicKey, RaftId, Topic, TopicChanges,
    TopicSettings, User,
};

/// What somebody asks the cluster to agree on. Carries every choice that is not the catalog's: times,
/// identities and what was seen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Begins a cluster. Only ever the first command.
    Found {
        /// Its permanent id.
        cluster: ClusterId,
    },
    /// A node has started, for the first time or again.
    Register(Registration),
    /// The controller believes a node to be down, or up again. Refused when the node has been
    /// registered again since.
    Fence {
        /// Which.
        id: NodeId,
        /// The start that was observed.
        incarnation: Incarnation,
        /// What is believed.
        fenced: bool,
    },
    /// A node may hold everything, or nothing new.
    SetNodeState {
        /// Which.
        id: NodeId,
        /// What it may hold.
        state: NodeState,
    },
    /// A node is gone for good; its id never comes back. Refused while it holds a partition, unless
    /// the loss is accepted.
    RemoveNode {
        /// Which.
        id: NodeId,
        /// Partitions that only it holds may be lost: they get a new, empty home.
        lose_partitions: bool,
    },
    /// The data directory of a node is lost: the next registration of its id may bring another one.
    /// Refused when the node has been registered again since.
    ForgetDisk {
        /// Which.
        id: NodeId,
        /// The last start from that directory.
        incarnation: Incarnation,
        /// Partitions that only it holds may be lost: they start over, empty, on the new disk.
        lose_partitions: bool,
    },
    /// Makes a topic; its partitions are placed on active, unfenced nodes.
    CreateTopic {
        /// Its identity, drawn by who asks.
        id: TopicId,
        /// Its name.
        name: TopicName,
        /// How many partitions, within the limits.
        partitions: u32,
        /// How many copies of each.
        replication_factor: u16,
        /// Its promise.
        mode: Mode,
        /// What is set.
        settings: TopicSettings,
        /// When.
        created: Timestamp,
        /// All partitions on this node: for records that lie there already.
        home: Option<NodeId>,
    },
    /// Removes a topic permanently.
    DeleteTopic {
        /// Which: another of the same name is left alone.
        id: TopicId,
    },
    /// Marks the id of a provisional topic as deleted, so that the topic is never adopted. Has no effect if it was adopted
    /// first.
    DiscardTopic {
        /// The id of the provisional topic.
        id: TopicId,
    },
    /// Changes settings.
    ConfigureTopic {
        /// Which.
        id: TopicId,
        /// What is to change.
        changes: TopicChanges,
    },
    /// Changes how many copies a topic has, and how many of them must be in sync.
    ConfigureCopies {
        /// Which.
        id: TopicId,
        /// What is to change.
        changes: CopyChanges,
    },
    /// Keeps only the newest record of each key of a topic, or all again.
    Compact {
        /// Which.
        id: TopicId,
        /// Whether older ones go.
        is_on: bool,
    },
    /// Has the batches of a gossiped topic signed by the nodes that write them. Comes before the topic is made, so that
    /// none is without; or takes that back.
    Sign {
        /// Which.
        id: TopicId,
        /// Whether they are signed.
        is_on: bool,
    },
    /// Adds a key that a node signs with.
    AddKey {
        /// Whose.
        id: NodeId,
        /// Which.
        key: PublicKey,
    },
    /// Another leader, or another ISR, of a partition.
    AlterPartition {
        /// Which.
        partition: PartitionId,
        /// The state that was seen; refused if it has changed since.
        expected_epoch: u64,
        /// The new leader; must be in the new ISR.
        leader: Option<NodeId>,
        /// The new ISR; a part of the replicas.
        isr: Vec<NodeId>,
    },
    /// Makes a topic with its copies on these nodes.
    PlaceTopic {
        /// Its identity, drawn by who asks.
        id: TopicId,
        /// Its name.
        name: TopicName,
        /// For each partition the nodes that keep copies, the home first.
        places: Vec<Vec<NodeId>>,
        /// How many copies it is to have; without, as many as the controller gives to topics that do not say.
        copies: Option<u16>,
        /// Its promise.
        mode: Mode,
        /// What is set.
        settings: TopicSettings,
        /// When.
        created: Timestamp,
    },
    /// Changes who keeps copies of partitions, who is in sync and who leads. A partition that is not as the
    /// caller has seen it any more is passed over.
    ChangePartitions {
        /// Each partition once.
        changes: Vec<PartitionChange>,
    },
    /// Another topic takes the name of one, and goes on in another mode.
    SwitchMode {
        /// Which.
        id: TopicId,
        /// The identity of the other, drawn by who asks.
        next: TopicId,
        /// Its promise.
        mode: Mode,
        /// For each of its partitions the nodes that keep copies, the home first.
        places: Vec<Vec<NodeId>>,
        /// When.
        at: Timestamp,
    },
    /// A partition of a topic that was succeeded takes nothing more, and all of it is committed.
    ClosePartition {
        /// Which.
        partition: PartitionId,
        /// The epoch of the leader that says so.
        leader_epoch: LeaderEpoch,
        /// One past its last record.
        end: Offset,
    },
    /// All nodes understand commands and messages of this version.
    RaiseVersion {
        /// Which.
        version: u8,
    },
    /// Takes this many producer ids that nobody else gets.
    TakeProducerIds {
        /// At least 1.
        count: u32,
    },
    /// Adds or changes a user.
    PutUser(User),
    /// Removes a user.
    DeleteUser {
        /// Whom.
        name: String,
    },
    /// Adds or changes a user, unless another change came first.
    SwapUser {
        /// The user from now on.
        user: User,
        /// The credential that was seen; none for a new user.
        before: Option<Vec<u8>>,
    },
    /// Removes a user together with its rules.
    RemoveUser {
        /// Whom.
        name: String,
        /// Whether the cluster may be left without users, and so open to everybody.
        may_be_last: bool,
    },
    /// Adds a rule.
    PutAcl(AclEntry),
    /// Removes a rule.
    DeleteAcl(AclEntry),
    /// A client's command, which is refused if the users or rules that authorized it have changed.
    Guarded(Guarded),
}

/// How a partition is to be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionChange {
    /// Which.
    pub partition: PartitionId,
    /// The state that was seen.
    pub expected_epoch: u64,
    /// The nodes that keep copies, the home first.
    pub replicas: Vec<NodeId>,
    /// Those of them that have everything. One of those before must be among them.
    pub isr: Vec<NodeId>,
    /// The leader; must be in the ISR.
    pub leader: Option<NodeId>,
}

/// A node that has started tells who it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registration {
    /// The id it has or wants; without one it gets the lowest that is free in `site`.
    pub id: Option<NodeId>,
    /// Where it may get an id.
    pub site: Site,
    /// Its data directory.
    pub storage: StorageId,
    /// This start.
    pub boot: BootId,
    /// The starts that it knows to have come before: the last one that was confirmed, and the last one
    /// tried. Must hold the registered one, or this is an old copy of the directory.
    pub known_boots: Vec<BootId>,
    /// Where it is.
    pub addresses: Addresses,
    /// What breaks together.
    pub rack: Option<String>,
    /// Whether the present holder of the id is alive, as the controller sees it when it takes the
    /// request; set by the controller.
    pub holder_is_alive: bool,
    /// When; set by the controller.
    pub at: Timestamp,
}

/// What came of a command that was taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// Nothing more to say.
    Done,
    /// The node is registered.
    Registered {
        /// The cluster.
        cluster: ClusterId,
        /// Its id.
        id: NodeId,
        /// How the consensus knows it.
        raft_id: RaftId,
        /// Its slot.
        slot: Slot,
        /// Its registrations so far.
        incarnation: Incarnation,
    },
    /// The topic as it is now.
    Topic(Arc<Topic>),
    /// Producer ids `first..first + count`.
    ProducerIds {
        /// The first.
        first: u64,
        /// How many.
        count: u32,
    },
}
