//! `hark pub --delay` and `--at`: schedules messages instead of publishing them now.

use hark_client::{Message, Schedule};
use model::{Record, TopicName};
use terminal::context::Context;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::Table;
use terminal::stop::StopSignal;
use terminal::text::counted;
use terminal::units::Span;
use tokio::sync::mpsc::Receiver;

use super::id_field::id_in;
use super::input::Chunk;
use super::{PublishArgs, failure};
use crate::sealing::SealingKeys;

#[derive(Debug, serde::Serialize)]
struct Summary<'a> {
    topic: &'a str,
    /// The number of leading lines that are scheduled.
    lines: u64,
}

/// Returns the schedule that the options ask for, if any.
pub(super) fn schedule_of(args: &PublishArgs) -> Option<Schedule> {
    let after = args.delay.map(|Span(delay)| Schedule::after(delay));
    let mut schedule = after.or_else(|| Some(Schedule::at_ms(args.at?.0)))?;
    if let Some(acks) = &args.acks {
        schedule = schedule.acks(acks.clone());
    }
    if let Some(partition) = args.partition {
        schedule = schedule.partition(partition);
    }
    if let Some(Span(period)) = args.retry_for {
        schedule = schedule.retry_for(period);
    }
    Some(schedule)
}

pub(super) async fn one(
    topic: &TopicName,
    record: Record,
    (args, schedule): (&PublishArgs, &Schedule),
    sealing: Option<&SealingKeys>,
    mut context: Context,
) -> Outcome {
    let message = messages(vec![record], args, sealing)?.pop();
    let message = message.ok_or_else(|| Failure::failed("there is no message"))?;
    let scheduled = context.client.schedule(topic.as_str(), message, schedule);
    let receipt = scheduled.await.map_err(|it| failure(topic, it))?;
    // Without an id, a duplicate is only this command's own retry.
    let is_repeat = receipt.duplicate && (args.id.is_some() || args.id_field.is_some());
    let line = format!(
        "{}scheduled in {topic} for {}, id {}",
        if is_repeat { "already " } else { "" },
        terminal::time::rfc3339(receipt.deliver_at),
        receipt.id
    );
    context.out.show(&receipt, || table_of(line))?;
    context.out.flush()
}

/// Schedules all lines in order, and prints how many even after a failure.
pub(super) async fn lines(
    topic: &TopicName,
    mut chunks: Receiver<Outcome<Chunk>>,
    (args, schedule): (&PublishArgs, &Schedule),
    sealing: Option<&SealingKeys>,
    mut context: Context,
) -> Outcome {
    let (mut lines, mut stop) = (0, StopSignal::new()?);
    let send_all = async {
        while let Some(chunk) = chunks.recv().await {
            let messages = messages(chunk?, args, sealing)?;
            let count = messages.len() as u64;
            let sent = context
                .client
                .schedule_all(topic.as_str(), messages, schedule);
            sent.await.map_err(|it| failure(topic, it))?;
            lines += count;
        }
        Ok(())
    };
    let end = tokio::select! {
        _ = stop.next() => Err(Failure::new(Exit::Interrupted, "interrupted")),
        end = send_all => end,
    };
    let rest = match end {
        Ok(()) => "",
        Err(_) => "; some later lines may be scheduled too",
    };
    let line = format!("scheduled {} in {topic}{rest}", counted(lines, "message"));
    let topic = topic.as_str();
    context
        .out
        .show(&Summary { topic, lines }, || table_of(line))?;
    context.out.flush()?;
    end
}

fn messages(
    records: Vec<Record>,
    args: &PublishArgs,
    sealing: Option<&SealingKeys>,
) -> Outcome<Vec<Message>> {
    let key = sealing.map(|it| it.recipients().batch_key()).transpose();
    let mut key = key.map_err(|error| Failure::failed(error.to_string()))?;
    let message = |mut record: Record| {
        let in_field = args.id_field.as_ref().map(|name| id_in(&record, name));
        let in_field = in_field.transpose();
        let in_field = in_field.map_err(|why| Failure::new(Exit::Refused, why))?;
        if let Some((key, value)) = key.as_mut().zip(record.value.as_mut()) {
            *value = key.seal(record.key.as_deref(), value).into();
        }
        Ok(match in_field.or_else(|| args.id.clone()) {
            Some(id) => Message::from(record).id(id),
            None => Message::from(record),
        })
    };
    records.into_iter().map(message).collect()
}

fn table_of(line: String) -> Table {
    let mut table = Table::default();
    table.row([line]);
    table
}
