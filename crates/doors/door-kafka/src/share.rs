//! Share groups (KIP-932): the parts that their APIs have in common.
//!
//! Kafka's clients identify a delivery by its partition and offset, whereas a queue identifies it by its lease. The
//! `session` of a connection translates between the two, `exchange` serves a request with one call to the coordinator,
//! and `records` builds the batches of the response.

mod call;
pub(crate) mod exchange;
pub mod messages;
pub(crate) mod records;
pub(crate) mod session;

use broker::GroupError;
use kafka_protocol::ResponseError;
use model::ErrorCode;

use crate::error::KafkaError;
use crate::membership::group_code;

/// The value that responses report as both the group type and the protocol type of a share group.
pub const GROUP_TYPE: &str = "share";

pub const fn group_state(has_members: bool) -> &'static str {
    if has_members { "Stable" } else { "Empty" }
}

/// Converts the error of a request to a share group's coordinator.
pub fn group_error(error: GroupError) -> KafkaError {
    let code = match error.code() {
        ErrorCode::WrongGroupKind => ResponseError::GroupIdNotFound,
        ErrorCode::UnknownTopic => ResponseError::UnknownTopicOrPartition,
        ErrorCode::LimitReached | ErrorCode::InvalidSetting | ErrorCode::InvalidRequest => {
            ResponseError::InvalidRequest
        }
        _ => group_code(&error),
    };
    KafkaError::new(code, error)
}
