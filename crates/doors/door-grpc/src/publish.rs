//! The `Publish` and `PublishStream` methods.
//!
//! A stream works in rounds: all messages received so far are published together, while the next ones arrive. So
//! messages share batches and disk syncs, and stay in order.

use std::pin::pin;
use std::time::Duration;

use broker::{Acks, DeliveryTime};
use bytes::{Bytes, BytesMut};
use door::Door;
use door::round::{self, Message, MessageReceipt, no_receipt};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use grpc_api::publish_response::Outcome;
use grpc_api::{PublishRequest, PublishResponse};
use listener::LimitError;
use model::{Header, PartitionIndex, Record, Timestamp, TopicName};

use crate::error::{GrpcError, Status};
use crate::fields::{non_empty, topic_name};
use crate::frames;
use crate::incoming::{MessageBatch, Payload};
use crate::outgoing::{HEARTBEAT, ResponseSender};

/// A round is full once it has this many messages or bytes.
const ROUND_MESSAGES_MAX: usize = 4096;
const ROUND_BYTES: usize = 1 << 20;

pub(crate) async fn one(door: Door, payload: Payload) -> Result<Bytes, GrpcError> {
    let (request, _memory) = payload
        .one::<PublishRequest>(door.budget(), door.limits().body_bytes_max)
        .await?;
    let message = message_of(request)?;
    let mut outcomes = round::publish::<GrpcError>(door.client(), vec![Ok(message)]).await;
    let receipt = outcomes.pop().ok_or_else(no_receipt)??;
    Ok(frames::encode(&any_receipt(receipt)))
}

pub(crate) async fn stream(
    door: Door,
    payload: Payload,
    outgoing: ResponseSender,
) -> Result<(), GrpcError> {
    let _slot = door.reader_slot()?;
    let wants_heartbeats = payload.wants_heartbeats;
    let mut incoming = payload.read(door.budget(), door.limits().body_bytes_max);

    let is_logged_in = || door.client().has_all_rights().map(drop);
    let logged_out = door.client().until_denied(is_logged_in);
    let closing = door.listener().closing().map(|()| LimitError::Closing);
    // Unlike `select!`, this polls only the futures that were woken.
    let mut interruptions = FuturesUnordered::from_iter([
        closing.map(GrpcError::from).boxed(),
        logged_out.map(GrpcError::from).boxed(),
    ]);

    loop {
        let next = async {
            incoming.receive_ahead(1).await;
            incoming.next(ROUND_MESSAGES_MAX, ROUND_BYTES).await
        };
        let messages = tokio::select! {
            biased;
            Some(interruption) = interruptions.next() => return Err(interruption),
            messages = next => messages?,
            failed = send_heartbeats(&outgoing), if wants_heartbeats => return Err(failed),
        };
        let Some(messages) = messages else {
            return Ok(());
        };

        let mut published = pin!(publish(&door, messages));
        let (responses, denied) = tokio::select! {
            biased;
            done = &mut published => done,
            () = incoming.receive_ahead(ROUND_BYTES) => published.await,
        };

        incoming.unless_stalled(outgoing.send(responses)).await?;
        denied.map_or(Ok(()), Err)?;
    }
}

/// Sends empty responses as heartbeats until a send fails. Clients must opt in, because they match responses to
/// messages by position.
async fn send_heartbeats(outgoing: &ResponseSender) -> GrpcError {
    loop {
        tokio::time::sleep(HEARTBEAT).await;
        let heartbeat = frames::encode(&PublishResponse::default());
        if let Err(failed) = outgoing.send(heartbeat).await {
            return failed;
        }
    }
}

/// Publishes one round. Returns the encoded responses and, if authorization failed, the error that ends the stream.
async fn publish(
    door: &Door,
    MessageBatch { all, mut memory }: MessageBatch,
) -> (Bytes, Option<GrpcError>) {
    let parse = |bytes| message_of(frames::decode::<PublishRequest>(bytes)?);
    let mut messages: Vec<_> = all.into_iter().map(parse).collect();
    let size = messages.iter().flatten().map(Message::size).sum();
    if let Err(full) = door.budget().grow(&mut memory, size).await {
        messages.fill_with(|| Err(full.into()));
    }
    let mut responses = BytesMut::new();
    let mut denied = None;
    for outcome in round::publish(door.client(), messages).await {
        let outcome = Some(match outcome {
            Ok(receipt) => Outcome::Receipt(any_receipt(receipt)),
            Err(refusal) => {
                if matches!(
                    refusal.status,
                    Status::PermissionDenied | Status::Unauthenticated
                ) {
                    denied.get_or_insert_with(|| refusal.clone());
                }
                Outcome::Error(refusal.to_field())
            }
        });
        frames::append(&mut responses, &PublishResponse { outcome });
    }
    (responses.freeze(), denied)
}

pub(crate) fn message_of(request: PublishRequest) -> Result<Message, GrpcError> {
    let topic = topic_name(&request.topic)?;
    if request.message.is_none() && request.key.is_none() {
        return Err(GrpcError::request(
            "'message' is not set, and there is no key to delete",
        ));
    }
    let acks = match non_empty(&request.acks).map(str::parse) {
        None => Acks::Usual,
        Some(Ok(acks)) if acks != Acks::None => acks,
        Some(_) => return Err(GrpcError::request("'acks' is 'all', 'local' or 'copies=N'")),
    };

    let negative = || GrpcError::request("a timestamp is not negative: milliseconds since 1970");
    let timestamp = request
        .timestamp
        .map(|it| Timestamp::from_millis(it).ok_or_else(negative));
    let due = match (request.delay_ms, request.deliver_at) {
        (None, None) => None,
        (Some(millis), None) => Some(DeliveryTime::After(Duration::from_millis(millis))),
        (None, Some(time)) => Some(DeliveryTime::At(
            Timestamp::from_millis(time).ok_or_else(negative)?,
        )),
        _ => {
            return Err(GrpcError::request(
                "give 'delay_ms' or 'deliver_at', not both",
            ));
        }
    };

    let headers = request.headers.into_iter().map(|header| Header {
        name: header.name.into(),
        value: header.value,
    });
    let mut record = Record {
        key: request.key,
        value: request.message,
        headers: headers.collect(),
        timestamp: timestamp.transpose()?,
    };
    let id = (!request.id.is_empty()).then(|| request.id.into());
    broker::set_id(&mut record, id)?;

    let partition = request.partition.map(PartitionIndex);
    Ok(Message {
        topic,
        partition,
        acks,
        due,
        record,
    })
}

pub(crate) fn any_receipt(any: MessageReceipt) -> grpc_api::Receipt {
    match any {
        MessageReceipt::Published(topic, it, version) => grpc_api::Receipt {
            version: version.map(|it| it.to_string()).unwrap_or_default(),
            ..receipt(&topic, &it)
        },
        MessageReceipt::Scheduled(topic, it) => grpc_api::Receipt {
            topic: topic.to_string(),
            copies: it.copies.into(),
            duplicate: it.duplicate,
            deliver_at: Some(it.deliver_at.as_millis()),
            id: it.id,
            ..grpc_api::Receipt::default()
        },
    }
}

pub(crate) fn receipt(topic: &TopicName, receipt: &broker::Receipt) -> grpc_api::Receipt {
    grpc_api::Receipt {
        topic: topic.as_str().to_owned(),
        partition: receipt.partition.0,
        offset: receipt.offset.get(),
        timestamp: receipt.timestamp.as_millis(),
        mode: receipt.mode.as_str().to_owned(),
        epoch: receipt.leader_epoch.0,
        copies: receipt.copies.into(),
        nodes: receipt.nodes.iter().map(|node| node.0.into()).collect(),
        duplicate: receipt.duplicate,
        deliver_at: None,
        id: String::new(),
        version: String::new(),
    }
}
