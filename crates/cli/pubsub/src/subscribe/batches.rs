//! Prints a topic from its stored batches. The next fetch runs while the current response is printed.

use std::sync::Arc;
use std::time::Duration;

use hark_client::CallError;
use hark_client::consumer::{Fetch, FetchRequest, FetchedBatches, POLL_WAIT, Position};
use model::TopicName;
use terminal::exit::Outcome;
use tokio::task::yield_now;

use super::TopicReader;

/// A response of this size indicates a backlog: the next one is probably large too.
const BACKLOG_BYTES: usize = 256 * 1024;
/// The long poll duration with `--until end`.
const WAIT_BEFORE_END: Duration = Duration::from_millis(100);

/// Prints messages until the reader is done or a request fails.
pub(super) async fn read(
    reader: &mut TopicReader,
    topic: &TopicName,
    position: &mut Position,
) -> Outcome<Result<(), CallError>> {
    let mut next = fetch(reader, topic, position.clone(), true);
    while !reader.is_done() {
        let response = reader.printer.quota().unless_used_up(next.response()).await;
        let mut fetched = match response {
            Some(Ok(fetched)) => fetched,
            Some(Err(error)) => return Ok(Err(error)),
            None => break,
        };

        reader.reached().await;
        reader.enter(&fetched.head.cursor);

        // Start the next fetch first, so that it runs while this response is printed.
        let after = Position::After(fetched.head.cursor.clone());
        next = fetch(
            reader,
            topic,
            after.clone(),
            fetched.unread_bytes() >= BACKLOG_BYTES,
        );
        if let Err(error) = print(reader, &mut fetched).await? {
            return Ok(Err(error));
        }

        *position = after;
        reader.advance_to(&fetched.head.cursor);
        reader.queue_output().await?;
        reader.unavailable.update(fetched.head.unavailable);
        reader.check_progress(&fetched.head.cursor)?;
        reader.retry.succeeded();
    }
    Ok(Ok(()))
}

/// Starts a fetch.
///
/// If `is_backlog` is true, the response may be large, so the fetch needs one of the few permits that all topics share.
/// It then does not long-poll, which would keep the permit from other topics.
fn fetch(reader: &TopicReader, topic: &TopicName, position: Position, is_backlog: bool) -> Fetch {
    let request = FetchRequest {
        topic: topic.clone(),
        partitions: reader.partition_list(),
        position,
        wait: match reader.until {
            _ if is_backlog => Duration::ZERO,
            Some(_) => WAIT_BEFORE_END,
            None => POLL_WAIT,
        },
    };
    let limit = is_backlog.then(|| Arc::clone(&reader.backlogs));
    // The retry period is zero: the caller retries, so that it can report the outage to the user.
    request.start(&reader.context.client, Duration::ZERO, limit)
}

async fn print(
    reader: &mut TopicReader,
    fetched: &mut FetchedBatches,
) -> Outcome<Result<(), CallError>> {
    reader.printer.gaps(&fetched.head.gaps);
    loop {
        let out = &mut reader.context.out;
        match reader
            .printer
            .fetched(out, fetched, reader.until.as_ref())?
        {
            Ok(true) => reader.queue_output().await?,
            end => return Ok(end.map(drop)),
        }
        // Lets signal handlers and timers run.
        yield_now().await;
    }
}
