//! DescribeTransactions, version 0. Any node responds for any transactional id. An id that the request names several
//! times appears once in the response.

use std::collections::HashSet;

use broker::TransactionDescription;
use door_kafka::convert::kafka_name;
use door_kafka::membership::{GROUPS_IN_FLIGHT_MAX, text};
use door_kafka::session::Context;
use door_kafka::transactional::{transaction_code, transactional_id};
use futures_util::{StreamExt as _, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;
use model::Timestamp;
use tasks::ConcurrentStreamExt as _;

pub(super) async fn handle(
    cx: &Context,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut ids = request.transactional_ids;
    let mut seen = HashSet::new();
    ids.retain(|id| seen.insert(id.clone()));
    let rows = stream::iter(ids)
        .map(|id| row(cx, id))
        .run_in_order(GROUPS_IN_FLIGHT_MAX);
    DescribeTransactionsResponse::default().with_transaction_states(rows.collect().await)
}

async fn row(cx: &Context, id: TransactionalId) -> TransactionState {
    let row = TransactionState::default().with_transactional_id(text(&id).into());
    let found = match describe(cx, &id).await {
        Ok(found) => found,
        Err(code) => return row.with_error_code(code.code()),
    };
    let topics = found
        .partitions
        .chunk_by(|a, b| a.0 == b.0)
        .filter_map(|partitions| {
            let indexes = partitions.iter().map(|(_, index)| index.0.cast_signed());
            Some(
                TopicData::default()
                    .with_topic(kafka_name(&partitions.first()?.0))
                    .with_partitions(indexes.collect()),
            )
        });
    row.with_transaction_state(StrBytes::from_static_str(found.phase.as_str()))
        .with_transaction_timeout_ms(found.timeout.as_millis().try_into().unwrap_or(i32::MAX))
        .with_transaction_start_time_ms(found.started.map_or(-1, Timestamp::as_millis))
        .with_producer_id(found.producer.id.0.cast_signed().into())
        .with_producer_epoch(found.producer.epoch.0.cast_signed())
        .with_topics(topics.collect())
}

async fn describe(cx: &Context, id: &str) -> Result<TransactionDescription, ResponseError> {
    let found = cx.client().transaction(&transactional_id(id)?).await;
    found
        .map_err(|it| transaction_code(&it, true))?
        .ok_or(ResponseError::TransactionalIdNotFound)
}
