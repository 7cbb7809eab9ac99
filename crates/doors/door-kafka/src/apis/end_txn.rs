//! EndTxn, versions 0 to 5. Version 5 starts a new epoch (KIP-890).
//!
//! Differences from Kafka:
//! - Before version 5, the first attempt gets `CONCURRENT_TRANSACTIONS` if the transaction's partitions and groups were
//!   all added on other connections. The client then retries; see
//!   [`TransactionSerials`](crate::transactional::TransactionSerials).
//! - A commit that was made with version 5 can be repeated with an earlier version, as Flink does after a restart.

use broker::TransactionError;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse};
use transactions::{EndProtocol, EndRequest, Error, Producer};
use wire::transaction::Outcome;

use crate::session::Context;
use crate::transactional::{at_coordinator, producer, transaction_code, transactional_id};

const FIRST_WITH_PRODUCER_FENCED: i16 = 2;
const FIRST_WITH_NEXT_EPOCH: i16 = 5;

pub(super) async fn handle(cx: &Context, request: EndTxnRequest) -> EndTxnResponse {
    let response = EndTxnResponse::default();
    match end(cx, &request).await {
        Ok(next) if cx.version >= FIRST_WITH_NEXT_EPOCH => response
            .with_producer_id(next.id.0.cast_signed().into())
            .with_producer_epoch(next.epoch.0.cast_signed()),
        Ok(_) => response,
        Err(code) => response.with_error_code(code.code()),
    }
}

async fn end(cx: &Context, request: &EndTxnRequest) -> Result<Producer, ResponseError> {
    let producer = producer(request.producer_id.0, request.producer_epoch);
    let end = EndRequest {
        id: transactional_id(&request.transactional_id)?,
        producer,
        outcome: Outcome::of(request.committed),
        protocol: if cx.version >= FIRST_WITH_NEXT_EPOCH {
            EndProtocol::NextEpoch
        } else {
            EndProtocol::SameEpoch(cx.session.serials.get(producer.id))
        },
    };
    let ended = at_coordinator(
        cx,
        &request.transactional_id,
        cx.client().end_transaction(end),
    );
    ended.await?.map_err(|error| {
        if let TransactionError::Refused(Error::Concurrent(serial)) = error {
            cx.session.serials.set(producer.id, serial);
        }
        transaction_code(&error, cx.version >= FIRST_WITH_PRODUCER_FENCED)
    })
}
