//! The discovery service, and its client.
//!
//! A node registers when it starts without a cluster, and again and again as a member. The service keeps the map in a
//! file and pushes it to every registered node whenever it changes. It does not watch the nodes, and they do not need
//! it: without it a running cluster runs on, and so does a node that starts again.
//!
//! **A lost map founds no second cluster.** A service that starts with an empty map cannot know whether there was
//! another one. The members of a cluster know, and register again within seconds. For so long the service says that its
//! map may be incomplete, and nodes without a cluster wait.

mod book;
mod client;
mod push;
mod registry;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use door_http::{HostName, Registry as _};
use futures_util::future::join_all;
use terminal::exit::{Exit, Failure, Outcome, While as _};
use terminal::stop::StopSignal;

pub(crate) use self::client::Client;
use self::push::push;
use self::registry::FileRegistry;
use crate::listen::{BoundPort, ListenAddress};

/// Runs the service until a signal stops it. `ready` gets its address and the number of brokers in its map.
pub fn serve(
    listen: &ListenAddress,
    file: &Path,
    hosts: &[HostName],
    ready: &dyn Fn(SocketAddr, usize) -> Outcome,
) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .while_doing("start the runtime")?;
    runtime.block_on(async {
        let stop = StopSignal::new()?;
        let refused = |failure: Failure| Failure::new(Exit::Refused, failure.message);
        let port = BoundPort::bind("listen", listen).await.map_err(refused)?;
        let (local, listeners) = (port.local, port.listen()?);
        let registry = Arc::new(FileRegistry::open(file.to_owned())?);
        ready(local, registry.map().brokers.len())?;
        let http = hark_client::plain_http()
            .redirect(reqwest::redirect::Policy::none())
            .build()
            .while_doing("start the HTTP client")?;
        let pushing = tokio::spawn(push(registry.changes(), http));
        let own_name = listen.name().and_then(|name| name.parse().ok());
        let hosts = Vec::from_iter(hosts.iter().cloned().chain(own_name));
        let serve = |listener| {
            door_http::serve_discovery(listener, registry.clone(), &hosts, std::future::pending())
        };
        tokio::select! {
            _ = join_all(listeners.into_iter().map(serve)) => {}
            () = stop.received() => {}
        }
        pushing.abort();
        Ok(())
    })
}

/// The mean pause of a member between two registrations. Those of a cluster come twice a second together, however many
/// it has, and that of a single node every second.
pub(crate) fn pause(members: usize) -> Duration {
    let members = u32::try_from(members).unwrap_or(u32::MAX);
    Duration::from_millis(500).saturating_mul(members.max(2))
}
