//! Streams a large page of browsed records.

use std::collections::VecDeque;

use axum::body::Body;
use broker::BrowsedRecord;
use futures_util::stream;
use http_api::BrowseAnswer;
use model::{TopicId, TopicName};

use super::{Item, ItemKind, PacedResponse, RECORDS_BEGIN, after_records};
use crate::door::Door;
use crate::reply::{self, Reply};

/// Builds a paced response for a page with at least one record. `rest` holds all fields except the records.
pub(crate) fn page(
    door: &Door,
    topic: &TopicName,
    records: Vec<BrowsedRecord>,
    truncate: Option<usize>,
    rest: &BrowseAnswer<'_>,
) -> Reply {
    // Evicted records are read again by topic id, and records from before a change of mode or partitions have another
    // id. So split the page wherever the id changes.
    let mut runs: Vec<(TopicId, VecDeque<Item>)> = Vec::new();
    for record in records {
        match runs.last_mut() {
            Some((id, items)) if *id == record.topic => items.push_back(Item::Browsed(record)),
            _ => runs.push((record.topic, [Item::Browsed(record)].into())),
        }
    }

    let part = |(at, (id, items))| {
        let begin = if at == 0 { RECORDS_BEGIN } else { b"," };
        PacedResponse {
            separator: b",",
            form: ItemKind::Browsed { truncate },
            ..PacedResponse::new(door, topic.clone(), id, begin.to_vec(), items)
        }
    };
    let mut parts: VecDeque<_> = runs.into_iter().enumerate().map(part).collect();
    if let Some(last) = parts.back_mut() {
        last.end = after_records(rest)?;
    }

    let step = async |mut parts: VecDeque<PacedResponse>| loop {
        if let Some(piece) = parts.front_mut()?.next().await {
            return Some((piece, parts));
        }
        parts.pop_front();
    };
    let body = Body::from_stream(Box::pin(stream::unfold(parts, step)));
    reply::encoded(body)
}
