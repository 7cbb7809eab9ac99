//! Conversions for the settings and messages of queues.

use std::borrow::Cow;
use std::time::Duration;

use broker::{Delivered, QueueMessage, QueueSettingsChange, truncated_copy};
use door::millis;
use door_http::error::HttpError;
use door_http::input::topic_name;
use http_api::{QueueConfigRequest, QueueMessageAnswer};
use model::Record;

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

/// Splits a listed message into its JSON form without the record, and a copy of the record, shortened if `truncate` is
/// set. Copying lets the buffer of the whole read be freed.
pub(crate) fn queue_message(
    message: QueueMessage,
    truncate: Option<usize>,
) -> (QueueMessageAnswer<'static>, Option<Delivered>) {
    let whole = message.record.as_ref();
    let record = whole.map(|it| truncated_copy(it, truncate.unwrap_or(usize::MAX)));
    let truncated = record.as_ref().map(Record::size) < whole.map(Record::size);
    let delivered = record.map(|record| Delivered {
        partition: message.partition,
        offset: message.offset,
        record,
    });
    let answer = QueueMessageAnswer {
        partition: message.partition.0,
        offset: message.offset.get(),
        state: Cow::Borrowed(message.state.as_str()),
        attempts: message.attempts,
        consumer: message.consumer,
        reason: message.reason,
        remaining_ms: message.remaining.map(millis),
        in_failed_topic: message.is_in_failed_topic,
        record: None,
        truncated,
    };
    (answer, delivered)
}
