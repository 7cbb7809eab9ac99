//! InitProducerId, versions 0 to 4.
//!
//! As in Kafka, a producer without a transactional id gets a new id with epoch 0 every time, also if it names its current one
//! (version 3 and later). It may raise its epoch itself.
//!
//! Differences from Kafka:
//! - Transactions are not supported. A transactional id gets `TRANSACTIONAL_ID_AUTHORIZATION_FAILED`, which no client retries.
//! - A node without a majority draws a random id between 2⁵² and 2⁵³.

use broker::ProducerGrant;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use model::ErrorCode;

use crate::session::Context;

pub(super) async fn handle(cx: &Context, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let response = InitProducerIdResponse::default();
    match grant(cx, &request).await {
        Ok(grant) => response
            .with_producer_id(grant.id.0.cast_signed().into())
            .with_producer_epoch(grant.epoch.0.cast_signed()),
        Err(error) => response
            .with_error_code(error.code())
            .with_producer_epoch(-1),
    }
}

async fn grant(
    cx: &Context,
    request: &InitProducerIdRequest,
) -> Result<ProducerGrant, ResponseError> {
    match &request.transactional_id {
        Some(id) if id.is_empty() => return Err(ResponseError::InvalidRequest),
        Some(_) => {
            // The response has no field for a message.
            let client = cx.session.connection.client;
            tracing::info!(%client, "refused a Kafka producer, because transactions are not supported; remove its transactional.id");
            return Err(ResponseError::TransactionalIdAuthorizationFailed);
        }
        None => {}
    }
    if (request.producer_id.0 == -1) != (request.producer_epoch == -1) {
        return Err(ResponseError::InvalidRequest);
    }
    let granted = cx.client().new_producer_for_any_topic().await;
    granted.map_err(|error| match error.code() {
        ErrorCode::NotAuthenticated | ErrorCode::NotAuthorized => {
            ResponseError::ClusterAuthorizationFailed
        }
        _ => ResponseError::CoordinatorNotAvailable,
    })
}
