//! The RPC messages for the coordinators of groups and queues. The operations that they carry are defined in
//! [`message`](crate::message).

use std::sync::Arc;
use std::time::Duration;

use broker_api::GroupDescription;
use broker_api::error::{FetchError, GroupError, PermissionError};
use broker_partitions::node::tenants::on_behalf_of;
use broker_remote::codec::RpcFormat;
use broker_remote::{
    Destination, EdgeRefusal, EdgeRights, PartitionEpoch, Reply, RpcCall, RpcClient, RpcHandler,
    RpcRequest,
};
use model::NodeId;
use model::limits::FETCH_BYTES_MAX;
use quota::TenantRegistry as _;

use crate::message::survey::{SurveyRequest, SurveyResponse};
use crate::message::{ActivityReport, GroupRequest, GroupResponse};
use crate::{FALLBACK_PARTITION, GROUPS, Groups, RequestOrder};

/// The timeout of a query. A node that takes longer is skipped.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub enum Request {
    /// A request to a group coordinator. `coordinator` is the group's partition of `__groups`.
    Group {
        coordinator: PartitionEpoch,
        request: GroupRequest,
    },
    /// Like `Group`, but names the user whose quota a new group or queue counts against.
    GroupFor {
        user: String,
        coordinator: PartitionEpoch,
        request: GroupRequest,
    },
    /// Like `GroupFor`, but with the request's order on the client's node. Replaces both from version 22 on.
    OrderedGroup {
        user: Option<String>,
        order: RequestOrder,
        coordinator: PartitionEpoch,
        request: GroupRequest,
    },
    /// Lists the groups that the receiver coordinates, sorted by name, starting after `after`.
    Groups {
        after: Option<String>,
    },
    /// Lists the consumers of a group that have connected to the receiver.
    Activity {
        group: String,
    },
    Survey(SurveyRequest),
}

#[derive(Debug)]
pub enum Response {
    Group(Box<GroupResponse>),
    GroupFailed(GroupError),
    Groups {
        groups: Vec<GroupDescription>,
        more: bool,
    },
    Activity(Vec<ActivityReport>),
    Survey(SurveyResponse),
}

wire::coded! { RpcFormat:
    enum Request {
        7 => Group { coordinator, request },
        8 => Groups { after },
        24 => Activity { group },
        70 => Survey(request),
        220 => GroupFor { user, coordinator, request },
        222 => OrderedGroup { user, order, coordinator, request },
    }
    enum Response {
        10 => Group(response),
        11 => GroupFailed(error),
        12 => Groups { groups, more },
        24 => Activity(reports),
        70 => Survey(response),
    }
}

impl RpcRequest for Request {
    type Response = Response;

    /// A group request is not repeated by the RPC layer. The caller retries it, at whichever node is the coordinator by
    /// then.
    fn is_repeatable(&self) -> bool {
        !matches!(
            self,
            Self::Group { .. } | Self::GroupFor { .. } | Self::OrderedGroup { .. }
        )
    }

    fn destination(&self) -> Destination {
        match self {
            Self::Group { coordinator, .. }
            | Self::GroupFor { coordinator, .. }
            | Self::OrderedGroup { coordinator, .. } => {
                Destination::Coordinator(GROUPS.id, *coordinator)
            }
            _ => Destination::Node,
        }
    }
}

impl RpcHandler for Groups {
    type Request = Request;

    fn check_edge(&self, edge: EdgeRights<'_>, request: &Request) -> Result<(), EdgeRefusal> {
        crate::edge::check(edge, request)
    }

    fn denial(_: &Request, why: PermissionError) -> Option<Response> {
        Some(Response::GroupFailed(FetchError::Denied(why).into()))
    }

    /// Boxes the future of each match arm separately. Otherwise every waiting poll would take as much memory as the
    /// largest arm.
    fn handle<'a>(self: &'a Arc<Self>, call: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        match request {
            Request::Group {
                coordinator,
                request,
            } => self.serve_forwarded(call, coordinator, request, None, None),
            Request::GroupFor {
                user,
                coordinator,
                request,
            } => self.serve_forwarded(call, coordinator, request, Some(&user), None),
            Request::OrderedGroup {
                user,
                order,
                coordinator,
                request,
            } => self.serve_forwarded(call, coordinator, request, user.as_deref(), Some(order)),
            Request::Groups { after } => Box::pin(async move {
                let (mut groups, more) = self.local_groups(after.as_deref(), FETCH_BYTES_MAX).await;
                self.add_lags(&mut groups).await;
                Ok(Response::Groups { groups, more })
            }),
            Request::Activity { group } => {
                Box::pin(async move { Ok(Response::Activity(self.activity_of(&group))) })
            }
            Request::Survey(request) => {
                Box::pin(async move { Ok(Response::Survey(self.serve_survey(request).await)) })
            }
        }
    }
}

impl Groups {
    fn serve_forwarded<'a>(
        &'a self,
        call: RpcCall<'a>,
        coordinator: PartitionEpoch,
        request: GroupRequest,
        user: Option<&str>,
        order: Option<RequestOrder>,
    ) -> Reply<'a, Request> {
        let served: Reply<'a, Request> = Box::pin(async move {
            if coordinator.index != FALLBACK_PARTITION {
                GROUPS.check_leader(&self.node, coordinator)?;
            }
            let mut response = self
                .serve_group(coordinator.index, request, order, call.memory)
                .await;
            if let Ok(GroupResponse::Described(group)) = &mut response {
                Box::pin(self.add_lags(std::slice::from_mut(group))).await;
            }
            Ok(response.map_or_else(Response::GroupFailed, |it| Response::Group(Box::new(it))))
        });

        match user {
            Some(user) => Box::pin(on_behalf_of(self.node.tenants.of(Some(user)), served)),
            None => served,
        }
    }
}

/// Returns the consumers of a group that have connected to a node. Empty if the node does not respond or support the
/// request.
pub(crate) async fn activity(remote: &RpcClient, node: NodeId, group: &str) -> Vec<ActivityReport> {
    let group = group.to_owned();
    let request = Request::Activity { group };
    let limit = QUERY_TIMEOUT + remote.cluster.failure_grace();
    match remote.request(node, 0, request, limit).await {
        Ok(Response::Activity(reports)) => reports,
        _ => Vec::new(),
    }
}
