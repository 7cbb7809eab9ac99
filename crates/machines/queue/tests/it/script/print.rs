//! Formats replies and the state of a queue for a scenario's trace.

use queue::{
    Error, GrantedLease, KeyHash, Lease, Message, MessageNumber, MessageState, OpenMessage, Queue,
    QueueReply,
};

use crate::host::PARTITION;

pub(super) fn reply(result: &Result<QueueReply, Error>) -> String {
    match result {
        Ok(QueueReply::Done) => "ok".to_owned(),
        Ok(QueueReply::Count(count)) => count.to_string(),
        Ok(QueueReply::Leased(grants)) => join(grants.iter().map(grant)),
        Ok(QueueReply::Answered(results)) => join(results.iter().map(|it| match it {
            Ok(()) => "ok".to_owned(),
            Err(error) => format!("{error:?}"),
        })),
        Err(Error::Setting(why)) => why.to_string(),
        Err(error) => format!("{error:?}"),
    }
}

pub(super) fn list(queue: &Queue) -> Vec<String> {
    let lines = Vec::from_iter(queue.messages(MessageNumber(0), None).map(open_message));
    if lines.is_empty() {
        vec!["no open messages".to_owned()]
    } else {
        lines
    }
}

pub(super) fn summary(queue: &Queue) -> String {
    let summary = queue.summary();
    let totals = summary.totals;
    let open = MessageState::ALL.map(|it| (summary.open.of(it), it.as_str()));
    let totals = [
        (totals.acked, "acked"),
        (totals.nacked, "nacked"),
        (totals.expired, "expired"),
        (totals.failed, "failed"),
        (totals.lost, "lost"),
        (totals.in_failed_topic, "in the failed topic"),
    ];
    let mut text = format!("open: {}; totals: {}", counts(&open), counts(&totals));
    if let Some(mark) = queue.done_before().get(&PARTITION) {
        text += &format!("; done before {mark}");
        let attempted = queue.attempted_before(&[].into());
        if let Some(later) = attempted.get(&PARTITION).filter(|it| *it != mark) {
            text += &format!(", attempted before {later}");
        }
    }
    if let Some(it) = summary.blocker {
        text += &format!("; offset {} blocks {}", it.message.offset, it.blocked);
    }
    text
}

fn grant(grant: &GrantedLease) -> String {
    let name = name(grant.lease, &grant.message);
    format!("{name} attempt {}", grant.attempt)
}

fn open_message(open: OpenMessage) -> String {
    let name = name(open.lease, &open.message);
    let state = open.state.as_str();
    let details = [
        Some(format!("{name} {state}")),
        (open.attempts > 0).then(|| format!("attempts {}", open.attempts)),
        open.consumer.map(|it| format!("by {it}")),
        open.remaining.map(|it| format!("{it:?} left")),
        open.reason.map(|it| format!("'{it}'")),
    ];
    join(details.into_iter().flatten())
}

/// Returns the lease, the key, and the position unless it equals the message's number.
fn name(lease: Lease, message: &Message) -> String {
    let mut text = format!("{}#{}", lease.number.0, lease.serial);
    if let Some(key) = (b'a'..=b'z').find(|it| message.key == Some(KeyHash::of(&[*it]))) {
        text += &format!(" key {}", char::from(key));
    }
    if message.partition != PARTITION {
        text += " (copy)";
    } else if message.offset.get() != lease.number.0 {
        text += &format!(" (offset {})", message.offset);
    }
    text
}

fn counts(counts: &[(u64, &str)]) -> String {
    let present = counts.iter().filter(|(count, _)| *count > 0);
    join(present.map(|(count, name)| format!("{count} {name}")))
}

fn join(parts: impl Iterator<Item = String>) -> String {
    let joined = parts.reduce(|all, part| format!("{all}, {part}"));
    joined.unwrap_or_else(|| "none".to_owned())
}
