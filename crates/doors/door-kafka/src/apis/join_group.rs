//! JoinGroup, versions 0 to 9.
//!
//! Any node accepts this request, like all group requests, and forwards it to the coordinator. A session timeout may be
//! as short as one second. While the group has members that joined through other doors, no Kafka member becomes the
//! group's leader.

use std::sync::Arc;
use std::time::Duration;

use broker::ClassicGroupError;
use bytes::Bytes;
use groups::{CandidateMember, Error, JoinReply, JoinRequest, MemberSubscription};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use kafka_protocol::protocol::StrBytes;
use sorted::SortedSet;

use crate::membership::{
    classic_code, client_host, group_name, instance_id, member_id, text, unless_closing,
};
use crate::session::Context;

const FIRST_VERSION_REQUIRING_MEMBER_ID: i16 = 4;
const FIRST_VERSION_WITH_PROTOCOL_TYPE: i16 = 7;
const FIRST_VERSION_WITH_SKIP_ASSIGNMENT: i16 = 9;

pub(super) async fn handle(cx: &Context, request: JoinGroupRequest) -> JoinGroupResponse {
    let outcome = match join(cx, &request) {
        Ok(join) => unless_closing(cx, &request.group_id, cx.client().classic_join(join)).await,
        Err(code) => Err(code),
    };
    let (code, member) = match outcome {
        Ok(Ok(joined)) => return response(cx.version, joined),
        Ok(Err(ClassicGroupError::Refused(Error::MemberIdRequired(id)))) => {
            (ResponseError::MemberIdRequired, text(id.as_str()))
        }
        Ok(Err(error)) => (classic_code(error), text(&request.member_id)),
        Err(code) => (code, text(&request.member_id)),
    };
    let protocol = (cx.version < FIRST_VERSION_WITH_PROTOCOL_TYPE).then(StrBytes::default);
    JoinGroupResponse::default()
        .with_error_code(code.code())
        .with_protocol_name(protocol)
        .with_member_id(member)
}

fn join(cx: &Context, request: &JoinGroupRequest) -> Result<JoinRequest, ResponseError> {
    let timeout = |ms: i32| u64::try_from(ms).ok().map(Duration::from_millis);
    let session_timeout = timeout(request.session_timeout_ms).unwrap_or_default();
    // Copied, because the coordinator keeps these bytes, and a slice would keep the request's frame alive.
    let protocols = request.protocols.iter();
    let protocols =
        protocols.map(|it| (Arc::from(&*it.name), Bytes::copy_from_slice(&it.metadata)));
    let caller = cx.client().caller();
    Ok(JoinRequest {
        group: group_name(&request.group_id)?,
        member: member_id(&request.member_id),
        instance: instance_id(request.group_instance_id.as_ref()),
        client: caller.agent.clone().unwrap_or_default(),
        host: client_host(cx),
        session_timeout,
        // Version 0 has no rebalance timeout.
        rebalance_timeout: timeout(request.rebalance_timeout_ms).unwrap_or(session_timeout),
        subscription: MemberSubscription::ByClient {
            protocol_type: Arc::from(&*request.protocol_type),
            protocols: protocols.collect(),
            topics: SortedSet::new(),
        },
        member_id_required: cx.version >= FIRST_VERSION_REQUIRING_MEMBER_ID,
    })
}

fn response(version: i16, joined: JoinReply) -> JoinGroupResponse {
    let response = JoinGroupResponse::default()
        .with_generation_id(joined.generation.cast_signed())
        .with_protocol_type(Some(text(&joined.protocol_type)))
        .with_protocol_name(Some(text(joined.protocol.as_deref().unwrap_or_default())))
        .with_member_id(text(joined.member.as_str()));
    if joined.skip_assignment && version < FIRST_VERSION_WITH_SKIP_ASSIGNMENT {
        // A restarted static leader must not compute the assignment again. This version has no `skip_assignment` field,
        // so the response names a different member id as the leader instead.
        return response.with_leader(format!("{}-replaced", joined.leader).into());
    }
    response
        .with_leader(text(joined.leader.as_str()))
        .with_skip_assignment(joined.skip_assignment)
        .with_members(joined.members.into_iter().map(member).collect())
}

fn member(member: CandidateMember) -> JoinGroupResponseMember {
    JoinGroupResponseMember::default()
        .with_member_id(text(member.member.as_str()))
        .with_group_instance_id(member.instance.map(|id| text(id.as_str())))
        .with_metadata(member.metadata)
}
