//! SyncGroup, versions 0 to 5.
//!
//! While the group has members that joined through other doors, the coordinator computes the assignment. The response
//! is then delayed until those members have committed the records that they hold in the partitions assigned to this
//! member.

use std::sync::Arc;

use bytes::Bytes;
use groups::SyncReply;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use crate::membership::{assignment_bytes, classic_code, fence, group_name, text, unless_closing};
use crate::session::Context;

const FIRST_VERSION_WITH_PROTOCOL: i16 = 5;

pub(super) async fn handle(cx: &Context, request: SyncGroupRequest) -> SyncGroupResponse {
    let response = SyncGroupResponse::default();
    match sync(cx, &request).await {
        Ok(synced) => response
            .with_protocol_type(Some(text(&synced.protocol_type)))
            .with_protocol_name(synced.protocol.as_deref().map(text))
            .with_assignment(assignment_bytes(synced.assignment)),
        Err(code) => response.with_error_code(code.code()),
    }
}

async fn sync(cx: &Context, request: &SyncGroupRequest) -> Result<SyncReply, ResponseError> {
    let protocol = request.protocol_type.as_deref();
    let protocol = protocol.zip(request.protocol_name.as_deref());
    if cx.version >= FIRST_VERSION_WITH_PROTOCOL && protocol.is_none() {
        return Err(ResponseError::InconsistentGroupProtocol);
    }
    // Copied, because the coordinator keeps these bytes, and a slice would keep the request's frame alive.
    let assignments = request.assignments.iter().filter_map(|it| {
        let member = it.member_id.parse().ok()?;
        Some((member, Bytes::copy_from_slice(&it.assignment)))
    });
    let instance = request.group_instance_id.as_ref();
    let sync = groups::SyncRequest {
        group: group_name(&request.group_id)?,
        fence: fence(&request.member_id, instance, request.generation_id)?,
        protocol: protocol.map(|(kind, name)| (Arc::from(kind), Arc::from(name))),
        assignments: assignments.collect(),
    };
    let synced = unless_closing(cx, &request.group_id, cx.client().classic_sync(sync)).await?;
    synced.map_err(classic_code)
}
