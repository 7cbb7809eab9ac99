//! The messages of the directory: profiles and advertised addresses.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::Outage;
use broker_partitions::node::budget::ResponseMemory;
use broker_remote::codec::RpcFormat;
use broker_remote::{Rejection, Reply, RpcClient, RpcHandler, RpcRequest, unexpected};
use model::NodeId;

use super::{NodeDirectory, NodeProfile};

/// Covers a round trip and a write to `hark.db`.
pub const PROFILE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub enum Request {
    /// Stores node profiles, unless the receiver has newer ones.
    Profiles { profiles: Vec<NodeProfile> },
    /// Returns the advertised addresses of the receiver's extra client ports.
    Listeners,
}

#[derive(Debug)]
pub enum Response {
    Done,
    Listeners(Vec<Option<String>>),
}

wire::coded! { RpcFormat:
    enum Request { 40 => Profiles { profiles }, 110 => Listeners }
    enum Response { 15 => Done, 110 => Listeners(addresses) }
}

impl RpcRequest for Request {
    type Response = Response;

    fn is_repeatable(&self) -> bool {
        true
    }
}

impl RpcHandler for NodeDirectory {
    type Request = Request;

    fn handle<'a>(
        self: &'a Arc<Self>,
        from: NodeId,
        request: Request,
        _: &'a mut ResponseMemory,
    ) -> Reply<'a, Request> {
        Box::pin(async move {
            match request {
                Request::Profiles { profiles } => {
                    self.note_sender(from);
                    self.receive(profiles).await.map_err(Rejection::refused)?;
                    Ok(Response::Done)
                }
                Request::Listeners => match self.own_listeners() {
                    Some(addresses) => Ok(Response::Listeners(addresses)),
                    None => Err(Rejection::refused("its ports are not open yet")),
                },
            }
        })
    }
}

pub(super) async fn send_profiles(
    remote: &RpcClient,
    node: NodeId,
    profiles: Vec<NodeProfile>,
) -> Result<(), Outage> {
    let request = Request::Profiles { profiles };
    match remote.request(node, 0, request, PROFILE_TIMEOUT).await {
        Ok(Response::Done) => Ok(()),
        other => Err(unexpected(node, other)),
    }
}

/// Returns the advertised address of each extra client port of a node.
pub(super) async fn listeners(
    remote: &RpcClient,
    node: NodeId,
) -> Result<Vec<Option<String>>, Outage> {
    let request = Request::Listeners;
    match remote.request(node, 0, request, PROFILE_TIMEOUT).await {
        Ok(Response::Listeners(addresses)) => Ok(addresses),
        other => Err(unexpected(node, other)),
    }
}
