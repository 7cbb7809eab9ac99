//! The route that runs a transaction.

use broker::{ConditionMisuse, ConsumedInput, TransactMessage};
use door::RequestedMessage;
use http_api::{PublishRequest, TransactAck, TransactAnswer, TransactCommit, TransactRequest};
use model::PartitionIndex;

use crate::convert::{cursor, receipt, request_record};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Json, NoQuery, topic_name};
use crate::publish::conditional::{Precondition, misuse};
use crate::reply::{self, Reply};

/// `POST /transactions`: responds once the transaction is committed, and its messages can be read.
pub(crate) async fn transact(
    door: Door,
    _: NoQuery,
    Precondition(condition): Precondition,
    Json(request, _memory): Json<TransactRequest>,
) -> Reply {
    if condition.is_some() || request.messages.iter().any(|it| it.if_version.is_some()) {
        return Err(misuse(ConditionMisuse::Transaction));
    }

    let messages: Vec<_> = request
        .messages
        .into_iter()
        .map(message)
        .collect::<Result<_, _>>()?;
    let id = request.id;
    let input = input(request.commit, request.ack)?;
    let transacted = door.transact(id.clone(), messages, input).await?;
    let receipts = transacted.receipts.iter();
    reply::ok(&TransactAnswer {
        id,
        receipts: receipts.map(|(topic, it)| receipt(topic, it)).collect(),
        duplicate: transacted.is_repeat,
    })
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
) -> Result<Option<ConsumedInput>, HttpError> {
    Ok(match (commit, ack) {
        (Some(_), Some(_)) => {
            return Err(HttpError::invalid_request(
                "give 'commit' or 'ack', not both",
            ));
        }
        (Some(commit), None) => Some(ConsumedInput::Commit {
            from: cursor(&commit.from)?,
            cursor: cursor(&commit.cursor)?,
            group: commit.group,
        }),
        (None, ack) => {
            ack.map(|TransactAck { group, leases }| ConsumedInput::Ack { group, leases })
        }
    })
}
