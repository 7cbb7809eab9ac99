//! The methods that create and configure queues, and list, redrive and discard their messages.

use std::time::Duration;

use broker::{
    Delivered, GroupDescription, MessageQuery, MessageState, NewQueue, QueueSettingsChange,
    ReadStart, RedriveOutcome,
};
use door::{Door, millis};
use door_grpc::error::GrpcError;
use door_grpc::fields::{self, non_empty, topic_name};
use door_grpc::subscribe::record;
use grpc_api::{
    ConfigureQueueRequest, CreateQueueRequest, Group, GroupRequest, ListQueueMessagesRequest,
    ListQueueMessagesResponse, Queue, QueueConfig, QueueMessage, QueueTotals, RedriveRequest,
    RedriveResponse,
};
use model::limits::BROWSE_RECORDS_DEFAULT;

use crate::groups::group;

pub(crate) async fn create(door: &Door, request: CreateQueueRequest) -> Result<Group, GrpcError> {
    let now = door.client().now();
    let start = non_empty(&request.start).map(|text| door::parse_start("start", text, now));
    let topic = match (non_empty(&request.topic), start.transpose()?) {
        (Some(topic), start) => Some((topic_name(topic)?, start.unwrap_or(ReadStart::Earliest))),
        (None, Some(_)) => return Err(GrpcError::request("'start' needs 'topic'")),
        (None, None) => None,
    };
    let new = NewQueue {
        name: request.name,
        topic,
        settings: settings_change(&request.config.unwrap_or_default())?,
    };
    Ok(group(door.client().create_queue(new).await?))
}

pub(crate) async fn configure(
    door: &Door,
    request: ConfigureQueueRequest,
) -> Result<Group, GrpcError> {
    let mut change = settings_change(&request.config.unwrap_or_default())?;
    for field in &request.reset {
        reset(&mut change, field)?;
    }
    let changed = door.client().configure_queue(&request.group, change);
    Ok(group(changed.await?))
}

pub(crate) async fn messages(
    door: &Door,
    request: ListQueueMessagesRequest,
) -> Result<ListQueueMessagesResponse, GrpcError> {
    if request.max == Some(0) {
        return Err(GrpcError::request("'max' is at least 1"));
    }
    let query = MessageQuery {
        state: non_empty(&request.state).map(state_named).transpose()?,
        after: non_empty(&request.after).map(str::to_owned),
        max: request.max.map_or(BROWSE_RECORDS_DEFAULT, |it| it as usize),
        group: request.group,
    };
    let page = door.client().queue_messages(query).await?;
    Ok(ListQueueMessagesResponse {
        messages: page.messages.into_iter().map(message).collect(),
        next: page.next.unwrap_or_default(),
    })
}

pub(crate) async fn redrive(
    door: &Door,
    request: RedriveRequest,
) -> Result<RedriveResponse, GrpcError> {
    let redriven = door.client().redrive(&request.group, request.max);
    let RedriveOutcome { count, remaining } = redriven.await?;
    Ok(RedriveResponse { count, remaining })
}

pub(crate) async fn discard(
    door: &Door,
    request: GroupRequest,
) -> Result<RedriveResponse, GrpcError> {
    let RedriveOutcome { count, remaining } = door.client().discard_failed(&request.group).await?;
    Ok(RedriveResponse { count, remaining })
}

pub(crate) fn queue(group: &GroupDescription) -> Option<Queue> {
    let queue = group.queue.as_ref()?;
    let settings = &queue.settings;
    let totals = &queue.totals;

    Some(Queue {
        topic: fields::label(queue.topic.as_ref()),
        config: Some(QueueConfig {
            lease_ms: Some(millis(settings.lease)),
            max_attempts: Some(settings.max_attempts),
            retry_ms: Some(millis(settings.retry)),
            retry_max_ms: Some(millis(settings.retry_max)),
            key_order: Some(settings.key_order),
            failed_topic: fields::label(settings.failed_topic.as_ref()),
            paused: Some(settings.paused),
            max_open: Some(settings.max_open),
        }),
        backlog: group.backlog(),
        ready: queue.open.ready,
        blocked: queue.open.blocked,
        leased: queue.open.leased,
        waiting: queue.open.waiting,
        failed: queue.failed(),
        waiting_takes: queue.waiting_takes,
        is_full: queue.is_full,
        totals: Some(QueueTotals {
            acked: totals.acked,
            nacked: totals.nacked,
            expired: totals.expired,
            failed: totals.failed,
            lost: totals.lost,
        }),
    })
}

fn settings_change(config: &QueueConfig) -> Result<QueueSettingsChange, GrpcError> {
    let duration = |millis: Option<u64>| millis.map(Duration::from_millis).map(Some);
    let failed_topic = non_empty(&config.failed_topic).map(topic_name);
    Ok(QueueSettingsChange {
        lease: duration(config.lease_ms),
        max_attempts: config.max_attempts.map(Some),
        retry: duration(config.retry_ms),
        retry_max: duration(config.retry_max_ms),
        key_order: config.key_order.map(Some),
        failed_topic: failed_topic.transpose()?.map(Some),
        paused: config.paused.map(Some),
        max_open: config.max_open.map(Some),
    })
}

fn reset(change: &mut QueueSettingsChange, field: &str) -> Result<(), GrpcError> {
    let was_set = match field {
        "lease_ms" => change.lease.replace(None).is_some(),
        "max_attempts" => change.max_attempts.replace(None).is_some(),
        "retry_ms" => change.retry.replace(None).is_some(),
        "retry_max_ms" => change.retry_max.replace(None).is_some(),
        "key_order" => change.key_order.replace(None).is_some(),
        "failed_topic" => change.failed_topic.replace(None).is_some(),
        "paused" => change.paused.replace(None).is_some(),
        "max_open" => change.max_open.replace(None).is_some(),
        _ => return fields::check_reset(field, None),
    };
    fields::check_reset(field, Some(was_set))
}

fn state_named(name: &str) -> Result<MessageState, GrpcError> {
    let found = MessageState::ALL.into_iter().find(|it| it.as_str() == name);
    found.ok_or_else(|| GrpcError::request("'state' is ready, blocked, leased, waiting or failed"))
}

fn message(message: broker::QueueMessage) -> QueueMessage {
    let partition = message.partition;
    let offset = message.offset;
    let delivered = message.record.map(|record| Delivered {
        partition,
        offset,
        record,
    });
    QueueMessage {
        partition: partition.0,
        offset: offset.get(),
        state: message.state.as_str().to_owned(),
        attempts: message.attempts,
        consumer: message.consumer.unwrap_or_default(),
        reason: message.reason.unwrap_or_default(),
        remaining_ms: message.remaining.map(millis),
        in_failed_topic: message.is_in_failed_topic,
        record: delivered.map(|it| record(String::new(), it)),
    }
}
