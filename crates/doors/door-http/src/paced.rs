//! A large answer that its client takes at its own pace.
//!
//! Its records are read before the answer begins. They become text piece by piece, as the client takes it, so that no
//! large answer keeps others waiting. If the node needs their memory for others meanwhile, they are read again.

mod places;

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use broker::{Delivered, FetchError, Part, Poll, ReadRequest, Share, Start};
use bytes::Bytes;
use door::{Subscription, cost};
use futures_util::stream;
use http_api::{LastAnswer, PollAnswer};
use listener::{PIECE_BYTES, UNCOUNTED_BYTES};
use memory::Kept;
use model::limits::HTTP_ANSWER_SHARE_MIN;
use model::{ErrorCode, PartitionIndex, TopicId, TopicName};
use wire::Batch;
use wire::cursor::Cursor;

use self::places::{Place, Places};
use crate::door::Door;
use crate::error::HttpError;
use crate::record_text::{Kinds, RecordText, TextPosition};
use crate::reply::{self, Reply};

/// After this many bytes others are served, however fast this client is.
const TURN_BYTES: usize = 64 * 1024;
/// How long a leader is waited for that has to be asked again.
const AGAIN_WAIT: Duration = Duration::from_secs(5);

/// A part of an answer that can be read again.
#[derive(Debug)]
pub(crate) enum Item {
    /// Goes out as JSON.
    Record(Delivered),
    /// Goes out as it is stored.
    Batch(PartitionIndex, Batch),
}

/// Items in memory: the first of those that the client has yet to take.
#[derive(Debug)]
struct Items {
    queue: VecDeque<Item>,
    /// The text of the first, once it was begun.
    text: Option<RecordText>,
    /// Whether any of them was written since they were read.
    is_begun: bool,
}

/// An answer of which the client has yet to take something.
#[derive(Debug)]
pub(crate) struct Paced {
    door: Door,
    topic: TopicName,
    id: TopicId,
    /// Text before the first item.
    begin: Vec<u8>,
    /// Of all items that the client has not taken whole.
    places: Places,
    has_batches: bool,
    /// Text between two items.
    separator: &'static [u8],
    /// How much of the first it has taken.
    taken: TextPosition,
    /// How the first is written, once that is known.
    kinds: Option<Kinds>,
    items: Kept<Items>,
    turn: Turn,
    /// Text after the last item.
    end: Vec<u8>,
}

/// Bytes given to one client since others were served.
#[derive(Debug, Default)]
pub(crate) struct Turn(usize);

/// The rest of an answer is no longer to be had.
#[derive(Debug)]
pub(crate) struct Lost;

impl fmt::Display for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("its next records were deleted meanwhile, or cannot be read now")
    }
}

impl std::error::Error for Lost {}

impl Paced {
    /// An answer that begins with this text and goes on with these items.
    pub(crate) fn new(
        door: &Door,
        topic: TopicName,
        id: TopicId,
        begin: Vec<u8>,
        items: VecDeque<Item>,
    ) -> Self {
        let bytes = cost(items.iter().map(Item::bytes));
        Self {
            topic,
            id,
            begin,
            places: items.iter().map(Item::place).collect(),
            has_batches: matches!(items.front(), Some(Item::Batch(..))),
            separator: b"",
            taken: TextPosition::default(),
            kinds: None,
            items: door.budget().keep(Items::new(items), bytes),
            turn: Turn::default(),
            end: Vec::new(),
            door: door.clone(),
        }
    }

    /// A large record that was taken from a follower, after this text.
    pub(crate) fn followed(
        door: &Door,
        subscription: &Subscription,
        begin: Vec<u8>,
        record: Delivered,
    ) -> Self {
        let (name, id) = (subscription.topic().clone(), subscription.cursor().topic());
        Self::new(door, name, id, begin, [Item::Record(record)].into())
    }

    /// The same with text after the last item.
    pub(crate) fn with_end(self, end: Vec<u8>) -> Self {
        Self { end, ..self }
    }

    /// The whole of it as a body.
    pub(crate) fn into_body(self) -> Body {
        let step = async |mut paced: Self| Some((paced.next().await?, paced));
        Body::from_stream(Box::pin(stream::unfold(self, step)))
    }

    /// The next piece, until there is none.
    pub(crate) async fn next(&mut self) -> Option<Result<Bytes, Lost>> {
        let mut piece = std::mem::take(&mut self.begin);
        while !self.places.is_empty() && piece.len() < PIECE_BYTES {
            if self.write(&mut piece) {
                continue;
            }
            if !piece.is_empty() {
                break;
            }
            if let Err(lost) = self.read_again().await {
                tracing::info!(topic = %self.topic, "an answer to a slow client was cut off: {lost}");
                return Some(Err(lost));
            }
        }
        if self.places.is_empty() {
            piece.append(&mut self.end);
        }
        let piece = self.turn.give(piece).await;
        (!piece.is_empty()).then_some(Ok(piece))
    }

    /// Writes what is in memory, up to a whole piece; false when there is nothing. It is copied: a piece that waits for
    /// its client must not keep all that was read with it.
    fn write(&mut self, piece: &mut Vec<u8>) -> bool {
        let write = |items: &mut Items| {
            let before = piece.len();
            while let Some(item) = items.queue.front()
                && piece.len() < PIECE_BYTES
            {
                let text = items.text.take();
                let text = text.unwrap_or_else(|| item.text(&mut self.kinds));
                if let Some(next) = text.write(self.taken, piece, PIECE_BYTES) {
                    self.taken = next;
                    items.text = Some(text);
                    break;
                }
                (self.taken, self.kinds) = Default::default();
                self.places.next();
                items.queue.pop_front();
                if !self.places.is_empty() {
                    piece.extend_from_slice(self.separator);
                }
            }
            let is_first = !std::mem::replace(&mut items.is_begun, true);
            (piece.len() > before, is_first)
        };
        let (has_written, is_first) = self.items.with(write).unwrap_or_default();
        if is_first {
            // It may have taken long to write a large message as JSON.
            self.items.renew();
        }
        has_written
    }

    /// Reads the next items again, which the node has forgotten.
    async fn read_again(&mut self) -> Result<(), Lost> {
        let first = self.places.clone().next().ok_or(Lost)?;
        let mut next = first.offset;
        let mut bytes = 0;
        let follows = |place: &Place| {
            let is_next = place.partition == first.partition && place.offset >= next;
            let fits = bytes == 0 || bytes + place.bytes <= HTTP_ANSWER_SHARE_MIN;
            next = place.offset.saturating_add(1);
            bytes += place.bytes;
            is_next && fits
        };
        let count = self.places.clone().take_while(follows).count();
        let position = (first.partition, first.offset);
        let poll = Poll {
            topic: self.topic.clone(),
            partitions: Some(vec![first.partition]),
            start: Start::Cursor(Cursor::new(self.id, [position])),
            max_records: count,
            wait: AGAIN_WAIT,
        };
        let bytes = cost(self.places.clone().take(count).map(|place| place.bytes));
        let memory = self.door.budget().answer_memory(bytes).await;
        let found = read_items(&self.door, poll, self.has_batches).await;
        let wanted = self.places.clone().take(count);
        let found = found.map_err(|_| Lost)?.into_iter().zip(wanted);
        let is_same = |(item, place): &(Item, Place)| item.place() == *place;
        let items: VecDeque<_> = found.take_while(is_same).map(|(item, _)| item).collect();
        if items.is_empty() {
            return Err(Lost);
        }
        self.items = self.door.budget().keep_in(memory, Items::new(items));
        Ok(())
    }
}

impl Turn {
    /// Makes a piece ready for its connection, and lets others be served from time to time.
    pub(crate) async fn give(&mut self, mut piece: Vec<u8>) -> Bytes {
        // Nothing counts the pieces that wait for a slow client, so they keep no spare room.
        piece.shrink_to_fit();
        self.0 += piece.len();
        if self.0 > TURN_BYTES {
            self.0 = 0;
            tokio::task::yield_now().await;
        }
        piece.into()
    }
}

/// Takes the records of a large answer; those of a small one stay.
pub(crate) fn if_large(records: &mut Vec<Delivered>) -> Option<Vec<Delivered>> {
    let bytes: usize = records.iter().map(|it| it.record.size()).sum();
    (bytes > UNCOUNTED_BYTES).then(|| std::mem::take(records))
}

/// The answer with a topic's newest record; `rest` has none.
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
    let paced = Paced::new(door, topic, id, begin, [Item::Record(record)].into());
    let paced = paced.with_end(b"}".to_vec());
    Ok(reply::plain(
        StatusCode::OK,
        "application/json",
        paced.into_body(),
    ))
}

/// The answer to a poll with these records; `rest` has none.
pub(crate) fn poll(
    door: &Door,
    topic: TopicName,
    id: TopicId,
    records: Vec<Delivered>,
    rest: &PollAnswer<'_>,
) -> Reply {
    const BEGIN: &[u8] = b"{\"records\":[";
    let rest = serde_json::to_vec(rest).unwrap_or_default();
    let Some(end) = rest.strip_prefix(BEGIN) else {
        tracing::error!("an answer cannot be written as JSON");
        let message = "the answer cannot be written as JSON";
        return Err(HttpError::new(ErrorCode::InternalError, message));
    };
    let items = records.into_iter().map(Item::Record).collect();
    let paced = Paced {
        separator: b",",
        ..Paced::new(door, topic, id, BEGIN.to_vec(), items).with_end(end.to_vec())
    };
    Ok(reply::plain(
        StatusCode::OK,
        "application/json",
        paced.into_body(),
    ))
}

impl Item {
    pub(crate) fn batches(parts: Vec<Part>) -> impl Iterator<Item = Self> {
        parts.into_iter().flat_map(|part| {
            let batches = part.batches.into_iter().flatten();
            batches.map(move |batch| Self::Batch(part.index, batch))
        })
    }

    fn place(&self) -> Place {
        let (partition, offset) = match self {
            Self::Record(record) => (record.partition, record.offset),
            Self::Batch(partition, batch) => (*partition, batch.header().base_offset),
        };
        Place {
            partition,
            offset,
            bytes: self.bytes(),
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Record(record) => record.record.size(),
            Self::Batch(_, batch) => batch.bytes().len(),
        }
    }

    fn text(&self, kinds: &mut Option<Kinds>) -> RecordText {
        match self {
            Self::Batch(_, batch) => RecordText::of_bytes(batch.bytes().clone()),
            Self::Record(record) => RecordText::new(record, kinds),
        }
    }
}

impl Items {
    const fn new(queue: VecDeque<Item>) -> Self {
        Self {
            queue,
            text: None,
            is_begun: false,
        }
    }
}

async fn read_items(door: &Door, poll: Poll, as_batches: bool) -> Result<Vec<Item>, FetchError> {
    let request = ReadRequest {
        max_bytes: Share::new(HTTP_ANSWER_SHARE_MIN),
        is_repeated: true,
        ..poll.into()
    };
    if as_batches {
        let batches = door.client().read(vec![request]).await.remove(0)?;
        return Ok(Item::batches(batches.parts).collect());
    }
    let polled = door.client().poll(request).await?;
    Ok(polled.records.into_iter().map(Item::Record).collect())
}
