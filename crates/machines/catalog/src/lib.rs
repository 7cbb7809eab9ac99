//! What a cluster agrees on: its nodes, its topics and where each partition is, its users and what they
//! may do. A pure state machine: every node applies the same commands in the same order and holds the
//! same [`Catalog`].
//!
//! Pure: no clock, no randomness, no input or output; what a command needs of these, it carries.
//!
//! Where to start: [`Command`] is everything that can happen, [`Catalog::apply`] is what follows.

#![no_std]

extern crate alloc;

mod access;
mod admit;
mod apply;
mod codec;
mod command;
mod guard;
mod load;
mod node;
mod provisional;
mod reads;
mod recovery;
mod refusal;
mod succession;
mod topic;
mod touched;
mod version;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;

use load::Loads;
use model::{ClusterId, NodeId, Slot, TopicId};
use touched::Touched;

pub use access::{ANONYMOUS, AclEntry, EVERYBODY, Effect, Operation, Resource, User};
pub use admit::Claim;
pub use codec::{decode_result, encode_result};
pub use command::{Command, Outcome, PartitionChange, Registration};
pub use guard::{Basis, Guarded};
pub use load::Load;
pub use node::{Addresses, Node, NodeState, RaftId};
pub use provisional::ProvisionalTopic;
pub use refusal::Refusal;
pub use succession::Succession;
pub use topic::{CopyChanges, CopySettings, PartitionState, Topic, TopicChanges, TopicSettings};
pub use version::{NEWEST_VERSION, new_boot_id};
pub use wire::codec::DecodeError;

/// Maps and sets that grow with the topics. A clone shares all entries, and a change after it copies only the path to
/// the entry: making a topic costs the same whether there are ten others or a hundred thousand.
type Map<K, V> = rpds::RedBlackTreeMapSync<K, V>;
type Set<T> = rpds::RedBlackTreeSetSync<T>;

/// All that the cluster has agreed on. Cloning copies a handful of pointers. The next change copies the small maps
/// (`Arc`) that it touches as a whole, and a few entries of the large ones.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Catalog {
    cluster: Option<ClusterId>,
    /// Grows by one with every command that changed anything.
    revision: u64,
    nodes: Arc<BTreeMap<NodeId, Arc<Node>>>,
    /// Ids that were removed, with the slot they held. They never come back.
    removed: Arc<BTreeMap<NodeId, Slot>>,
    topics: Map<Arc<str>, Arc<Topic>>,
    /// The same topics.
    topics_by_id: Map<TopicId, Arc<Topic>>,
    /// How much they put on each node.
    loads: Arc<Loads>,
    /// Identities of topics that were deleted. None is used again.
    deleted: Set<TopicId>,
    next_slot: u32,
    next_producer_id: u64,
    users: Arc<BTreeMap<String, Arc<User>>>,
    acls: Arc<BTreeSet<AclEntry>>,
    /// The newest version of commands and messages that all nodes understand; 0 for the first.
    version: u8,
    /// What was set for the copies of topics; only of those for which anything was.
    copies: Map<TopicId, CopySettings>,
    /// What came after topics that have changed their mode.
    successions: Map<TopicId, Arc<Succession>>,
    /// The other way round: which topic came before.
    preceded: Map<TopicId, TopicId>,
    /// Topics that keep only the newest record of each key.
    compacted: Set<TopicId>,
    /// Gossiped topics whose batches are signed. An id may come before its topic.
    signed: Set<TopicId>,
    /// What nodes sign with, by slot. Older keys stay: what they signed may still be there.
    keys: Arc<BTreeSet<(Slot, PublicKey)>>,
    /// Which topics the last commands have changed.
    touched: Touched,
}

/// What an Ed25519 signature is checked with.
pub type PublicKey = [u8; 32];
