//! Reads a topic without a group: from stored batches if possible, otherwise from server-sent events.

use std::time::Duration;

use bytes::Bytes;
use hark_client::consumer::Position;
use hark_client::sse::{Event, Parser};
use hark_client::{CallError, ErrorCode, Request};
use http_api::SocketFrame;
use model::TopicName;
use pubsub_records::printer::{decode_event, decode_record};
use reqwest::Response;
use terminal::exit::{Failure, Outcome};
use tokio::time::Instant;

use super::{StopEvents, StopReason, TopicReader, batches};

/// The idle timeout of a stream. Nodes send a keep-alive every 15 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(35);
/// A stream that lasted this long counts as a success and resets the backoff. A proxy with a short timeout closes every
/// idle stream, which is not an outage.
const HEALTHY_AFTER: Duration = Duration::from_secs(1);

pub(super) async fn run(
    mut reader: TopicReader,
    topic: &TopicName,
    mut stop_events: StopEvents,
) -> Outcome {
    let from = reader.from.clone().unwrap_or_else(|| "latest".to_owned());
    let resumed = reader.bookmark.get();
    let mut position = resumed.map_or(Position::From(from), Position::After);
    let end = stop_events
        .of(follow(&mut reader, topic, &mut position))
        .await;
    if let Position::After(cursor) = position {
        reader.bookmark.set(Some(cursor));
    }
    reader.finish(end?, &mut stop_events).await
}

/// Reads until done, reconnecting as often as necessary.
async fn follow(
    reader: &mut TopicReader,
    topic: &TopicName,
    position: &mut Position,
) -> Outcome<StopReason> {
    // `--prefer-replica` and `--order hlc` need the event stream, and so do servers without the batch endpoint.
    let mut has_batches = reader.prefer.is_none() && !reader.is_by_time;
    while !reader.is_done() {
        let read = if has_batches {
            batches::read(reader, topic, position).await?
        } else {
            read_once(reader, position).await?
        };
        match read {
            Ok(()) => {}
            Err(error) if error.code() == Some(ErrorCode::MethodNotAllowed) => has_batches = false,
            Err(error) => reader.retry.pause(error).await?,
        }
    }
    reader.stdout.written().await?;
    Ok(StopReason::Complete)
}

async fn read_once(
    reader: &mut TopicReader,
    position: &mut Position,
) -> Outcome<Result<(), CallError>> {
    let path = ["topics", reader.topic.as_str(), "stream"];
    let request = Request::get(&path).or_post(&path).streams();
    let request = match &reader.prefer {
        Some(node) => request.query("prefer", node),
        None if reader.is_by_time => request.query("order", "hlc"),
        None => request,
    };
    let request = request.query_opt("partition", reader.partition_list());
    let request = match position {
        Position::From(from) => request.query("from", from),
        Position::After(id) => request.query("cursor", id),
    };
    match reader.context.client.open(&request).await {
        Ok(response) => read_events(reader, position, response).await,
        Err(error) => Ok(Err(error)),
    }
}

pub(super) async fn read_events(
    reader: &mut TopicReader,
    position: &mut Position,
    mut response: Response,
) -> Outcome<Result<(), CallError>> {
    let mut parser = Parser::default();
    reader.reached().await;

    let mut chunks_read = 0_u64;
    let opened = Instant::now();
    while !reader.is_done() {
        let server = response.url().clone().into();
        let next = next_chunk(&mut response);
        let next = reader.context.client.while_alive(&server, next);
        let Some(next) = reader.printer.quota().unless_used_up(next).await else {
            break;
        };
        let chunk = match next.and_then(|chunk| chunk) {
            Ok(chunk) => chunk,
            Err(error) => {
                if chunks_read > 0 && opened.elapsed() >= HEALTHY_AFTER {
                    reader.retry.succeeded();
                }
                reader.context.client.give_up(&response);
                return Ok(Err(error));
            }
        };

        if parser.push(&chunk).is_err() {
            return Err(Failure::failed(
                "the server sent an event that exceeds the size limit",
            ));
        }
        let ended = show_all(reader, &mut parser)?;
        reader.unavailable.warn_if_due();

        if !parser.last_id().is_empty() {
            *position = Position::After(parser.last_id().to_owned());
            reader.advance_to(parser.last_id());
        }
        reader.queue_output().await?;
        reader.check_progress(parser.last_id())?;

        if let Some(error) = ended {
            if reader.context.client.has_renewed(&response, &error) {
                break;
            }
            reader.context.client.give_up(&response);
            return Ok(Err(error));
        }

        chunks_read += 1;
        // The first chunk only carries the start position. A node sends it even if it then fails to read.
        if chunks_read > 1 {
            reader.retry.succeeded();
        }
    }
    Ok(Ok(()))
}

async fn next_chunk(response: &mut Response) -> Result<Bytes, CallError> {
    match tokio::time::timeout(IDLE_TIMEOUT, response.chunk()).await {
        Ok(Ok(Some(chunk))) => Ok(chunk),
        Ok(Ok(None)) => Err(CallError::Lost("the server closed it".to_owned())),
        Ok(Err(error)) => Err(CallError::lost(&error)),
        Err(_) => Err(CallError::Lost("no sign of life".to_owned())),
    }
}

/// Prints the buffered events. Returns the error event that ends the stream, for example after the topic was deleted.
fn show_all(reader: &mut TopicReader, parser: &mut Parser) -> Outcome<Option<CallError>> {
    while !reader.is_done()
        && let Some(event) = parser.next_event()
    {
        reader.enter(parser.last_id());
        if event.kind == "error" {
            return decode_event(&event.data).map(|error| Some(CallError::ended(error)));
        }
        show(reader, &event)?;
    }
    Ok(None)
}

fn show(reader: &mut TopicReader, event: &Event) -> Outcome {
    match event.kind.as_str() {
        "" | "message" | "record" => {
            let record = decode_record(&event.data)?;
            if reader.is_beyond_end(record.partition, record.offset) {
                return Ok(());
            }
            reader.printer.record(&mut reader.context.out, &record)
        }
        "gap" => {
            reader.printer.gaps(&[decode_event(&event.data)?]);
            Ok(())
        }
        "unavailable" => {
            if let SocketFrame::Unavailable { unavailable, .. } = decode_event(&event.data)? {
                reader.unavailable.update(unavailable);
            }
            Ok(())
        }
        "live" => {
            reader.retry.succeeded();
            reader.is_at_end = reader.ends_after_snapshot;
            Ok(())
        }
        // Newer servers may send other event types.
        _ => Ok(()),
    }
}
