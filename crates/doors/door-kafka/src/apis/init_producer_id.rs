//! InitProducerId, versions 0 to 5.
//!
//! As in Kafka, a producer without a transactional id gets a new id with epoch 0 every time, even if it sends its
//! current id (version 3 and later). Such a producer may increment its epoch itself.
//!
//! Differences from Kafka:
//! - A transaction's timeout may be up to an hour. If the id has an open transaction, the request waits up to a second
//!   for it to be aborted.
//! - A node that cannot reach a majority of the cluster assigns a random producer id between 2⁵² and 2⁵³.

use std::time::Duration;

use broker::{ProducerGrant, TransactionError};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use model::ErrorCode;
use transactions::{Producer, TransactionalId};

use crate::session::Context;
use crate::transactional::{at_coordinator, producer, transaction_code, transactional_id};

const FIRST_WITH_PRODUCER_FENCED: i16 = 4;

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
    if (request.producer_id.0 == -1) != (request.producer_epoch == -1) {
        return Err(ResponseError::InvalidRequest);
    }
    if let Some(id) = &request.transactional_id {
        let Producer { id, epoch } = init_transactions(cx, transactional_id(id)?, request).await?;
        return Ok(ProducerGrant { id, epoch });
    }
    let granted = cx.client().new_producer_for_any_topic().await;
    granted.map_err(|error| match error.code() {
        ErrorCode::NotAuthenticated | ErrorCode::NotAuthorized => {
            ResponseError::ClusterAuthorizationFailed
        }
        _ => ResponseError::CoordinatorNotAvailable,
    })
}

async fn init_transactions(
    cx: &Context,
    id: TransactionalId,
    request: &InitProducerIdRequest,
) -> Result<Producer, ResponseError> {
    let client = cx.client();
    let code = |error: TransactionError| {
        // The response has no field for an error message, so the reason is logged.
        if error.code() == ErrorCode::LimitReached {
            tracing::info!(client = %cx.session.connection.client, %error, "refused a transactional producer");
        }
        transaction_code(&error, cx.version >= FIRST_WITH_PRODUCER_FENCED)
    };
    // The cluster sets up its transaction coordinators on first use. Until then, this node reported itself as the
    // coordinator of every transactional id. If this request did the setup, make the client look up the real
    // coordinator now. Otherwise this node would have to forward all of the client's requests.
    if client.prepare_transactions(&id).await.map_err(code)?
        && client.transaction_coordinator(&id) != Ok(client.node())
    {
        return Err(ResponseError::NotCoordinator);
    }
    let timeout = Duration::from_millis(request.transaction_timeout_ms.try_into().unwrap_or(0));
    let current = (request.producer_id.0 != -1)
        .then(|| producer(request.producer_id.0, request.producer_epoch));
    let begun = client.init_transactions(id.clone(), timeout, current);
    at_coordinator(cx, id.as_str(), begun).await?.map_err(code)
}
