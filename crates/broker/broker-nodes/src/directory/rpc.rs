//! The messages of the directory: profiles and advertised addresses.

use std::sync::Arc;
use std::time::Duration;

use broker_remote::codec::RpcFormat;
use broker_remote::{
    EdgeRefusal, EdgeRights, Rejection, Reply, RpcCall, RpcError, RpcHandler, RpcRequest,
};
use model::NodeId;

use super::{NodeDirectory, NodeProfile};

/// The timeout of a profile request. It covers a round trip and a write to `hark.db`.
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

    fn check_edge(&self, _: EdgeRights<'_>, request: &Request) -> Result<(), EdgeRefusal> {
        match request {
            // Allowed for edge nodes, because the handler accepts only the edge node's own profile.
            Request::Profiles { .. } | Request::Listeners => Ok(()),
        }
    }

    fn handle<'a>(self: &'a Arc<Self>, call: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        let from = call.from;
        Box::pin(async move {
            match request {
                Request::Profiles { mut profiles } => {
                    if self.node.catalog().is_edge(from) {
                        profiles.retain(|it| it.node == from);
                    }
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

impl NodeDirectory {
    pub(super) async fn call(&self, to: NodeId, request: Request) -> Result<Response, RpcError> {
        self.remote.request(to, 0, request, PROFILE_TIMEOUT).await
    }
}
