//! ListTransactions, versions 0 to 2. Each node lists the ids that it coordinates.

use std::collections::HashSet;

use door_kafka::convert::whole_name_pattern;
use door_kafka::membership::text;
use door_kafka::session::Context;
use door_kafka::transactional::transaction_code;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use kafka_protocol::protocol::StrBytes;
use transactions::{TransactionalId, TransactionalIdState};

/// The transaction states that Kafka defines. Hark never reports the last two.
#[rustfmt::skip]
const STATES: [&str; 8] = [
    "Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence",
];

pub(super) async fn handle(
    cx: &Context,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let unknown = request
        .state_filters
        .iter()
        .filter(|it| !STATES.contains(&it.as_str()));
    let response = ListTransactionsResponse::default()
        .with_unknown_state_filters(unknown.map(|it| text(it)).collect());
    match list(cx, &request).await {
        Ok(rows) => response.with_transaction_states(rows),
        Err(code) => response.with_error_code(code.code()),
    }
}

async fn list(
    cx: &Context,
    request: &ListTransactionsRequest,
) -> Result<Vec<TransactionState>, ResponseError> {
    let pattern = request
        .transactional_id_pattern
        .as_deref()
        .filter(|it| !it.is_empty())
        .map(whole_name_pattern)
        .transpose()
        .map_err(|it| it.code)?;
    let states: HashSet<&str> = request.state_filters.iter().map(StrBytes::as_str).collect();
    let producers: HashSet<u64> = request
        .producer_id_filters
        .iter()
        .map(|it| it.0.cast_unsigned())
        .collect();

    let now = cx.client().now().as_millis();
    let is_wanted = |id: &TransactionalId, state: &TransactionalIdState| {
        let runs_longer = state.phase.is_unfinished()
            && now - state.started.as_millis() > request.duration_filter;
        (states.is_empty() || states.contains(state.phase.as_str()))
            && (producers.is_empty() || producers.contains(&state.producer.id.0))
            && (request.duration_filter < 0 || runs_longer)
            && pattern.as_ref().is_none_or(|it| it.is_match(id.as_str()))
    };

    let found = cx.client().local_transactional_ids(is_wanted).await;
    let rows = found
        .map_err(|it| transaction_code(&it, true))?
        .into_iter()
        .map(|(id, state)| {
            TransactionState::default()
                .with_transactional_id(text(id.as_str()).into())
                .with_producer_id(state.producer.id.0.cast_signed().into())
                .with_transaction_state(StrBytes::from_static_str(state.phase.as_str()))
        });
    Ok(rows.collect())
}
