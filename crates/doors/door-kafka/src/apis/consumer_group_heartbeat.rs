//! ConsumerGroupHeartbeat (KIP-848), versions 0 and 1, which is always refused with `UNSUPPORTED_VERSION`.
//!
//! This API is advertised only to librdkafka, whose consumer with `group.protocol=consumer` otherwise hangs without an
//! error. If the API is absent, other clients fail or fall back to the classic protocol.

use std::future::{Ready, ready};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;

use crate::session::Context;

const REASON: &str = "Hark does not support group.protocol=consumer; use group.protocol=classic";

pub(super) fn handle(
    cx: &Context,
    _: ConsumerGroupHeartbeatRequest,
) -> Ready<ConsumerGroupHeartbeatResponse> {
    // librdkafka shows only the text of the error code.
    let client = cx.session.connection.client;
    tracing::info!(%client, "refused a Kafka consumer: {REASON}");
    let response = ConsumerGroupHeartbeatResponse::default()
        .with_error_code(ResponseError::UnsupportedVersion.code())
        .with_error_message(Some(StrBytes::from_static_str(REASON)));
    ready(response)
}
