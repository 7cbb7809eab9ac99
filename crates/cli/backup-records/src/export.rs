//! Reads the records of a stopped node for `hark export`.
//!
//! With `--missing`, the parameter `present` has the messages that the running cluster already has, and they are
//! skipped.

use broker::{Delivered, StoredTopic};
use http_api::{PublishLine, record_answer};
use model::TopicName;
use pubsub_records::existing::ExistingMessages;
use seglog::Store;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::{Out, note};
use tokio::sync::mpsc;

const CHUNK_RECORDS: usize = 1000;

/// Prints the records of `topics` that are not in `present`.
pub fn print_all(
    store: &dyn Store,
    topics: &[StoredTopic],
    present: &mut ExistingMessages,
    out: &mut Out,
    is_text: bool,
) -> Outcome {
    let Some(name) = topics.first().map(StoredTopic::name) else {
        return Ok(());
    };
    read(store, topics, present, &mut |delivered| {
        print(out, name, &delivered, is_text)
    })
}

/// Sends the records that are not in `present` to the task that publishes them. Blocks while the channel is full.
pub fn send_chunks(
    store: &dyn Store,
    topics: &[StoredTopic],
    present: &mut ExistingMessages,
    to: &mpsc::Sender<Outcome<Vec<model::Record>>>,
) {
    let mut chunk = Vec::new();
    let mut is_taken = true;
    let given = read(store, topics, present, &mut |delivered| {
        chunk.push(delivered.record);
        if chunk.len() == CHUNK_RECORDS {
            is_taken = to.blocking_send(Ok(std::mem::take(&mut chunk))).is_ok();
        }
        if is_taken {
            Ok(())
        } else {
            // The publisher has stopped, and reports the cause itself.
            Err(Failure::new(Exit::Ok, ""))
        }
    });
    let rest = match given {
        Ok(()) if chunk.is_empty() => return,
        Ok(()) => Ok(chunk),
        Err(failure) => Err(failure),
    };
    let _ = to.blocking_send(rest);
}

/// Passes each record that is not in `present` to `take`, and warns about unreadable partitions.
fn read(
    store: &dyn Store,
    topics: &[StoredTopic],
    present: &mut ExistingMessages,
    take: &mut dyn FnMut(Delivered) -> Outcome,
) -> Outcome {
    for topic in topics {
        let unreadable = topic.read(store, |delivered| {
            if present.take(&delivered) {
                Ok(())
            } else {
                take(delivered)
            }
        })?;

        for missing in unreadable {
            let index = missing.partition.index;
            let from = missing.from;
            let what = match missing.cause {
                broker::UnreadableCause::Failed(why) => {
                    format!("messages from offset {from} on cannot be read: {why}")
                }
                broker::UnreadableCause::OpenTransaction => format!(
                    "the transaction that began at offset {from} was still open, so its own messages are left out"
                ),
            };
            note(&format!(
                "hark: {}, partition {index}: {what}",
                topic.name()
            ));
        }
    }
    Ok(())
}

fn print(out: &mut Out, topic: &TopicName, delivered: &Delivered, is_text: bool) -> Outcome {
    if is_text {
        let message = delivered.record.value.as_deref().unwrap_or_default();
        out.content(message)?;
        return out.bytes(b"\n");
    }
    let record = record_answer(delivered);
    out.json(&PublishLine {
        topic: Some(topic.as_str().into()),
        message: record.message,
        key: record.key,
        headers: record.headers,
        timestamp: Some(record.timestamp),
        message_encoding: record.message_encoding,
        key_encoding: record.key_encoding,
        ..PublishLine::default()
    })
}
