//! AddOffsetsToTxn, versions 0 to 4.

use broker::{Operation, Resource, TransactionContext};
use groups::GroupName;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use crate::membership::group_name;
use crate::session::Context;
use crate::transactional::{at_coordinator, producer, transaction_code, transactional_id};

const FIRST_WITH_PRODUCER_FENCED: i16 = 2;

pub(super) async fn handle(
    cx: &Context,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let code = add(cx, &request).await.err().map_or(0, |it| it.code());
    AddOffsetsToTxnResponse::default().with_error_code(code)
}

async fn add(cx: &Context, request: &AddOffsetsToTxnRequest) -> Result<(), ResponseError> {
    let transaction = TransactionContext {
        id: transactional_id(&request.transactional_id)?,
        producer: producer(request.producer_id.0, request.producer_epoch),
        enrols: true,
    };
    let group = group_name(&request.group_id)?;
    check_rights(cx, &transaction, &group)?;
    let added = cx.client().enrol_group(&transaction, &group);
    let added = at_coordinator(cx, &request.transactional_id, added).await?;
    let serial =
        added.map_err(|it| transaction_code(&it, cx.version >= FIRST_WITH_PRODUCER_FENCED))?;
    cx.session.serials.set(transaction.producer.id, serial);
    Ok(())
}

/// Checks the rights on the transactional id and on the group separately, because Kafka has a different error code for
/// each. The broker's own check covers both together.
pub(super) fn check_rights(
    cx: &Context,
    transaction: &TransactionContext,
    group: &GroupName,
) -> Result<(), ResponseError> {
    let id = cx.client().check(
        Operation::Write,
        Resource::TransactionalId(transaction.id.as_str()),
    );
    id.map_err(|_| ResponseError::TransactionalIdAuthorizationFailed)?;
    let group = cx
        .client()
        .check(Operation::Read, Resource::Group(group.as_str()));
    group.map_err(|_| ResponseError::GroupAuthorizationFailed)
}
