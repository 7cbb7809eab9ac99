//! Users, and rules for what they may do. The crate `login` says what credentials and rules mean.

use alloc::string::String;
use alloc::vec::Vec;

/// The principal of rules for every user that has logged in.
pub const EVERYBODY: &str = "*";
/// The principal of rules for clients that have not logged in.
pub const ANONYMOUS: &str = "anonymous";

/// A user of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// The name; see [`model::limits`] for its length.
    pub name: String,
    /// Keys and hashes that check a login. Never a password or a token.
    pub credential: Vec<u8>,
}

/// A rule: whether a principal may apply an operation to a resource.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclEntry {
    /// A user's name, [`EVERYBODY`] or [`ANONYMOUS`].
    pub principal: String,
    /// What they do.
    pub operation: Operation,
    /// To what.
    pub resource: Resource,
    /// Whether they may.
    pub effect: Effect,
}

/// What a client does. The names are Kafka's, except for `Admin`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    /// Read a topic's records; join a group and commit for it.
    Read,
    /// Publish to a topic, which creates it if the node creates topics automatically.
    Write,
    /// In rules only: everything but reading and writing.
    Admin,
    /// Create a topic. On the cluster: any topic.
    Create,
    /// Delete a topic, its records, or a group.
    Delete,
    /// Change a topic or reset a group. On the cluster: change nodes, users and rules.
    Alter,
    /// See that it exists, and its state.
    Describe,
    /// See its settings.
    DescribeConfigs,
    /// Change its settings.
    AlterConfigs,
    /// Tell a node where other nodes are.
    ClusterAction,
    /// Get a producer id without naming a topic.
    IdempotentWrite,
    /// In rules only: everything.
    All,
}

/// What a rule is about. A name that ends with `*` stands for all names that begin so; `\*` is a literal star.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// The cluster itself.
    Cluster,
    /// Topics.
    Topic(String),
    /// Groups.
    Group(String),
    /// Ids of transactional producers.
    TransactionalId(String),
}

/// Whether a rule allows or forbids. One that forbids wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// They may.
    Allow,
    /// They may not.
    Deny,
}
