//! SaslAuthenticate, versions 0 to 2, and the messages without a header that follow SaslHandshake 0.
//!
//! A session has a limited lifetime only if its token expires. Unlike Kafka, the door also ends a session as soon as
//! its credential is changed or deleted.

use std::sync::Arc;

use bytes::BufMut as _;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use kafka_protocol::protocol::SegmentedBuf;

use super::Job;
use crate::codec::Frame;
use crate::error::CloseReason;
use crate::session::{Context, Failure, Session};

pub(super) async fn handle(
    cx: &Context,
    request: SaslAuthenticateRequest,
) -> Result<Option<SaslAuthenticateResponse>, CloseReason> {
    let response = SaslAuthenticateResponse::default();
    let response = match cx.session.continue_sasl(&request.auth_bytes).await {
        Ok(reply) => response
            .with_error_message(None)
            .with_auth_bytes(reply)
            .with_session_lifetime_ms(lifetime_ms(cx).into()),
        Err(Failure::Rejected(error) | Failure::Refused(error)) => response
            .with_error_code(error.code.code())
            .with_error_message(Some(error.message)),
        Err(failure @ Failure::Temporary(_)) => return Err(failure.into()),
    };
    Ok(Some(response))
}

/// Handles a SASL message that has no Kafka header. Its response has no error code, so a failure can only be reported
/// by closing the connection.
pub(crate) fn start_raw_sasl(session: Arc<Session>, frame: Frame) -> Job {
    Box::pin(async move {
        let reply = session.continue_sasl(&frame.bytes).await?;
        drop(frame);
        let mut response = SegmentedBuf::new();
        response.put_u32(reply.len() as u32);
        response.put_slice(&reply);
        Ok(Some(response))
    })
}

/// Returns the session's lifetime, or 0 for a login that does not expire. The value is capped at 24 days, because
/// longer lifetimes cause an overflow in clients.
fn lifetime_ms(cx: &Context) -> i32 {
    let door = cx.session.door();
    let left = door
        .client()
        .caller()
        .principal
        .time_left(door.client().now());
    let left = left.filter(|_| cx.version >= 1).unwrap_or_default();
    left.as_millis().try_into().unwrap_or(i32::MAX)
}
