//! The messages of the watchdog: health, clocks and failed nodes.

use std::sync::Arc;
use std::time::Duration;

use broker_api::NodeHealth;
use broker_remote::codec::RpcFormat;
use broker_remote::{
    CALL_TIMEOUT, EdgeRefusal, EdgeRights, Reply, RpcCall, RpcClient, RpcHandler, RpcRequest,
};
use model::{Incarnation, NodeId, Timestamp};

use super::Watchdog;

/// The timeout of a health report to another node.
pub(super) const HEALTH_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a query for another node's time. A slower response would be too imprecise to use.
pub const TIME_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub enum Request {
    /// Reports that a node's process has exited, or does not answer pings. Sent to the controller, or to all unfenced
    /// hubs if no working controller is known.
    NodeExited {
        node: NodeId,
        incarnation: Incarnation,
    },
    Time,
    Health(NodeHealth),
}

#[derive(Debug)]
pub enum Response {
    Done,
    Time(Timestamp),
    Health(NodeHealth),
}

wire::coded! { RpcFormat:
    enum Request { 10 => NodeExited { node, incarnation }, 30 => Time, 33 => Health(health) }
    enum Response { 15 => Done, 30 => Time(time), 33 => Health(health) }
}

impl RpcRequest for Request {
    type Response = Response;

    fn is_repeatable(&self) -> bool {
        !matches!(self, Self::Time)
    }
}

impl RpcHandler for Watchdog {
    type Request = Request;

    fn check_edge(&self, _: EdgeRights<'_>, request: &Request) -> Result<(), EdgeRefusal> {
        match request {
            Request::Time | Request::Health(_) => Ok(()),
            Request::NodeExited { .. } => Err(EdgeRefusal::HubOnly),
        }
    }

    fn handle<'a>(self: &'a Arc<Self>, call: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        let from = call.from;
        Box::pin(async move {
            Ok(match request {
                Request::NodeExited { node, incarnation } => {
                    self.on_failure(node, incarnation).await;
                    Response::Done
                }
                Request::Time => Response::Time(self.node.clock.wall()),
                Request::Health(health) => Response::Health(self.on_health(from, health)),
            })
        })
    }
}

pub async fn time(remote: &RpcClient, node: NodeId) -> Option<Timestamp> {
    match remote.request(node, 0, Request::Time, TIME_TIMEOUT).await {
        Ok(Response::Time(time)) => Some(time),
        _ => None,
    }
}

pub(super) async fn report_exit(
    remote: &RpcClient,
    to: NodeId,
    node: NodeId,
    incarnation: Incarnation,
) {
    let request = Request::NodeExited { node, incarnation };
    // Send revision 0, so that the receiver does not wait for a newer catalog from a controller that may be gone.
    // Ignore errors, because the caller repeats the report until it has an effect.
    let _ = remote.request(to, 0, request, CALL_TIMEOUT).await;
}
