//! Following alone: by stored batches, and by server-sent events where those are not to be had.

use std::time::Duration;

use bytes::Bytes;
use hark_client::consumer::Position;
use hark_client::sse::{Event, Parser};
use hark_client::{CallError, ErrorCode, Request};
use http_api::{GapAnswer, RecordAnswer, SocketFrame};
use reqwest::Response;
use terminal::exit::{Failure, Outcome};
use tokio::time::Instant;

use super::{End, Ending, Reading, batches};

/// A node sends a sign of life every 15 seconds; after this much silence the connection is dead.
const SILENCE_MAX: Duration = Duration::from_secs(35);
/// A stream that is cut after this time has worked: a proxy with a short timeout cuts every idle one.
const WORKED_AFTER: Duration = Duration::from_secs(1);

/// Shows messages until the end.
pub(super) async fn run(mut reading: Reading, mut ending: Ending) -> Outcome {
    let from = reading.from.clone().unwrap_or_else(|| "latest".to_owned());
    let resumed = reading.bookmark.get();
    let mut position = resumed.map_or(Position::From(from), Position::After);
    let end = ending.of(follow(&mut reading, &mut position)).await;
    if let Position::After(cursor) = position {
        reading.bookmark.set(Some(cursor));
    }
    reading.finish(end?, &mut ending).await
}

/// Reads to the end, over as many connections as it takes.
async fn follow(reading: &mut Reading, position: &mut Position) -> Outcome<End> {
    // Only events come from the copies of one node or in the order of time, and older servers have nothing else.
    let mut has_batches = reading.prefer.is_none() && !reading.is_by_time;
    while !reading.is_done() {
        let read = match has_batches {
            true => batches::read(reading, position).await?,
            false => read_once(reading, position).await?,
        };
        match read {
            Ok(()) => {}
            Err(error) if error.code() == Some(ErrorCode::MethodNotAllowed) => has_batches = false,
            Err(error) => reading.retry.pause(error).await?,
        }
    }
    reading.outlet.written().await?;
    Ok(End::Complete)
}

/// One connection, until it breaks or the end is reached.
async fn read_once(
    reading: &mut Reading,
    position: &mut Position,
) -> Outcome<Result<(), CallError>> {
    let path = ["topics", reading.topic.as_str(), "stream"];
    let request = Request::get(&path).or_post(&path).streams();
    let request = match &reading.prefer {
        Some(node) => request.query("prefer", node),
        None if reading.is_by_time => request.query("order", "hlc"),
        None => request,
    };
    let request = request.query_opt("partition", reading.partition_list());
    let request = match position {
        Position::From(from) => request.query("from", from),
        Position::After(id) => request.query("cursor", id),
    };
    match reading.context.client.open(&request).await {
        Ok(response) => read_events(reading, position, response).await,
        Err(error) => Ok(Err(error)),
    }
}

async fn read_events(
    reading: &mut Reading,
    position: &mut Position,
    mut response: Response,
) -> Outcome<Result<(), CallError>> {
    let mut parser = Parser::default();
    reading.reached().await;
    let (mut pieces, opened) = (0_u64, Instant::now());
    while !reading.is_done() {
        let server = response.url().clone().into();
        let next = next_chunk(&mut response);
        let next = reading.context.client.while_alive(&server, next);
        let Some(next) = reading.printer.quota().unless_used_up(next).await else {
            break;
        };
        let chunk = match next.and_then(|chunk| chunk) {
            Ok(chunk) => chunk,
            Err(error) => {
                if pieces > 0 && opened.elapsed() >= WORKED_AFTER {
                    reading.retry.succeeded();
                }
                reading.context.client.give_up(&response);
                return Ok(Err(error));
            }
        };
        if parser.push(&chunk).is_err() {
            return Err(Failure::failed("the server sent an event without end"));
        }
        let ended = show_all(reading, &mut parser)?;
        reading.unavailable.look_again();
        if !parser.last_id().is_empty() {
            *position = Position::After(parser.last_id().to_owned());
            reading.came_to(parser.last_id());
        }
        reading.pass_on().await?;
        if let Some(error) = ended {
            if reading.context.client.has_renewed(&response, &error) {
                break;
            }
            reading.context.client.give_up(&response);
            return Ok(Err(error));
        }
        pieces += 1;
        // The first piece tells only where the stream begins, and that is told also by a node which
        // then cannot read.
        if pieces > 1 {
            reading.retry.succeeded();
        }
    }
    Ok(Ok(()))
}

async fn next_chunk(response: &mut Response) -> Result<Bytes, CallError> {
    match tokio::time::timeout(SILENCE_MAX, response.chunk()).await {
        Ok(Ok(Some(chunk))) => Ok(chunk),
        Ok(Ok(None)) => Err(CallError::Lost("the server closed it".to_owned())),
        Ok(Err(error)) => Err(CallError::lost(&error)),
        Err(_) => Err(CallError::Lost("no sign of life".to_owned())),
    }
}

/// Shows the events that are there; gives what ended the stream, as when the topic was deleted.
fn show_all(reading: &mut Reading, parser: &mut Parser) -> Outcome<Option<CallError>> {
    while !reading.printer.is_done()
        && let Some(event) = parser.next_event()
    {
        reading.enter(parser.last_id());
        if event.kind == "error" {
            return decode(&event.data).map(|error| Some(CallError::ended(error)));
        }
        show(reading, &event)?;
    }
    Ok(None)
}

fn show(reading: &mut Reading, event: &Event) -> Outcome {
    match event.kind.as_str() {
        "" | "message" | "record" => {
            let record: RecordAnswer<'_> = decode(&event.data)?;
            if reading.is_beyond_end(record.partition, record.offset) {
                return Ok(());
            }
            reading.printer.record(&mut reading.context.out, &record)
        }
        "gap" => {
            reading.printer.gap(&decode::<GapAnswer>(&event.data)?);
            Ok(())
        }
        "unavailable" => {
            if let SocketFrame::Unavailable { unavailable } = decode(&event.data)? {
                reading.unavailable.hear(unavailable);
            }
            Ok(())
        }
        // A later version may tell more.
        _ => Ok(()),
    }
}

fn decode<'a, T: serde::Deserialize<'a>>(data: &'a str) -> Outcome<T> {
    serde_json::from_str(data).map_err(|error| {
        Failure::failed(format!(
            "the server sent an event that makes no sense: {error}"
        ))
    })
}
