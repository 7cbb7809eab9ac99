//! The broker's API for doors. Every operation checks the caller's rights.
//!
//! The services are a private field in [`gate`], and only `authorize` returns them, so an operation that forgets the
//! check does not compile. `authorize_change` also returns the permit that services need to change the catalog.
//!
//! Rarely used administrative operations are `#[inline]`, so that their futures are compiled in the calling crate. This
//! shortens release builds, which do not optimise those callers, the `door-*-admin` crates.

mod access;
mod audit;
mod backup;
mod classic;
mod cluster;
mod configuration;
mod failed_copies;
mod gate;
mod groups;
mod history;
mod issuers;
mod keys;
mod multi_topic;
mod publish;
mod queues;
mod read;
mod reconciling;
mod scheduled;
mod share_groups;
mod topics;
mod transact;
mod transactions;
mod writer;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_access::Principal;
use broker_api::error::AccessDenied;
use broker_api::{ReadMode, ReadRequest};
pub use broker_publish::chain::ChainAppend;
use futures_util::future::BoxFuture;
use login::{Operation, Resource};
use tokio::time::Instant;

pub use self::cluster::ClusterMonitor;
pub use self::gate::{Client, NotReadyCause, Readiness};
pub use self::publish::TopicProducerGrant;
pub use self::transactions::AddedPartitions;
pub use self::writer::TopicWriter;

/// The identity, origin and deadline of a request.
#[derive(Debug, Clone, Default)]
pub struct Caller {
    pub principal: Principal,
    /// The client's address; `None` for in-process callers.
    pub address: Option<SocketAddr>,
    pub agent: Option<Arc<str>>,
    /// The time at which reads stop waiting and return the records found so far.
    pub deadline: Option<Instant>,
    /// With [`ReadMode::Passive`], no read of this request subscribes the node to a gossip topic.
    pub read_mode: ReadMode,
}

/// A running operation. Boxed, so that the broker's futures are compiled once here and not in each door.
pub type Call<'a, T, E> = BoxFuture<'a, Result<T, E>>;

impl Caller {
    fn restrict(&self, request: &mut ReadRequest) {
        request.wait = self.limit(request.wait);
        if self.read_mode == ReadMode::Passive {
            request.mode = ReadMode::Passive;
        }
    }

    fn limit(&self, wait: Duration) -> Duration {
        let left = |deadline: Instant| deadline.saturating_duration_since(Instant::now());
        self.deadline.map_or(wait, |it| left(it).min(wait))
    }
}

fn call<'a, S, T, E, F>(
    granted: Result<S, AccessDenied>,
    run: impl FnOnce(S) -> F,
) -> Call<'a, T, E>
where
    E: From<AccessDenied>,
    F: Future<Output = Result<T, E>> + Send + 'a,
{
    call_boxed(granted, |services| Box::pin(run(services)))
}

/// Like [`call`], for an operation that is already boxed.
fn call_boxed<'a, S, T, E: From<AccessDenied>>(
    granted: Result<S, AccessDenied>,
    run: impl FnOnce(S) -> Call<'a, T, E>,
) -> Call<'a, T, E> {
    match granted {
        Ok(services) => run(services),
        Err(denied) => Box::pin(async { Err(denied.into()) }),
    }
}
