//! `GET /topics/{topic}/batches` and `POST /topics/{topic}/fetch`: the long poll for clients that decode batches
//! themselves.
//!
//! The response is one line of JSON, [`BatchesAnswer`], followed by the batches as they are stored.

use axum::http::{HeaderValue, StatusCode, header};
use broker::{BatchesResponse, PartitionBatches, PollRequest, ReadStart};
use door::{ReadOptions, ReaderTopics};
use http_api::{BatchesAnswer, BatchesPart, Partitions, list_text_or_null, owned_text_or_null};
use model::TopicName;
use serde::Deserialize;

use crate::convert::{gap_answer, unavailable};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Params, Reader, TopicParam};
use crate::keyed::KeyedRead;
use crate::paced::{Item, PacedResponse};
use crate::poll::{partitions, start};
use crate::reply::{self, Reply};

const OCTETS: &str = "application/octet-stream";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FetchQuery {
    /// The cursor of an earlier response, to continue after it.
    cursor: Option<String>,
    /// The start position: `earliest`, `latest`, an offset, an age (`30m`, `1h`, `7d`), a date (midnight UTC), an RFC
    /// 3339 time or `@milliseconds` since 1970. A bare number is an offset. `last:N` starts before the newest N
    /// records.
    #[serde(default, deserialize_with = "owned_text_or_null")]
    from: Option<String>,
    /// The partitions to read, separated by commas. Defaults to all.
    #[serde(default, deserialize_with = "list_text_or_null::<Partitions, _>")]
    partition: Option<String>,
    /// The maximum time to wait for a record. Values above 300000 count as 300000.
    #[cfg_attr(feature = "schema", schemars(transform = http_api::schema::poll_timeout))]
    timeout_ms: Option<u64>,
}

/// Waits for batches. Starts at `cursor`, or at `from`, or by default at the end of the topic.
pub(crate) async fn batches(
    door: Door,
    TopicParam(topic): TopicParam,
    reader: Reader,
    Params(mut query): Params<FetchQuery>,
) -> Reply {
    let keyed = KeyedRead::default()
        .starting(query.cursor.as_deref(), &mut query.from)?
        .boxed();
    let mut poll = PollRequest {
        topic,
        partitions: query.partition.as_deref().map(partitions).transpose()?,
        start: start(
            door.client().now(),
            query.cursor.as_deref(),
            query.from.as_deref(),
        )?,
        max_records: usize::MAX,
        wait: door::wait_time(query.timeout_ms),
    };
    drop(query);

    let name = poll.topic.clone();
    if reader.is_head() {
        door.client().check_readable(&name).await?;
        return Ok(reply::head(OCTETS));
    }
    reader.check_stored_locally(&door, &name)?;

    let topics = ReaderTopics::One(&name, poll.partitions.as_deref());
    let _memory = door.reserve_reader(topics, None).await?;
    if let Some(keyed) = keyed {
        poll.start =
            Box::pin(keyed.start(&door, &name, poll.partitions.as_deref(), poll.start)).await?;
    }
    if matches!(&poll.start, ReadStart::Cursor(it) if door.client().filters_records(it)) {
        let why =
            "stored batches cannot leave out records: read last-per-key with a poll or a stream";
        return Err(HttpError::invalid_query(why));
    }

    let request = ReadOptions::default().request(&door, poll);
    let read = door.client().read(vec![request]);
    reader.connection.allow_parking();
    let mut read = door.wait_for_records(read).await?;
    respond(&door, name, read.remove(0)?)
}

fn respond(door: &Door, topic: TopicName, polled: BatchesResponse) -> Reply {
    let head = BatchesAnswer {
        batches: polled.parts.iter().map(part).collect(),
        gaps: polled.gaps.iter().map(gap_answer).collect(),
        unavailable: unavailable(&polled.unavailable),
        cursor: polled.cursor.encode(),
    };
    let bytes: u64 = head.batches.iter().map(|part| part.bytes).sum();
    let mut head = reply::to_json(&head)?;
    head.push(b'\n');
    let length = head.len() as u64 + bytes;
    let items = Item::batches(polled.parts);
    let paced = PacedResponse::new(door, topic, polled.cursor.topic(), head, items.collect());
    let body = paced.into_body();
    let mut response = reply::plain(StatusCode::OK, OCTETS, body);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_LENGTH, HeaderValue::from(length));
    Ok(response)
}

fn part(part: &PartitionBatches) -> BatchesPart {
    let sizes = part
        .batches
        .iter()
        .flatten()
        .map(|batch| batch.bytes().len() as u64);
    BatchesPart {
        partition: part.index.0,
        from: part.from.get(),
        bytes: sizes.sum(),
    }
}
