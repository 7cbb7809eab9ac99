//! Conversions for queues.

use std::borrow::Cow;
use std::time::Duration;

use broker::{Delivered, GroupDescription, QueueMessage, QueueSettings, QueueSettingsChange};
use door::millis;
use http_api::{
    QueueAnswer, QueueConfigAnswer, QueueConfigRequest, QueueMessageAnswer, QueueTotalsAnswer,
    record_answer,
};

use crate::error::HttpError;
use crate::input::topic_name;

pub(crate) fn settings_change(
    request: QueueConfigRequest,
) -> Result<QueueSettingsChange, HttpError> {
    let duration = |change: Option<Option<u64>>| change.map(|it| it.map(Duration::from_millis));
    let failed_topic = request
        .failed_topic
        .map(|it| it.as_deref().map(topic_name).transpose());
    Ok(QueueSettingsChange {
        lease: duration(request.lease_ms),
        max_attempts: request.max_attempts,
        retry: duration(request.retry_ms),
        retry_max: duration(request.retry_max_ms),
        key_order: request.key_order,
        failed_topic: failed_topic.transpose()?,
        paused: request.paused,
        max_open: request.max_open,
    })
}

pub(super) fn queue_answer(group: &GroupDescription) -> Option<Box<QueueAnswer>> {
    let queue = group.queue.as_ref()?;
    Some(Box::new(QueueAnswer {
        topic: queue.topic.as_ref().map(ToString::to_string),
        config: config_answer(&queue.settings),
        backlog: group.backlog(),
        ready: queue.open.ready,
        blocked: queue.open.blocked,
        leased: queue.open.leased,
        waiting: queue.open.waiting,
        failed: queue.failed(),
        waiting_takes: queue.waiting_takes,
        is_full: queue.is_full,
        totals: QueueTotalsAnswer {
            acked: queue.totals.acked,
            nacked: queue.totals.nacked,
            expired: queue.totals.expired,
            failed: queue.totals.failed,
            lost: queue.totals.lost,
        },
    }))
}

pub(crate) fn queue_message(
    message: QueueMessage,
    record: Option<&Delivered>,
    truncated: bool,
) -> QueueMessageAnswer<'_> {
    QueueMessageAnswer {
        partition: message.partition.0,
        offset: message.offset.get(),
        state: Cow::Borrowed(message.state.as_str()),
        attempts: message.attempts,
        consumer: message.consumer,
        reason: message.reason,
        remaining_ms: message.remaining.map(millis),
        in_failed_topic: message.is_in_failed_topic,
        record: record.map(record_answer),
        truncated,
    }
}

fn config_answer(settings: &QueueSettings) -> QueueConfigAnswer {
    QueueConfigAnswer {
        lease_ms: millis(settings.lease),
        max_attempts: settings.max_attempts,
        retry_ms: millis(settings.retry),
        retry_max_ms: millis(settings.retry_max),
        key_order: settings.key_order,
        failed_topic: settings.failed_topic.as_ref().map(ToString::to_string),
        paused: settings.paused,
        max_open: settings.max_open,
    }
}
