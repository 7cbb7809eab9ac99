//! Output tables of `hark group` for queues.

use std::time::Duration;

use http_api::{GroupAnswer, QueueAnswer, QueueMessageAnswer};
use terminal::output::Table;
use terminal::text::{excerpt, or_unknown};
use terminal::time::{ago, now, rough};
use terminal::units::Span;

/// The maximum number of characters of a failure reason that the table of messages shows.
const REASON_CHARS: usize = 80;
/// The maximum number of characters of a key or message that the table shows.
const CONTENT_CHARS: usize = 30;

pub(super) fn list(queues: &[&GroupAnswer]) -> Table {
    let mut table = Table::new(&["QUEUE", "STATE", "TOPIC", "BACKLOG", "LEASED", "FAILED"]);
    for (name, queue) in queues
        .iter()
        .filter_map(|it| Some((&it.name, it.queue.as_ref()?)))
    {
        table.row([
            name.as_str(),
            state(queue),
            or_none(&queue.topic),
            &or_unknown(queue.backlog),
            &queue.leased.to_string(),
            &queue.failed.to_string(),
        ]);
    }
    table
}

pub(super) fn summary(group: &GroupAnswer, queue: &QueueAnswer) -> Table {
    let totals = &queue.totals;
    let mut table = Table::new(&["QUEUE", &group.name]);
    table.row(["topic", or_none(&queue.topic)]);
    table.row(["state", state(queue)]);
    table.row(["backlog", &or_unknown(queue.backlog)]);
    if let Some(time) = group.oldest_unread {
        table.row(["oldest unfinished", &ago(time, now())]);
    }
    for (name, count) in [
        ("ready", queue.ready),
        ("blocked by a key", queue.blocked),
        ("waiting for a retry", queue.waiting),
        ("leased", queue.leased),
        ("failed", queue.failed),
        ("waiting takes", queue.waiting_takes),
    ] {
        table.row([name, &count.to_string()]);
    }
    let totals = format!(
        "{} acked, {} nacked, {} expired, {} failed, {} lost",
        totals.acked, totals.nacked, totals.expired, totals.failed, totals.lost
    );
    table.row(["totals", &totals]);
    table
}

pub(super) fn settings(name: &str, queue: &QueueAnswer) -> Table {
    let mut table = Table::new(&["QUEUE", name]);
    table.row(["topic", or_none(&queue.topic)]);
    with_settings(table, queue)
}

/// Appends the queue's settings to the table, each under the name of its command-line option.
pub(super) fn with_settings(mut table: Table, queue: &QueueAnswer) -> Table {
    let config = &queue.config;
    let span = |millis| match millis {
        0 => "0s".to_owned(),
        _ => Span(Duration::from_millis(millis)).to_string(),
    };
    table.row(["max-attempts", &config.max_attempts.to_string()]);
    table.row(["lease", &span(config.lease_ms)]);
    table.row(["retry", &span(config.retry_ms)]);
    table.row(["retry-max", &span(config.retry_max_ms)]);
    table.row(["key-order", &config.key_order.to_string()]);
    table.row(["failed-topic", or_none(&config.failed_topic)]);
    table.row(["max-open", &config.max_open.to_string()]);
    table.row(["paused", &config.paused.to_string()]);
    table
}

pub(super) fn messages(messages: &[QueueMessageAnswer<'_>]) -> Table {
    let mut table = Table::new(&[
        "PARTITION",
        "OFFSET",
        "STATE",
        "ATTEMPTS",
        "WORKER",
        "KEY",
        "MESSAGE",
        "REASON",
    ]);

    for message in messages {
        let record = message.record.as_ref();
        let content = |text: Option<&str>| excerpt(text.unwrap_or("-"), CONTENT_CHARS);
        let state = match message.remaining_ms.map(Duration::from_millis) {
            Some(time) => format!("{}, {} left", message.state, rough(time)),
            None if message.in_failed_topic => format!("{}, moved", message.state),
            None => message.state.to_string(),
        };
        // A reason is often the tail of a program's error output, whose last line is the most informative.
        let reason = message.reason.as_deref().and_then(|it| it.lines().last());

        table.row([
            message.partition.to_string(),
            message.offset.to_string(),
            state,
            message.attempts.to_string(),
            or_none(&message.consumer).to_owned(),
            content(record.and_then(|it| it.key.as_deref())),
            content(record.and_then(|it| it.message.as_deref())),
            excerpt(reason.unwrap_or("-"), REASON_CHARS),
        ]);
    }

    table
}

const fn state(queue: &QueueAnswer) -> &'static str {
    match queue {
        _ if queue.config.paused => "paused",
        _ if queue.is_full => "full",
        _ if queue.leased + queue.waiting_takes > 0 => "active",
        _ => "idle",
    }
}

fn or_none(text: &Option<String>) -> &str {
    text.as_deref().unwrap_or("-")
}
