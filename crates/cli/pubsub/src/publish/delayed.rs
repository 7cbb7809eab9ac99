//! `hark pub --delay` and `--at`: schedules messages instead of publishing them now.

use hark_client::ranges::Ranges;
use hark_client::{Message, Schedule};
use model::{ErrorCode, Record, TopicName};
use pubsub_records::publish::chunk::{Chunk, LineMap, line_error};
use pubsub_records::requests;
use pubsub_records::sealing::SealingKeys;
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::stop::StopSignal;
use terminal::text::counted;
use terminal::units::Span;
use tokio::sync::mpsc::Receiver;

use super::{PublishArgs, failure, sealer};

#[derive(Debug, serde::Serialize)]
struct Summary<'a> {
    topic: &'a str,
    /// The number of messages that have been scheduled, counted from the start of the input.
    lines: u64,
    /// The input line in which the last scheduled message ends, if that differs from `lines`.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_line: Option<u64>,
}

/// Returns the schedule that the options request, or `None` without `--delay` or `--at`.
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
    args: &PublishArgs,
    schedule: &Schedule,
    sealing: Option<&SealingKeys>,
    mut context: Context,
) -> Outcome {
    let message = converter(args, sealing)?(record).map_err(Failure::refused)?;
    let scheduled = context.client.schedule(topic.as_str(), message, schedule);
    let receipt = scheduled.await.map_err(|it| failure(topic, it))?;

    let line = format!(
        "{}scheduled in {topic} for {}, id {}",
        args.already(receipt.duplicate),
        terminal::time::rfc3339(receipt.deliver_at),
        receipt.id
    );
    context.out.show_line(&receipt, &line)
}

/// Schedules all lines in order. Prints the number of scheduled messages, even after a failure.
pub(super) async fn lines(
    topic: &TopicName,
    mut chunks: Receiver<Outcome<Chunk>>,
    args: &PublishArgs,
    schedule: &Schedule,
    sealing: Option<&SealingKeys>,
    mut context: Context,
) -> Outcome {
    let mut lines = 0;
    let mut map = LineMap::default();
    let mut stop = StopSignal::new()?;

    let send_all = async {
        while let Some(chunk) = chunks.recv().await {
            let chunk = chunk?;
            map.add(&chunk);

            let mut convert = converter(args, sealing)?;
            let mut messages = Vec::new();
            let mut refusal = Ok(());
            let mut largest = (0, 0);
            for (record, number) in chunk.records.into_iter().zip(lines + 1..) {
                let size = record.size();
                match convert(record) {
                    Ok(message) => messages.push(message),
                    Err(why) => {
                        refusal = Err(line_error(map.lines(number).first, why));
                        break;
                    }
                }
                largest = largest.max((size, number));
            }

            let last = lines + messages.len() as u64;
            if !messages.is_empty() {
                let sent =
                    requests::schedule_all(&context.client, topic.as_str(), messages, schedule);
                sent.await.map_err(|error| {
                    // The error does not name a line, so a size error is attributed to the largest message.
                    let (first, last) = match error.code() {
                        Some(ErrorCode::MessageTooLarge) => (largest.1, largest.1),
                        _ => (lines + 1, last),
                    };
                    let mut refused = Ranges::default();
                    refused.insert_run(map.lines(first).first, map.lines(last).first);
                    let failure = failure(topic, error);
                    Failure::new(failure.exit, format!("{}: {failure}", refused.described()))
                })?;
            }

            lines = last;
            map.forget_before(last);
            refusal?;
        }
        Ok(())
    };

    let end = tokio::select! {
        _ = stop.next() => Err(Failure::interrupted()),
        end = send_all => end,
    };

    let last_line = Some(map.counted(lines).last).filter(|last| *last != lines);
    let rest = match (&end, last_line) {
        (Ok(()), _) => String::new(),
        (Err(_), None) => "; some later lines may be scheduled too".to_owned(),
        (Err(_), Some(last)) => {
            format!(", up to line {last}; some later lines may be scheduled too")
        }
    };

    let line = format!("scheduled {} in {topic}{rest}", counted(lines, "message"));
    let summary = Summary {
        topic: topic.as_str(),
        lines,
        last_line,
    };
    context.out.show_line(&summary, &line)?;
    end
}

/// Returns a function that gives a record its id and its key, and seals it.
fn converter(
    args: &PublishArgs,
    sealing: Option<&SealingKeys>,
) -> Outcome<impl FnMut(Record) -> Result<Message, String>> {
    let mut seal = sealer(sealing)?;
    let fields = args.fields();
    Ok(move |mut record: Record| {
        let in_field = fields.apply(&mut record)?;
        seal(&mut record);
        Ok(args.message_of(record, in_field))
    })
}
