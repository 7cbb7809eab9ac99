//! The routes that run, list and abort transactions.

use broker::{
    TransactInput, TransactMessage, TransactionDescription, TransactionPhase, TransactionalId,
};
use door::{RequestedMessage, millis};
use http_api::{
    AbortTransaction, PublishRequest, TransactAck, TransactAnswer, TransactCommit, TransactRequest,
    TransactionAnswer, TransactionPartition, TransactionsAnswer,
};
use model::{PartitionIndex, Timestamp};
use wire::transaction::Outcome;

use crate::convert::{cursor, receipt, request_record};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Json, NoQuery, topic_name};
use crate::reply::{self, Reply};

/// `POST /transactions`: responds once the transaction is committed, and its messages can be read.
pub(crate) async fn transact(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<TransactRequest>,
) -> Reply {
    let messages: Vec<_> = request
        .messages
        .into_iter()
        .map(message)
        .collect::<Result<_, _>>()?;
    let (id, input) = (request.id, input(request.commit, request.ack)?);
    let transacted = door.transact(id.clone(), messages, input).await?;
    let receipts = transacted.receipts.iter();
    reply::ok(&TransactAnswer {
        id,
        receipts: receipts.map(|(topic, it)| receipt(topic, it)).collect(),
        duplicate: transacted.is_repeat,
    })
}

/// `GET /admin/transactions`
pub(crate) async fn list(door: Door, _: NoQuery) -> Reply {
    let (list, now) = (door.client().transactions().await?, door.client().now());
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

fn message(request: PublishRequest) -> Result<RequestedMessage, HttpError> {
    Ok(RequestedMessage {
        has_options: request.id.is_some()
            || request.delay_ms.is_some()
            || request.deliver_at.is_some(),
        message: TransactMessage {
            topic: topic_name(&request.topic)?,
            partition: request.partition.map(PartitionIndex),
            record: request_record(request)?,
        },
    })
}

fn input(
    commit: Option<TransactCommit>,
    ack: Option<TransactAck>,
) -> Result<Option<TransactInput>, HttpError> {
    Ok(match (commit, ack) {
        (Some(_), Some(_)) => {
            return Err(HttpError::invalid_request(
                "give 'commit' or 'ack', not both",
            ));
        }
        (Some(commit), None) => Some(TransactInput::Commit {
            from: cursor(&commit.from)?,
            cursor: cursor(&commit.cursor)?,
            group: commit.group,
        }),
        (None, ack) => {
            ack.map(|TransactAck { group, leases }| TransactInput::Ack { group, leases })
        }
    })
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
