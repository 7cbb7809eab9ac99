//! The `Last` and `PublishIf` methods, which read a key and change it unless another client has.

use broker::{Acks, Condition, ConditionMisuse, Publish, PublishError, ValueDigest};
use bytes::Bytes;
use door::Door;
use door::round::MessageReceipt;
use grpc_api::{LastRequest, LastResponse, PublishIfRequest, PublishIfResponse};

use crate::error::GrpcError;
use crate::fields::topic_name;
use crate::frames;
use crate::incoming::Payload;
use crate::publish::{any_receipt, message_of};
use crate::subscribe::{record, unavailable};

/// The protobuf field number of the request's messages, which themselves contain lists.
const MESSAGES_FIELD: u32 = 1;

pub(crate) async fn last(door: Door, payload: Payload) -> Result<Bytes, GrpcError> {
    let (request, mut memory) = payload
        .one::<LastRequest>(door.budget(), door.limits().body_bytes_max)
        .await?;
    let topic = topic_name(&request.topic)?;
    let mut lookup = match &request.key {
        Some(key) => door.client().last_of_key(&topic, key).await?,
        None => door.client().last(&topic).await?,
    };
    if request.require_current {
        lookup = lookup.unless_outdated()?;
    }

    let bytes = lookup.record.as_ref().map_or(0, |it| it.record.size());
    door.budget().grow(&mut memory, bytes).await?;
    let outages = lookup.unavailable.into_iter();
    Ok(frames::encode(&LastResponse {
        record: lookup.record.map(|it| record(String::new(), it)),
        unavailable: outages.map(|it| unavailable(None, it)).collect(),
    }))
}

pub(crate) async fn publish_if(door: Door, payload: Payload) -> Result<Bytes, GrpcError> {
    let (bytes, mut memory) = payload
        .one_undecoded(door.budget(), door.limits().body_bytes_max)
        .await?;
    let request: PublishIfRequest = frames::decode_nested(bytes, &[MESSAGES_FIELD])?;
    let condition = request.if_version.parse::<Condition>();
    let condition = condition.map_err(|error| GrpcError::request(error.to_string()))?;

    let first = request.messages.first().ok_or(PublishError::Empty)?;
    let topic = topic_name(&first.topic)?;
    let mut records = Vec::new();
    for request in request.messages {
        let message = message_of(request)?;
        let misuse = if message.topic != topic {
            ConditionMisuse::Key
        } else if message.due.is_some() {
            ConditionMisuse::Delay
        } else if message.partition.is_some() {
            ConditionMisuse::Partition
        } else if !matches!(message.acks, Acks::Usual | Acks::All) {
            ConditionMisuse::Acks
        } else {
            door.budget().grow(&mut memory, message.size()).await?;
            records.push(message.record);
            continue;
        };
        return Err(PublishError::InvalidCondition(misuse).into());
    }

    let digests = Vec::from_iter(records.iter().map(ValueDigest::of));
    let publish = Publish::new(&topic, records);
    let receipts = door
        .client()
        .publish_if(publish, condition, Acks::All)
        .await?;

    let receipts = receipts.into_iter().zip(digests);
    let receipts =
        receipts.map(|(it, digest)| MessageReceipt::published(topic.clone(), it, digest));
    Ok(frames::encode(&PublishIfResponse {
        receipts: receipts.map(any_receipt).collect(),
    }))
}
