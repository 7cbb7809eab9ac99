//! What a door gets: the broker's operations, each behind one check of the caller's rights.
//!
//! The services are a private field of [`gate`], and only its `authorize` hands them out. An operation that forgets the
//! check does not compile. `authorize_change` adds the permit without which the services change nothing in the catalog.

mod access;
mod cluster;
mod gate;
mod groups;
mod publish;
mod read;
mod topics;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use login::{Operation, Resource};
use tokio::time::Instant;

pub use self::cluster::Monitor;
pub use self::gate::{Client, Obstacle, Readiness};
pub use self::publish::TopicProducer;
use crate::access::Principal;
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

/// An operation under way. Boxed, so that the broker's futures are compiled here and not again in each door.
pub type Call<'a, T, E> = BoxFuture<'a, Result<T, E>>;

impl Caller {
    /// Shortens a wait so that it ends by the deadline.
    fn limit(&self, wait: Duration) -> Duration {
        let left = |deadline: Instant| deadline.saturating_duration_since(Instant::now());
        self.deadline.map_or(wait, |it| left(it).min(wait))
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
