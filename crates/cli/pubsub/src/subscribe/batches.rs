//! Prints a topic from its stored batches. The next fetch runs while the current response is printed.

use std::sync::Arc;
use std::time::Duration;

use hark_client::consumer::{Fetch, FetchRequest, FetchedBatches, POLL_WAIT, Position};
use hark_client::{CallError, Error};
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use tokio::task::yield_now;

use super::Reading;

/// The approximate size of one write to standard output.
const CHUNK_BYTES: usize = 64 * 1024;
/// A response of this size indicates a backlog: the next one is probably large too.
const BACKLOG_BYTES: usize = 256 * 1024;
/// The long poll duration with `--until end`.
const WAIT_BEFORE_END: Duration = Duration::from_millis(100);

/// Prints messages until the reader is done or a request fails.
pub(super) async fn read(
    reading: &mut Reading,
    position: &mut Position,
) -> Outcome<Result<(), CallError>> {
    let mut next = fetch(reading, position.clone(), true);
    while !reading.is_done() {
        let response = reading
            .printer
            .quota()
            .unless_used_up(next.response())
            .await;
        let mut fetched = match response {
            Some(Ok(fetched)) => fetched,
            Some(Err(error)) => return Ok(Err(error)),
            None => break,
        };
        reading.reached().await;
        reading.enter(&fetched.head.cursor);
        let after = Position::After(fetched.head.cursor.clone());
        next = fetch(
            reading,
            after.clone(),
            fetched.unread_bytes() >= BACKLOG_BYTES,
        );
        if let Err(error) = print(reading, &mut fetched).await? {
            return Ok(Err(error));
        }
        *position = after;
        reading.came_to(&fetched.head.cursor);
        reading.pass_on().await?;
        reading.unavailable.hear(fetched.head.unavailable);
        reading.retry.succeeded();
    }
    Ok(Ok(()))
}

/// Starts a fetch. Only a few topics may read a backlog at once, so such a fetch does not wait for new messages.
fn fetch(reading: &Reading, position: Position, is_backlog: bool) -> Fetch {
    let request = FetchRequest {
        topic: reading.topic.clone(),
        partitions: reading.partition_list(),
        position,
        wait: match reading.until {
            _ if is_backlog => Duration::ZERO,
            Some(_) => WAIT_BEFORE_END,
            None => POLL_WAIT,
        },
    };
    let limit = is_backlog.then(|| Arc::clone(&reading.backlogs));
    // The caller retries, because it reports outages to the user.
    request.start(&reading.context.client, Duration::ZERO, limit)
}

async fn print(
    reading: &mut Reading,
    fetched: &mut FetchedBatches,
) -> Outcome<Result<(), CallError>> {
    fetched
        .head
        .gaps
        .iter()
        .for_each(|gap| reading.printer.gap(gap));
    for record in fetched {
        if reading.context.out.kept().len() >= CHUNK_BYTES {
            reading.pass_on().await?;
            // Lets signal handlers and timers run.
            yield_now().await;
        }
        match record {
            _ if reading.printer.is_done() => break,
            Ok(record) if reading.is_beyond_end(record.partition.0, record.offset.get()) => {}
            Ok(record) => reading
                .printer
                .delivered(&mut reading.context.out, record)?,
            Err(Error::Undecodable {
                partition,
                last_offset,
                reason,
            }) => note(&format!(
                "hark: {}: records up to offset {last_offset} cannot be decoded: {reason}",
                reading.printer.partition(partition)
            )),
            Err(Error::Call(error)) => return Ok(Err(error)),
            Err(error) => return Err(Failure::failed(error.to_string())),
        }
    }
    Ok(Ok(()))
}
