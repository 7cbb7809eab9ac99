//! The `Transact` method.

use broker::{ConsumedInput, TransactMessage};
use bytes::Bytes;
use door::{Door, RequestedMessage, parse_cursor};
use grpc_api::transact_request::Input;
use grpc_api::{PublishRequest, TransactAck, TransactRequest, TransactResponse};

use crate::error::GrpcError;
use crate::frames;
use crate::incoming::Payload;
use crate::publish::{message_of, receipt};

/// The protobuf field numbers of those nested messages in the request that themselves contain lists.
const MESSAGES_FIELD: u32 = 2;
const ACK_FIELD: u32 = 4;

pub(crate) async fn transact(door: Door, payload: Payload) -> Result<Bytes, GrpcError> {
    let (bytes, _memory) = payload
        .one_undecoded(door.budget(), door.limits().body_bytes_max)
        .await?;
    let request: TransactRequest = frames::decode_nested(bytes, &[MESSAGES_FIELD, ACK_FIELD])?;
    let messages: Vec<_> = request
        .messages
        .into_iter()
        .map(message)
        .collect::<Result<_, _>>()?;
    let input = request.input.map(input).transpose()?;
    let transacted = door.transact(request.id, messages, input).await?;
    let receipts = transacted.receipts.iter();
    Ok(frames::encode(&TransactResponse {
        receipts: receipts.map(|(topic, it)| receipt(topic, it)).collect(),
        duplicate: transacted.is_repeat,
    }))
}

fn message(request: PublishRequest) -> Result<RequestedMessage, GrpcError> {
    let has_options = !request.id.is_empty() || !request.acks.is_empty();
    let message = message_of(request)?;
    Ok(RequestedMessage {
        has_options: has_options || message.due.is_some(),
        message: TransactMessage {
            topic: message.topic,
            partition: message.partition,
            record: message.record,
        },
    })
}

fn input(input: Input) -> Result<ConsumedInput, GrpcError> {
    Ok(match input {
        Input::Commit(commit) => ConsumedInput::Commit {
            from: parse_cursor(&commit.start)?,
            cursor: parse_cursor(&commit.cursor)?,
            group: commit.group,
        },
        Input::Ack(TransactAck { group, leases }) => ConsumedInput::Ack { group, leases },
    })
}
