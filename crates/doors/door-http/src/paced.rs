//! Streams a large response at the pace of its client.
//!
//! The records are read before the response starts, and are serialized chunk by chunk as the client reads, so that no
//! response blocks a worker thread for long. If the records are evicted under memory pressure, they are read again from
//! the log.

mod locations;
mod page;
mod topics;

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use axum::body::Body;
use broker::{
    BrowsedRecord, Delivered, FetchError, LeasedRecord, PartitionBatches, PollRequest,
    ReadAllowance, ReadMode, ReadRequest, ReadStart,
};
use bytes::Bytes;
use door::{Subscription, memory_cost, millis};
use futures_util::stream;
use http_api::{LastAnswer, PollAnswer, TakeAnswer};
use listener::{PIECE_BYTES, UNCOUNTED_BYTES};
use memory::Evictable;
use model::limits::HTTP_ANSWER_SHARE_MIN;
use model::{Header, PartitionIndex, TopicId, TopicName};
use serde::Serialize;
use wire::cursor::Cursor;
use wire::{Batch, REPEAT_HEADER};

use self::locations::{Location, Locations};
pub(crate) use self::page::page;
use self::topics::TopicRuns;
pub(crate) use self::topics::poll_topics;
use crate::door::Door;
use crate::error::HttpError;
use crate::record_text::{Encodings, RecordText, TextPosition};
use crate::reply::{self, Reply};

/// Maximum wait for the partition leader when evicted records are read again.
const REREAD_TIMEOUT: Duration = Duration::from_secs(5);
const RECORDS_BEGIN: &[u8] = b"{\"records\":[";

/// A part of a response that can be read again from the log.
#[derive(Debug)]
pub(crate) enum Item {
    /// Sent as JSON.
    Record(Delivered),
    /// Sent as JSON, with the size of the whole message.
    Browsed(BrowsedRecord),
    /// Sent as stored.
    Batch(PartitionIndex, Batch),
}

/// The kind of a response's items, which is needed to read them again after an eviction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ItemKind {
    Records,
    Browsed { truncate: Option<usize> },
    Batches,
}

/// The unsent items that are currently in memory. They are always a prefix of all unsent items.
#[derive(Debug)]
struct UnsentItems {
    queue: VecDeque<Item>,
    /// The serialized form of the first item, while it is partly sent.
    text: Option<RecordText>,
    /// True once serialization of these items has started.
    is_begun: bool,
}

/// The unsent remainder of a response.
#[derive(Debug)]
pub(crate) struct PacedResponse {
    door: Door,
    topic: TopicName,
    /// The id of the topic that holds the items. `None` if it is unknown, because some items may date from before a
    /// change of mode or partitions, when the topic had another id. They are then read again by name and offset.
    id: Option<TopicId>,
    /// Additional JSON fields for each unsent item. Empty if the items have none.
    fields: VecDeque<String>,
    /// The topic of each item, for a response that covers several topics. If set, it overrides `topic` and `id`.
    runs: Option<Box<TopicRuns>>,
    begin: Vec<u8>,
    /// The log positions of all items that are not completely sent.
    locations: Locations,
    form: ItemKind,
    separator: &'static [u8],
    /// The position up to which the first unsent item has been serialized.
    taken: TextPosition,
    /// Whether the first item's key and value are sent as text or base64. Kept across evictions.
    encodings: Option<Encodings>,
    items: Evictable<UnsentItems>,
    /// The bytes sent since this response last yielded to other responses.
    sent: usize,
    end: Vec<u8>,
}

#[derive(Debug)]
pub(crate) struct RecordsLostError;

impl fmt::Display for RecordsLostError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the remaining records were deleted, or are unavailable")
    }
}

impl std::error::Error for RecordsLostError {}

impl PacedResponse {
    pub(crate) fn new(
        door: &Door,
        topic: TopicName,
        id: impl Into<Option<TopicId>>,
        begin: Vec<u8>,
        items: VecDeque<Item>,
    ) -> Self {
        let bytes = memory_cost(items.iter().map(Item::bytes));
        Self {
            topic,
            id: id.into(),
            fields: VecDeque::new(),
            runs: None,
            begin,
            locations: items.iter().map(Item::location).collect(),
            form: match items.front() {
                Some(Item::Batch(..)) => ItemKind::Batches,
                _ => ItemKind::Records,
            },
            separator: b"",
            taken: TextPosition::default(),
            encodings: None,
            items: door.budget().keep(UnsentItems::new(items), bytes),
            sent: 0,
            end: Vec::new(),
            door: door.clone(),
        }
    }

    /// Creates a response that consists of `begin` followed by the large record that `subscription` has just popped.
    pub(crate) fn followed(
        door: &Door,
        subscription: &Subscription,
        begin: Vec<u8>,
        record: Delivered,
    ) -> Option<Self> {
        let (name, id) = subscription.current_topic()?;
        Some(Self {
            runs: subscription
                .label()
                .map(|name| TopicRuns::of_one_record(name, id)),
            ..Self::new(door, name.clone(), id, begin, [Item::Record(record)].into())
        })
    }

    pub(crate) fn with_end(self, end: Vec<u8>) -> Self {
        Self { end, ..self }
    }

    pub(crate) fn into_body(self) -> Body {
        let step = async |mut paced: Self| Some((paced.next().await?, paced));
        Body::from_stream(Box::pin(stream::unfold(self, step)))
    }

    pub(crate) async fn next(&mut self) -> Option<Result<Bytes, RecordsLostError>> {
        let mut piece = std::mem::take(&mut self.begin);
        while !self.locations.is_empty() && piece.len() < PIECE_BYTES {
            if self.write(&mut piece) {
                continue;
            }
            if !piece.is_empty() {
                break;
            }
            if let Err(lost) = self.read_again().await {
                tracing::info!(topic = %self.topic, "aborted a response to a slow client: {lost}");
                return Some(Err(lost));
            }
        }
        if self.locations.is_empty() {
            piece.append(&mut self.end);
        }
        // Chunks that wait for a slow client are not counted against the budget, so drop their spare capacity.
        piece.shrink_to_fit();
        self.sent += piece.len();
        self.door.budget().take_turns(&mut self.sent).await;
        (!piece.is_empty()).then(|| Ok(piece.into()))
    }

    /// Serializes buffered items into `piece` until it is full. Returns false if none are buffered. The bytes are
    /// copied, so that a chunk waiting for the client does not keep a whole read alive.
    fn write(&mut self, piece: &mut Vec<u8>) -> bool {
        let write = |items: &mut UnsentItems| {
            let before = piece.len();
            while let Some(item) = items.queue.front()
                && piece.len() < PIECE_BYTES
            {
                let text = items.text.take().unwrap_or_else(|| {
                    let text = item.text(&mut self.encodings);
                    let text = match self.fields.front() {
                        Some(fields) => text.with_fields(fields),
                        None => text,
                    };
                    match self.runs.as_ref().and_then(|runs| runs.current()) {
                        Some((topic, ..)) => text.with_topic(topic),
                        None => text,
                    }
                });
                if let Some(next) = text.write(self.taken, piece, PIECE_BYTES) {
                    self.taken = next;
                    items.text = Some(text);
                    break;
                }

                (self.taken, self.encodings) = Default::default();
                self.locations.next();
                self.fields.pop_front();
                if let Some(runs) = &mut self.runs {
                    runs.advance();
                }
                items.queue.pop_front();
                if !self.locations.is_empty() {
                    piece.extend_from_slice(self.separator);
                }
            }

            let is_first = !std::mem::replace(&mut items.is_begun, true);
            (piece.len() > before, is_first)
        };

        let (has_written, is_first) = self.items.with(write).unwrap_or_default();
        if is_first {
            // Items are protected from eviction only for a short time. Restart that time, because preparing a large
            // record for serialization may have used up most of it.
            self.items.renew();
        }
        has_written
    }

    async fn read_again(&mut self) -> Result<(), RecordsLostError> {
        let first = self.locations.clone().next().ok_or(RecordsLostError)?;
        let mut left = usize::MAX;
        if let Some((topic, id, left_in_topic)) = self.runs.as_ref().and_then(|runs| runs.current())
        {
            self.topic = topic.clone();
            self.id = Some(*id);
            left = *left_in_topic;
        }

        // One read covers the next records that are in the same partition and have ascending offsets, up to a size
        // limit.
        let mut next = first.offset;
        let mut bytes = 0;
        let follows = |location: &Location| {
            let is_next = location.partition == first.partition && location.offset >= next;
            let fits = bytes == 0 || bytes + location.bytes <= HTTP_ANSWER_SHARE_MIN;
            next = location.offset.saturating_add(1);
            bytes += location.bytes;
            is_next && fits
        };
        let in_topic = self.locations.clone().take(left);
        let count = in_topic.take_while(follows).count();
        let wanted = self.locations.clone().take(count);

        let position = (first.partition, first.offset);
        let poll = PollRequest {
            topic: self.topic.clone(),
            partitions: Some(vec![first.partition]),
            start: self.id.map_or(ReadStart::Offset(first.offset), |id| {
                ReadStart::Cursor(Cursor::new(id, [position]))
            }),
            max_records: count,
            wait: REREAD_TIMEOUT,
        };

        let bytes = memory_cost(wanted.clone().map(|location| location.bytes));
        let memory = self.door.budget().response_memory(bytes).await;
        let found = read_items(&self.door, poll, self.form)
            .await
            .map_err(|_| RecordsLostError)?
            .into_iter()
            .zip(wanted);
        let is_same = |(item, location): &(Item, Location)| item.location() == *location;
        let items: VecDeque<_> = found.take_while(is_same).map(|(item, _)| item).collect();
        if items.is_empty() {
            return Err(RecordsLostError);
        }

        self.items = self.door.budget().keep_in(memory, UnsentItems::new(items));
        Ok(())
    }
}

/// Removes and returns the records if they are large enough to need a `PacedResponse`. Otherwise leaves them in place.
pub(crate) fn if_large(records: &mut Vec<Delivered>) -> Option<Vec<Delivered>> {
    let bytes: usize = records.iter().map(|it| it.record.size()).sum();
    (bytes > UNCOUNTED_BYTES).then(|| std::mem::take(records))
}

/// Builds a paced response for a topic's last record. `rest` holds all other fields.
pub(crate) fn last(
    door: &Door,
    topic: TopicName,
    id: TopicId,
    record: Delivered,
    rest: &LastAnswer<'_>,
) -> Reply {
    const NONE: &[u8] = b"null}";
    let mut begin = serde_json::to_vec(rest).unwrap_or_default();
    begin.truncate(begin.len().saturating_sub(NONE.len()));
    let paced = PacedResponse::new(door, topic, id, begin, [Item::Record(record)].into());
    let paced = paced.with_end(b"}".to_vec());
    reply::encoded(paced.into_body())
}

/// Builds a paced response for a poll. `rest` holds all fields except the records.
pub(crate) fn poll(
    door: &Door,
    topic: TopicName,
    id: TopicId,
    records: Vec<Delivered>,
    rest: &PollAnswer<'_>,
) -> Reply {
    let end = after_records(rest)?;
    let items = records.into_iter().map(Item::Record).collect();
    let paced = PacedResponse {
        separator: b",",
        ..PacedResponse::new(door, topic, id, RECORDS_BEGIN.to_vec(), items).with_end(end)
    };
    reply::encoded(paced.into_body())
}

/// Builds a paced response for the messages that a worker takes from a queue. `rest` holds all fields except the
/// records.
pub(crate) fn take(
    door: &Door,
    topic: TopicName,
    records: Vec<LeasedRecord>,
    rest: &TakeAnswer<'_>,
) -> Reply {
    let end = after_records(rest)?;
    let fields = records.iter().map(|it| {
        let lease = it.lease;
        let lease_ms = millis(it.duration);
        let attempt = it.attempt;
        format!(r#""lease":"{lease}","lease_ms":{lease_ms},"attempt":{attempt}"#)
    });
    let fields = fields.collect();
    let items = records
        .into_iter()
        .map(|it| Item::Record(it.delivered))
        .collect();
    let paced = PacedResponse {
        separator: b",",
        fields,
        ..PacedResponse::new(door, topic, None, RECORDS_BEGIN.to_vec(), items).with_end(end)
    };
    reply::encoded(paced.into_body())
}

/// Returns the JSON that follows the records of a response. The first field of `rest` is an empty list of records.
fn after_records(rest: &impl Serialize) -> Result<Vec<u8>, HttpError> {
    let rest = serde_json::to_vec(rest).unwrap_or_default();
    let Some(end) = rest.strip_prefix(RECORDS_BEGIN) else {
        tracing::error!("a response cannot be written as JSON");
        let message = "the response cannot be written as JSON";
        return Err(HttpError::internal(message));
    };
    Ok(end.to_vec())
}

impl Item {
    pub(crate) fn batches(parts: Vec<PartitionBatches>) -> impl Iterator<Item = Self> {
        parts.into_iter().flat_map(|part| {
            let batches = part.batches.into_iter().flatten();
            batches.map(move |batch| Self::Batch(part.index, batch))
        })
    }

    fn location(&self) -> Location {
        let (partition, offset) = match self {
            Self::Record(record) => (record.partition, record.offset),
            Self::Browsed(it) => (it.delivered.partition, it.delivered.offset),
            Self::Batch(partition, batch) => (*partition, batch.header().base_offset),
        };
        // A record with `REPEAT_HEADER` is a key's current value, delivered in place of the outdated record that the
        // log stores at this position. Give it size 0, which no stored record has, so that a reread after an eviction
        // never mistakes the stored record for it.
        let is_marker = |it: &Header| it.name == REPEAT_HEADER;
        let bytes = match self {
            Self::Record(it) if it.record.headers.iter().any(is_marker) => 0,
            _ => self.bytes(),
        };
        Location {
            partition,
            offset,
            bytes,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Record(record) => record.record.size(),
            Self::Browsed(it) => it.delivered.record.size(),
            Self::Batch(_, batch) => batch.bytes().len(),
        }
    }

    fn text(&self, encodings: &mut Option<Encodings>) -> RecordText {
        match self {
            Self::Batch(_, batch) => RecordText::of_bytes(batch.bytes().clone()),
            Self::Record(record) => RecordText::new(record, encodings),
            Self::Browsed(it) if it.is_truncated => {
                RecordText::truncated(&it.delivered, encodings).with_size(it.message_bytes, true)
            }
            Self::Browsed(it) => {
                RecordText::new(&it.delivered, encodings).with_size(it.message_bytes, false)
            }
        }
    }
}

impl UnsentItems {
    const fn new(queue: VecDeque<Item>) -> Self {
        Self {
            queue,
            text: None,
            is_begun: false,
        }
    }
}

async fn read_items(
    door: &Door,
    poll: PollRequest,
    form: ItemKind,
) -> Result<Vec<Item>, FetchError> {
    let request = ReadRequest {
        max_bytes: ReadAllowance::new(HTTP_ANSWER_SHARE_MIN),
        is_repeated: true,
        // The original browse request may not have been allowed to subscribe this node to a gossip topic, so rereading
        // browsed records never subscribes.
        mode: match form {
            ItemKind::Browsed { .. } => ReadMode::Passive,
            ItemKind::Records | ItemKind::Batches => ReadMode::Subscribing,
        },
        ..poll.into()
    };
    if form == ItemKind::Batches {
        let batches = door.client().read(vec![request]).await.remove(0)?;
        return Ok(Item::batches(batches.parts).collect());
    }
    let polled = door.client().poll(request).await?;
    let id = polled.cursor.topic();
    let item = |record| match form {
        ItemKind::Browsed { truncate } => Item::Browsed(BrowsedRecord::new(id, &record, truncate)),
        ItemKind::Records | ItemKind::Batches => Item::Record(record),
    };
    Ok(polled.records.into_iter().map(item).collect())
}
