//! The rules that explain why a queue does not advance.

use broker_api::{DiagnosticFinding, QueueDescription};
use model::limits::GROUP_STALL_TIME;

/// Returns the findings, most important first.
pub(crate) fn findings(queue: &QueueDescription) -> impl Iterator<Item = DiagnosticFinding> {
    let all = [
        paused(queue),
        full(queue),
        no_workers(queue),
        copy_refused(queue),
        failed(queue),
    ];
    all.into_iter().flatten()
}

fn paused(queue: &QueueDescription) -> Option<DiagnosticFinding> {
    queue.settings.paused.then(|| DiagnosticFinding {
        reason: "paused",
        message: "The queue is paused, so it delivers no messages.".to_owned(),
        advice: "Set paused to false when its workers can continue.".to_owned(),
    })
}

fn full(queue: &QueueDescription) -> Option<DiagnosticFinding> {
    let open = queue.open;
    if !queue.is_full || open.ready > 0 {
        return None;
    }

    let count = open.unfinished() + open.failed;
    let limit = if count >= u64::from(queue.settings.max_open) * 3 / 4 {
        "max_open"
    } else {
        "the node's memory"
    };

    let (cause, advice) = match queue.blocker.filter(|it| it.blocked >= open.failed) {
        Some(blocker) => (
            format!(
                " {} wait for the key of offset {} in partition {}.",
                blocker.blocked, blocker.offset, blocker.partition
            ),
            "Finish or reject that message, use more keys, turn key_order off, or raise the limit.",
        ),
        None if open.failed > 0 => (
            format!(" {} of them have failed.", open.failed),
            "Redrive or discard the failed messages, or set a failed_topic.",
        ),
        None => (
            String::new(),
            "Answer for the open messages, or raise the limit.",
        ),
    };

    Some(DiagnosticFinding {
        reason: "queue_full",
        message: format!(
            "The queue reads no further in some or all partitions, because {limit} allows no more than its {count} open messages.{cause}"
        ),
        advice: advice.to_owned(),
    })
}

fn no_workers(queue: &QueueDescription) -> Option<DiagnosticFinding> {
    let is_unattended =
        queue.waiting_takes + queue.open.leased == 0 && queue.idle >= GROUP_STALL_TIME;
    (is_unattended && queue.open.ready > 0 && !queue.settings.paused).then(|| DiagnosticFinding {
        reason: "no_workers",
        message: format!(
            "The queue has messages, but no worker has taken one for {} seconds.",
            queue.idle.as_secs()
        ),
        advice: "Start a worker, or delete the queue if it is no longer needed.".to_owned(),
    })
}

fn copy_refused(queue: &QueueDescription) -> Option<DiagnosticFinding> {
    let why = queue
        .copy_error
        .as_ref()
        .filter(|_| queue.open.failed > 0)?;
    Some(DiagnosticFinding {
        reason: "failed_topic_refuses",
        message: format!(
            "Failed messages stay in the queue, because they cannot be copied: {why}."
        ),
        advice: "Make the failed topic accept them; the queue keeps trying.".to_owned(),
    })
}

fn failed(queue: &QueueDescription) -> Option<DiagnosticFinding> {
    let count = queue.failed();
    let subject = if count == 1 {
        "message has"
    } else {
        "messages have"
    };
    (count > 0).then(|| DiagnosticFinding {
        reason: "failed_messages",
        message: format!("{count} {subject} failed."),
        advice: "Read the reasons and fix the cause; then redrive or discard the messages."
            .to_owned(),
    })
}
