//! What a door gets: the broker's operations, each behind one check of the caller's rights.
//!
//! The services are a private field of [`gate`], and only its `authorize` hands them out. An operation that forgets the
//! check does not compile.

mod cluster;
mod gate;
mod groups;
mod publish;
mod read;
mod topics;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use model::TopicName;
use tokio::time::Instant;

pub use self::cluster::Monitor;
pub use self::gate::{Client, Readiness};
pub use self::publish::TopicProducer;
use crate::error::Denied;

/// Who asks, from where, and until when.
#[derive(Debug, Clone, Default)]
pub struct Caller {
    /// Whose rights apply.
    pub principal: Principal,
    /// Where the connection comes from; `None` within the process.
    pub address: Option<SocketAddr>,
    /// What the client's program calls itself.
    pub agent: Option<Arc<str>>,
    /// Reads stop waiting for records at this time, and answer with what they have.
    pub deadline: Option<Instant>,
}

/// The identity that a door has established.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Principal {
    /// A client that has not logged in.
    #[default]
    Anonymous,
    /// The user of this name.
    User(Arc<str>),
}

/// What a caller wants to do. The names are Kafka's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Read a topic's records; join a group and commit for it.
    Read,
    /// Publish to a topic, which creates it if the node creates topics automatically. On the cluster: get a producer id.
    Write,
    /// See that it exists, its settings and its state. A policy should grant this with every other right, as Kafka does.
    Describe,
    /// Create it.
    Create,
    /// Change it.
    Alter,
    /// Delete it, or its records.
    Delete,
}

/// What an operation applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The cluster and its nodes.
    Cluster,
    /// One topic.
    Topic(&'a TopicName),
    /// One group.
    Group(&'a str),
}

/// Decides who may do what. It is asked for every call, so it must not block.
pub trait Policy: fmt::Debug + Send + Sync {
    /// Whether the principal may do this.
    fn allows(&self, principal: &Principal, operation: Operation, resource: Resource<'_>) -> bool;
}

/// Everybody may do everything.
#[derive(Debug, Clone, Copy)]
pub struct AllowAll;

/// An operation under way. Boxed, so that the broker's futures are compiled here and not again in each door.
pub type Call<'a, T, E> = BoxFuture<'a, Result<T, E>>;

impl Caller {
    /// Shortens a wait so that it ends by the deadline.
    fn limit(&self, wait: Duration) -> Duration {
        let left = |deadline: Instant| deadline.saturating_duration_since(Instant::now());
        self.deadline.map_or(wait, |it| left(it).min(wait))
    }
}

impl Policy for AllowAll {
    fn allows(&self, _: &Principal, _: Operation, _: Resource<'_>) -> bool {
        true
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Anonymous => f.write_str("an anonymous client"),
            Self::User(name) => write!(f, "user '{name}'"),
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "read",
            Self::Write => "write to",
            Self::Describe => "describe",
            Self::Create => "create",
            Self::Alter => "alter",
            Self::Delete => "delete",
        })
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("the cluster"),
            Self::Topic(name) => write!(f, "topic '{name}'"),
            Self::Group(name) => write!(f, "group '{name}'"),
        }
    }
}

/// Runs an operation on the services, if the caller was granted them.
fn call<'a, S, T, E, F>(granted: Result<S, Denied>, run: impl FnOnce(S) -> F) -> Call<'a, T, E>
where
    E: From<Denied>,
    F: Future<Output = Result<T, E>> + Send + 'a,
{
    match granted {
        Ok(services) => Box::pin(run(services)),
        Err(denied) => Box::pin(async { Err(denied.into()) }),
    }
}
