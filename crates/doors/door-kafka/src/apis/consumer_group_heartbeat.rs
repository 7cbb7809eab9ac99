//! ConsumerGroupHeartbeat (KIP-848), versions 0 and 1, which is always refused with `UNSUPPORTED_VERSION`.
//!
//! Only librdkafka is told of this API: without it, a consumer with `group.protocol=consumer` waits forever and reports
//! nothing. Other clients conclude from its absence that they must fail, or use the classic protocol.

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
