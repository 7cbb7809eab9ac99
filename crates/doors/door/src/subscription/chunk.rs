//! A chunk holds consecutive records and gaps that a [feed](super::feed) has read, and caches them in each door's wire
//! format.

use std::collections::VecDeque;

use broker::DeliverySize;
use bytes::Bytes;
use listener::PIECE_BYTES;
use memory::{Pool, Reservation};
use tokio::time::Instant;
use wire::cursor::Cursor;

use super::page::{Page, Position};
use super::{CURSOR_PER_RECORD_PARTITIONS_MAX, Delivery, OVERHEAD_BYTES};

/// The estimated memory of a chunk without items.
const CHUNK_BYTES: usize = 256;
/// The estimated memory of each position in a chunk's two cursors.
const POSITION_BYTES: usize = 32;

/// A door's wire format for streamed items. Must be a `static`, because encodings are compared by address.
#[derive(Debug)]
pub struct Encoding {
    /// True if encoded items include their cursors. False if the door sends the cursor separately.
    pub has_cursors: bool,
    /// Appends an encoded item to the buffer. The last argument is the cursor after the item, if one is to be sent.
    pub write: fn(&mut Vec<u8>, &Delivery, Option<String>),
}

#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) before: Cursor,
    pub(super) after: Cursor,
    items: Vec<Delivery>,
    pub(super) size: DeliverySize,
    /// True if the chunk consists of one record larger than `PIECE_BYTES`. Each subscriber encodes such a record
    /// itself, as fast as its client reads, instead of using a shared encoding.
    pub(super) is_large: bool,
    pub(super) read_at: Instant,
    encoded: Vec<(&'static Encoding, Bytes)>,
    pub(super) memory: Reservation,
}

impl Chunk {
    /// Splits the items between two cursors into chunks of about one write each. Returns `None` if memory is short.
    pub(super) fn split(
        before: Cursor,
        items: VecDeque<Delivery>,
        end: Cursor,
        pool: &Pool,
    ) -> Option<Vec<Self>> {
        // Each chunk is sent with a cursor. If cursors are long, chunks grow, so that the cursor stays a small part of each.
        let bytes_max = PIECE_BYTES.max(2 * POSITION_BYTES * end.positions().len());

        let mut chunks = Vec::new();
        let mut chunk = Self::new(before);
        for item in items {
            let bytes = item.record_bytes();
            let is_large = bytes > Some(PIECE_BYTES);
            let needs_new_chunk =
                !chunk.items.is_empty() && (is_large || chunk.is_large || chunk.cost() > bytes_max);
            if needs_new_chunk {
                let next = Self::new(chunk.after.clone());
                chunks.push(std::mem::replace(&mut chunk, next));
            }

            chunk.is_large = is_large;
            chunk.size += DeliverySize::of_records(bytes);
            item.advance(&mut chunk.after);
            chunk.items.push(item);
        }

        chunk.after = end;
        chunks.push(chunk);

        let mut memory = pool.take_now(chunks.iter().map(Self::cost).sum())?;
        for chunk in &mut chunks {
            chunk.memory = memory.split(chunk.cost());
        }
        Some(chunks)
    }

    /// Returns the chunk's items in this encoding. The first call encodes them, and later calls reuse the result.
    pub(super) fn encoded(&mut self, encoding: &'static Encoding, pool: &Pool) -> Bytes {
        if let Some((_, bytes)) = self
            .encoded
            .iter()
            .find(|(it, _)| std::ptr::eq(*it, encoding))
        {
            return bytes.clone();
        }

        let mut text = Vec::new();
        let mut cursor = self.before.clone();
        let is_cheap = self.after.positions().len() <= CURSOR_PER_RECORD_PARTITIONS_MAX;
        for (count, item) in (1..).zip(&self.items) {
            item.advance(&mut cursor);
            let due = if count == self.items.len() {
                Some(&self.after)
            } else {
                is_cheap.then_some(&cursor)
            };
            (encoding.write)(
                &mut text,
                item,
                due.filter(|_| encoding.has_cursors).map(Cursor::encode),
            );
        }

        let bytes = Bytes::from(text.into_boxed_slice());
        self.memory.add(pool.take_anyway(bytes.len()));
        self.encoded.push((encoding, bytes.clone()));
        bytes
    }

    /// Returns the items of this chunk that a subscriber at `cursor` has not received yet.
    pub(super) fn page_after(&self, cursor: &Cursor) -> Page {
        let at = |partition| cursor.position(partition).unwrap_or_default();
        let lacking = self.items.iter().filter_map(|item| match item {
            Delivery::Record(it) => {
                (it.offset >= at(it.partition)).then(|| Delivery::Record(it.clone()))
            }
            Delivery::Gap(gap) => {
                let from = gap.from.max(at(gap.partition));
                (from < gap.to).then_some(Delivery::Gap(broker::Gap { from, ..*gap }))
            }
            Delivery::Unavailable(_) => None,
        });
        let mut end = cursor.clone();
        for &(partition, next) in self.after.positions() {
            end.set(partition, next.max(at(partition)));
        }
        Page {
            items: lacking.collect(),
            runs: VecDeque::new(),
            start: None,
            end: Position::One(end),
            unavailable: Vec::new(),
            assignment: None,
        }
    }

    fn new(before: Cursor) -> Self {
        Self {
            after: before.clone(),
            before,
            items: Vec::new(),
            size: DeliverySize::default(),
            is_large: false,
            read_at: Instant::now(),
            encoded: Vec::new(),
            memory: Reservation::default(),
        }
    }

    fn cost(&self) -> usize {
        let overhead = self.items.len() * OVERHEAD_BYTES;
        CHUNK_BYTES + POSITION_BYTES * self.after.positions().len() + self.size.bytes + overhead
    }
}
