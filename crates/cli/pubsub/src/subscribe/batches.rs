//! Reads batches as they are stored, and decodes them here: much less work for the server than JSON.
//!
//! While an answer is shown, the next one is on its way.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use hark_client::{CallError, Client, Request};
use http_api::{BatchesAnswer, BatchesPart};
use memchr::memchr;
use model::{Delivered, Offset, PartitionIndex};
use terminal::exit::Outcome;
use terminal::output::note;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::{JoinHandle, yield_now};
use wire::Batch;

use super::Reading;
use super::follow::Position;

/// About how many bytes of messages are written at once.
const CHUNK_BYTES: usize = 64 * 1024;
/// After an answer of this size another large one is likely to follow.
const BACKLOG_BYTES: usize = 256 * 1024;
/// How long the server waits for something to deliver.
const WAIT: Duration = Duration::from_secs(20);
/// The same for a reader that only wants what is there.
const WAIT_BEFORE_END: Duration = Duration::from_millis(100);

/// Reads until the end is reached or the server fails.
pub(super) async fn read(
    reading: &mut Reading,
    position: &mut Position,
) -> Outcome<Result<(), CallError>> {
    let client = reading.context.client.clone();
    let mut next = Ahead::ask(&client, reading, position, true);
    while !reading.is_done() {
        let answer = reading.printer.quota().unless_used_up(next.answer()).await;
        let (head, batches, _room) = match answer {
            Some(Ok(answer)) => answer,
            Some(Err(error)) => return Ok(Err(error)),
            None => break,
        };
        reading.reached().await;
        reading.enter(&head.cursor);
        let after = Position::After(head.cursor.clone());
        next = Ahead::ask(&client, reading, &after, batches.len() >= BACKLOG_BYTES);
        if let Err(error) = show(reading, &head, batches).await? {
            return Ok(Err(error));
        }
        *position = after;
        reading.came_to(&head.cursor);
        reading.pass_on().await?;
        reading.unavailable.hear(head.unavailable);
        reading.retry.succeeded();
    }
    Ok(Ok(()))
}

/// Its first line, its batches, and its place among the large answers.
type Answer = (BatchesAnswer, Bytes, Option<OwnedSemaphorePermit>);

/// An answer that is on its way.
struct Ahead(JoinHandle<Result<Answer, CallError>>);

impl Ahead {
    /// Only a few topics read a backlog at once, and none of them waits for messages meanwhile.
    fn ask(client: &Client, reading: &Reading, position: &Position, is_backlog: bool) -> Self {
        let topic = reading.topic.as_str();
        let wait = match reading.until {
            _ if is_backlog => Duration::ZERO,
            Some(_) => WAIT_BEFORE_END,
            None => client.poll_wait(WAIT),
        };
        let request = Request::get(&["topics", topic, "batches"])
            .or_post(&["topics", topic, "fetch"])
            .query_opt("partition", reading.partition_list());
        let request = match position {
            // It is answered at once, with a cursor that keeps the place.
            Position::From(from) => request.query("from", from).query("timeout_ms", 0),
            Position::After(cursor) => request
                .query("cursor", cursor)
                .query("timeout_ms", wait.as_millis())
                .waits(wait),
        };
        let (client, backlogs) = (client.clone(), Arc::clone(&reading.backlogs));
        Self(tokio::spawn(async move {
            let room = match is_backlog {
                true => backlogs.acquire_owned().await.ok(),
                false => None,
            };
            let (head, batches) = split(client.ask_bytes(&request).await?)?;
            Ok((head, batches, room))
        }))
    }

    async fn answer(&mut self) -> Result<Answer, CallError> {
        let ended = |error: tokio::task::JoinError| Err(CallError::Lost(error.to_string()));
        (&mut self.0).await.unwrap_or_else(ended)
    }
}

impl Drop for Ahead {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The first line, and the batches after it.
fn split(mut answer: Bytes) -> Result<(BatchesAnswer, Bytes), CallError> {
    let line = memchr(b'\n', &answer).ok_or_else(|| strange("an answer without a first line"))?;
    let head = serde_json::from_slice(&answer.split_to(line));
    answer.advance(1);
    Ok((head.map_err(strange)?, answer))
}

async fn show(
    reading: &mut Reading,
    head: &BatchesAnswer,
    mut batches: Bytes,
) -> Outcome<Result<(), CallError>> {
    head.gaps.iter().for_each(|gap| reading.printer.gap(gap));
    for part in &head.batches {
        let size = usize::try_from(part.bytes).unwrap_or(usize::MAX);
        if size > batches.len() {
            return Ok(Err(strange("an answer that is shorter than it says")));
        }
        let mut of_part = batches.split_to(size);
        while !of_part.is_empty() {
            let batch = match Batch::parse_first(&of_part) {
                Ok(batch) => batch,
                Err(error) => return Ok(Err(strange(error))),
            };
            of_part.advance(batch.bytes().len());
            show_batch(reading, part, &batch).await?;
        }
    }
    Ok(Ok(()))
}

/// Shows the records of a batch that were not delivered before.
async fn show_batch(reading: &mut Reading, part: &BatchesPart, batch: &Batch) -> Outcome {
    let records = match compress::records(batch) {
        Ok(records) => records,
        Err(error) => return pass_over(reading, part, batch, &error),
    };
    for item in records {
        if reading.context.out.kept().len() >= CHUNK_BYTES {
            reading.pass_on().await?;
            // Signals and timers get their turn.
            yield_now().await;
        }
        if reading.printer.is_done() {
            return Ok(());
        }
        let (offset, record) = match item {
            Ok(item) => item,
            Err(error) => return pass_over(reading, part, batch, &error),
        };
        if offset.get() < part.from || reading.is_beyond_end(part.partition, offset.get()) {
            continue;
        }
        let delivered = Delivered {
            partition: PartitionIndex(part.partition),
            offset,
            record,
        };
        reading
            .printer
            .delivered(&mut reading.context.out, delivered)?;
    }
    Ok(())
}

/// What its publisher encoded in a way that nobody can undo never comes.
fn pass_over(
    reading: &Reading,
    part: &BatchesPart,
    batch: &Batch,
    why: &impl std::fmt::Display,
) -> Outcome {
    let last: Offset = batch.header().last_offset;
    note(&format!(
        "hark: {}: records up to offset {last} cannot be decoded: {why}",
        reading.printer.partition(part.partition)
    ));
    Ok(())
}

fn strange(why: impl ToString) -> CallError {
    CallError::Strange(why.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_tells_what_follows() {
        let answer =
            b"{\"batches\":[{\"partition\":1,\"from\":2,\"bytes\":3}],\"cursor\":\"c\"}\n\nab";
        let (head, batches) = split(Bytes::from_static(answer)).unwrap();
        assert_eq!((head.cursor.as_str(), head.batches[0].bytes), ("c", 3));
        assert_eq!(batches, "\nab");
        for bad in ["", "{}", "{}\n", "x\n"] {
            assert!(split(Bytes::from(bad)).is_err(), "{bad:?}");
        }
    }
}
