//! Conversions for queues.

use broker::{GroupDescription, QueueSettings};
use door::millis;
use http_api::{QueueAnswer, QueueConfigAnswer, QueueTotalsAnswer};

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
        idle_workers: Vec::new(),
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
