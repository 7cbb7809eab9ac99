//! The routes that list and abort transactions.

use broker::{TransactionDescription, TransactionPhase, TransactionalId};
use door::millis;
use door_http::door::Door;
use door_http::error::HttpError;
use door_http::input::{Json, NoQuery};
use door_http::reply::{self, Reply};
use http_api::{AbortTransaction, TransactionAnswer, TransactionPartition, TransactionsAnswer};
use model::Timestamp;
use wire::transaction::Outcome;

/// `GET /admin/transactions`
pub(crate) async fn list(door: Door, _: NoQuery) -> Reply {
    let list = door.client().transactions().await?;
    let now = door.client().now();
    reply::ok(&TransactionsAnswer {
        transactions: list
            .transactions
            .into_iter()
            .map(|it| answer(it, now))
            .collect(),
        incomplete: list.is_incomplete,
    })
}

/// `POST /admin/transactions/abort`
pub(crate) async fn abort(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<AbortTransaction>,
) -> Reply {
    let id = request
        .id
        .parse::<TransactionalId>()
        .map_err(HttpError::invalid_request)?;
    door.client().abort_transaction(id).await?;
    reply::ok(&request)
}

fn answer(transaction: TransactionDescription, now: Timestamp) -> TransactionAnswer {
    let partitions = transaction
        .partitions
        .iter()
        .map(|(topic, index)| TransactionPartition {
            topic: topic.to_string(),
            partition: index.0,
        });
    let state = match transaction.phase {
        TransactionPhase::Ending(Outcome::Commit) => "committing",
        TransactionPhase::Ending(Outcome::Abort) => "aborting",
        _ => "open",
    };
    TransactionAnswer {
        id: transaction.id.to_string(),
        state: state.to_owned(),
        age_ms: millis(transaction.age(now)),
        timeout_ms: millis(transaction.timeout),
        partitions: partitions.collect(),
        groups: transaction.groups,
    }
}
