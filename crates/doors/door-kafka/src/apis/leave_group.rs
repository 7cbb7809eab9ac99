//! LeaveGroup, versions 0 to 5.
//!
//! Instance ids share one namespace with the consumer names of other doors, so this API can also remove a consumer that
//! joined through another door.

use groups::{LeaveRequest, LeavingMember};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{GroupId, LeaveGroupRequest, LeaveGroupResponse};

use crate::membership::{classic_code, group_name, instance_id, member_id, refusal_code, text};
use crate::session::Context;

const FIRST_BATCHED_VERSION: i16 = 3;

pub(super) async fn handle(cx: &Context, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let is_batched = cx.version >= FIRST_BATCHED_VERSION;
    let members = if is_batched {
        request.members
    } else {
        vec![MemberIdentity::default().with_member_id(request.member_id)]
    };
    let response = LeaveGroupResponse::default();
    match leave(cx, &request.group_id, &members).await {
        Ok(members) if is_batched => response.with_members(members),
        Ok(members) => response.with_error_code(members.first().map_or(0, |it| it.error_code)),
        Err(code) => response.with_error_code(code.code()),
    }
}

async fn leave(
    cx: &Context,
    group: &GroupId,
    members: &[MemberIdentity],
) -> Result<Vec<MemberResponse>, ResponseError> {
    let departures = members.iter().map(|it| LeavingMember {
        member: member_id(&it.member_id),
        instance: instance_id(it.group_instance_id.as_ref()),
    });
    let leave = LeaveRequest {
        group: group_name(group)?,
        members: departures.collect(),
    };
    let errors = cx.client().classic_leave(leave).await;
    let rows = members.iter().zip(errors.map_err(classic_code)?);
    let rows = rows.map(|(member, error)| {
        MemberResponse::default()
            .with_member_id(text(&member.member_id))
            .with_group_instance_id(member.group_instance_id.as_deref().map(text))
            .with_error_code(error.map_or(0, |it| refusal_code(&it).code()))
    });
    Ok(rows.collect())
}
