//! The RPCs between nodes: requests to the coordinator of a session, and requests to the node that has a connection or
//! a local copy of a session.

use std::sync::Arc;

use broker_remote::codec::RpcFormat;
use broker_remote::{
    Destination, EdgeRefusal, EdgeRights, PartitionEpoch, Rejection, Reply, RpcCall, RpcHandler,
    RpcRequest,
};
use bytes::Bytes;
use model::NodeId;
use mqtt::presence::ConnectionInfo;
use mqtt::{ClientId, ConnectionId, NodeRun};

use crate::registry::Eviction;
use crate::{Mqtt, SESSIONS};

#[derive(Debug)]
pub enum Request {
    /// Carries an encoded [`mqtt::coordinator::Request`].
    Coordinator {
        coordinator: PartitionEpoch,
        request: Bytes,
    },
    /// Closes one of the receiver's connections, and returns once its session is stored. With `is_deleted`, first ends
    /// the session. That also applies if the connection has already closed, and only the local log has the session.
    Evict {
        boot: u64,
        number: u64,
        is_deleted: bool,
    },
    /// Moves a session from the receiver's local log to the cluster, and closes its connection. With `is_clean`, the
    /// session is about to end, so a delayed will is published first. The request fails if the cluster has not stored
    /// the session.
    HandOver { client: ClientId, is_clean: bool },
    /// Like `Coordinator`, with the encoded [`ConnectionInfo`] of the request's connection.
    Annotated {
        coordinator: PartitionEpoch,
        request: Bytes,
        info: Bytes,
    },
    /// Reads the [`ConnectionInfo`] of a connection. Replied to with `Replied`.
    Inspect {
        coordinator: PartitionEpoch,
        client: ClientId,
        node: NodeId,
        boot: u64,
        number: u64,
    },
    /// Makes a hub send `HandOver` to all nodes except the caller. The caller uses this because it cannot reach some of
    /// those nodes. The request fails unless all nodes have confirmed.
    Gather { client: ClientId },
}

#[derive(Debug)]
pub enum Response {
    /// Carries an encoded [`mqtt::coordinator::Reply`].
    Replied(Bytes),
    Evicted,
}

wire::coded! { RpcFormat:
    enum Request {
        200 => Coordinator { coordinator, request },
        201 => Evict { boot, number, is_deleted },
        202 => HandOver { client, is_clean },
        203 => Annotated { coordinator, request, info },
        204 => Inspect { coordinator, client, node, boot, number },
        205 => Gather { client },
    }
    enum Response {
        200 => Replied(reply),
        201 => Evicted,
    }
}

impl Request {
    pub(crate) const fn evict(id: ConnectionId, is_deleted: bool) -> Self {
        Self::Evict {
            boot: id.owner.boot,
            number: id.number,
            is_deleted,
        }
    }
}

impl RpcRequest for Request {
    type Response = Response;

    fn is_repeatable(&self) -> bool {
        true
    }

    fn destination(&self) -> Destination {
        match self {
            Self::Coordinator { coordinator, .. }
            | Self::Annotated { coordinator, .. }
            | Self::Inspect { coordinator, .. } => {
                Destination::Coordinator(SESSIONS.id, *coordinator)
            }
            Self::Evict { .. } | Self::HandOver { .. } | Self::Gather { .. } => Destination::Node,
        }
    }
}

impl RpcHandler for Mqtt {
    type Request = Request;

    fn check_edge(&self, edge: EdgeRights<'_>, request: &Request) -> Result<(), EdgeRefusal> {
        self.check_edge_request(edge, request)
    }

    fn handle<'a>(self: &'a Arc<Self>, call: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        Box::pin(async move {
            match request {
                Request::Coordinator {
                    coordinator,
                    request,
                } => {
                    self.serve_encoded(coordinator, &request, ConnectionInfo::default())
                        .await
                }
                Request::Annotated {
                    coordinator,
                    request,
                    info,
                } => {
                    let info = ConnectionInfo::decode(&info).map_err(Rejection::refused)?;
                    self.serve_encoded(coordinator, &request, info).await
                }
                Request::Inspect {
                    coordinator,
                    client,
                    node,
                    boot,
                    number,
                } => {
                    let owner = NodeRun { node, boot };
                    let info =
                        self.own_info(coordinator.index, &client, ConnectionId { owner, number });
                    Ok(Response::Replied(info.encode().into()))
                }
                Request::Evict {
                    boot,
                    number,
                    is_deleted,
                } => {
                    let node = self.node.id();
                    let owner = NodeRun { node, boot };
                    let id = ConnectionId { owner, number };
                    let why = if is_deleted {
                        self.delete_own(id).await.map_err(Rejection::refused)?;
                        Eviction::Deleted
                    } else {
                        Eviction::TakenOver
                    };
                    self.evict_own(id, why).await;
                    Ok(Response::Evicted)
                }
                Request::HandOver { client, is_clean } => {
                    let handed = self.hand_over(client, is_clean).await;
                    handed.map_err(Rejection::refused)?;
                    Ok(Response::Evicted)
                }
                Request::Gather { client } => {
                    let gathered = self.gather(&client, call.from).await;
                    gathered.map_err(Rejection::refused)?;
                    Ok(Response::Evicted)
                }
            }
        })
    }
}

impl Mqtt {
    async fn serve_encoded(
        &self,
        coordinator: PartitionEpoch,
        request: &[u8],
        info: ConnectionInfo,
    ) -> Result<Response, Rejection> {
        SESSIONS.check_leader(&self.node, coordinator)?;
        let request = mqtt::coordinator::Request::decode(request).map_err(Rejection::refused)?;
        let reply = self.serve(coordinator.index, request, info).await;
        let reply = reply.map_err(Rejection::refused)?;
        Ok(Response::Replied(reply.encode().into()))
    }
}
