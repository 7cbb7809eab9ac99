//! The request parsers as functions of bytes, for the fuzz targets.

use axum::http::{HeaderMap, HeaderName, HeaderValue, Request, Uri};
use broker::Publish;
use bytes::{Bytes, BytesMut};
use http_api::{ErrorBody, PublishRequest};
use model::{PartitionIndex, Timestamp, TopicName};
use serde::de::DeserializeOwned;

use crate::error::HttpError;
use crate::hosts::AllowedHosts;
use crate::input::{
    FirstReleaseClient, NoQuery, coding, media_type, parse_json, read_query, topic_name,
};
use crate::publish::{Chunk, LineBuffer, PublishQuery, RecordsQuery};
use crate::ws::Decoder;
use crate::{batches, browse, convert, fetch, follow, last, log_in, poll, route};

/// Parses a JSON body. Returns `None` if it is rejected.
pub fn read_body<T: DeserializeOwned>(body: &[u8]) -> Option<T> {
    parse_json(body).ok()
}

/// Parses the body of `POST /poll` with and without a group, and returns the debug text of each valid result.
pub fn read_poll(body: &[u8]) -> Vec<String> {
    polls(|| parse_json(body))
}

/// Parses the body of `POST /topics/{topic}/browse`, and returns the debug text of a valid result.
pub fn read_browse(body: &[u8]) -> Option<String> {
    browsing(parse_json(body))
}

/// Parses the body of `POST /publish`. Returns `None` if it is rejected.
pub fn read_message(body: &[u8]) -> Option<Publish> {
    let request: PublishRequest = parse_json(body).ok()?;
    Some(Publish {
        topic: topic_name(&request.topic).ok()?,
        partition: request.partition.map(PartitionIndex),
        records: vec![convert::request_record(request).ok()?],
    })
}

/// Parses an NDJSON body that arrives in chunks of this size. Returns one publish per requested partition, and the
/// error for the first bad line.
pub fn read_messages(
    topic: &TopicName,
    body: &[u8],
    piece_bytes: usize,
) -> (Vec<Publish>, Option<ErrorBody>) {
    let mut buffer = LineBuffer::default();
    let mut chunk = Chunk::new(1);
    let mut extend = |block: &Bytes| chunk.extend(block, topic, Default::default());
    let read = body.chunks(piece_bytes.max(1)).try_for_each(|piece| {
        buffer.push(piece);
        extend(&buffer.take())
    });
    let read = read.and_then(|()| extend(&buffer.take_rest()));
    let publish = |(partition, records)| Publish {
        topic: topic.clone(),
        partition,
        records,
    };
    let publishes = chunk.records.into_iter().map(publish).collect();
    (publishes, read.err().map(HttpError::into_body))
}

/// Decodes WebSocket input in chunks of this size. Returns each message's debug text, up to the first error.
pub fn read_frames(bytes: &[u8], piece_bytes: usize) -> Vec<String> {
    let mut decoder = Decoder::new(1 << 20);
    let mut input = BytesMut::new();
    let mut messages = Vec::new();
    for piece in bytes.chunks(piece_bytes.max(1)) {
        input.extend_from_slice(piece);
        loop {
            match decoder.next(&mut input) {
                Ok(Some(message)) => messages.push(format!("{message:?}")),
                Ok(None) => break,
                Err(fault) => {
                    messages.push(format!("{fault:?}"));
                    return messages;
                }
            }
        }
    }
    messages
}

/// Parses a request head with every route's query type, and returns the debug text of each valid result. Returns `None`
/// if the head is not valid HTTP or fails the checks before routing. `admin_parameters` parses the queries of
/// the routes for administration.
pub fn read_head(
    uri: &[u8],
    headers: &[(&[u8], &[u8])],
    admin_parameters: fn(&Uri) -> Vec<String>,
) -> Option<Vec<String>> {
    let mut request = Request::new(());
    *request.uri_mut() = Uri::from_maybe_shared(Bytes::copy_from_slice(uri)).ok()?;
    for (name, value) in headers {
        let name = HeaderName::from_bytes(name).ok()?;
        let value = HeaderValue::from_bytes(value).ok()?;
        request.headers_mut().try_append(name, value).ok()?;
    }
    let (mut parts, ()) = request.into_parts();
    drop(log_in::take_token(&mut parts.uri));
    let hosts = AllowedHosts::new(&["node-3.example".parse().ok()?, "*.test".parse().ok()?]);
    let allowed = ["https://app.example".parse().ok()?];
    route::check(&parts, Some(&hosts), &allowed).ok()?;
    Some(
        [
            of_headers(&parts.headers),
            parameters(&parts.uri),
            admin_parameters(&parts.uri),
        ]
        .concat(),
    )
}

fn of_headers(headers: &HeaderMap) -> Vec<String> {
    let is_encoded = coding(headers).is_err();
    let media = media_type(headers);
    vec![format!(
        "{media:?} {is_encoded} {:?}",
        FirstReleaseClient::new(headers)
    )]
}

fn parameters(uri: &Uri) -> Vec<String> {
    let read = [
        shown(read_query::<PublishQuery>(uri)),
        shown(read_query::<RecordsQuery>(uri)),
        shown(read_query::<batches::ProducerQuery>(uri)),
        shown(read_query::<batches::BatchQuery>(uri)),
        shown(read_query::<fetch::FetchQuery>(uri)),
        shown(read_query::<follow::FollowQuery>(uri)),
        shown(read_query::<last::LastQuery>(uri)),
        shown(read_query::<NoQuery>(uri)),
    ];
    let read = read.into_iter().flatten();
    let read = read.chain(browsing(read_query(uri)));
    read.chain(polls(|| read_query(uri))).collect()
}

fn browsing(query: Result<browse::BrowseQuery, HttpError>) -> Option<String> {
    let topic = topic_name("t").ok()?;
    shown(browse::request(topic, query.ok()?, Timestamp::default()))
}

fn polls(read: impl Fn() -> Result<poll::PollQuery, HttpError>) -> Vec<String> {
    let now = Timestamp::from_millis(1_700_000_000_000).unwrap_or_default();
    let topics = read().and_then(|query| query.selection());
    let alone = read().and_then(|query| poll::plain_poll(topic_name("t")?, query, now));
    let in_group = read().and_then(|query| poll::group_poll(topic_name("t")?, query, now));
    [shown(topics), shown(alone), shown(in_group)]
        .into_iter()
        .flatten()
        .collect()
}

/// Returns the debug text of a valid result.
pub fn shown(read: Result<impl std::fmt::Debug, HttpError>) -> Option<String> {
    read.ok().map(|read| format!("{read:?}"))
}
