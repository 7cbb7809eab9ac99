//! The latest reads of a [feed](super::feed), indexed by key. A reader gets from them the records that arrived between
//! two of its polls.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use broker::{Delivered, KeyFilter};
use memory::{Evictable, Pool, Reservation};
use model::Offset;
use sorted::Order as _;
use tokio::time::Instant;
use wire::cursor::Cursor;

use super::detached;
use crate::feeds::{KEPT_BYTES_MAX, KEPT_FOR, is_passed};
use crate::memory_cost;

/// The estimated memory of a chunk without records.
const CHUNK_BYTES: usize = 256;
/// The estimated memory of each position in a chunk's cursor.
const POSITION_BYTES: usize = 16;

#[derive(Debug)]
pub(super) struct RecentRecords {
    /// The position after the latest read.
    pub(super) head: Arc<Cursor>,
    /// The buffered reads, oldest first. Each begins where the previous one ends, and the last ends at `head`.
    chunks: Evictable<VecDeque<Chunk>>,
    bytes: usize,
}

/// The records of one read.
#[derive(Debug)]
pub(super) struct Chunk {
    before: Arc<Cursor>,
    after: Arc<Cursor>,
    /// The records sorted by key, each with its index in the order of the read.
    records: Vec<(usize, Delivered)>,
    read_at: Instant,
    memory: Reservation,
}

impl RecentRecords {
    pub(super) fn new(head: Arc<Cursor>) -> Self {
        Self {
            head,
            chunks: Evictable::gone(),
            bytes: 0,
        }
    }

    /// Appends a chunk, and advances the head past it. If memory is short, drops all chunks.
    pub(super) fn append(&mut self, mut chunk: Chunk, pool: &Pool) {
        self.head = Arc::clone(&chunk.after);
        let records = memory_cost(chunk.records.iter().map(|(_, it)| it.record.size()));
        let cost = CHUNK_BYTES + POSITION_BYTES * self.head.positions().len() + records;
        let Some(memory) = pool.take_now(cost) else {
            self.chunks = Evictable::gone();
            return;
        };
        chunk.memory = memory;
        if self.chunks.with(|_| ()).is_none() {
            // Each chunk holds its own reservation, so the queue needs none. An eviction drops all chunks together.
            self.chunks = pool.keep(VecDeque::new(), Reservation::default(), Duration::ZERO);
            self.bytes = 0;
        }
        let bytes = &mut self.bytes;
        self.chunks.with(|chunks| {
            while let Some(oldest) =
                chunks.pop_front_if(|it| *bytes > KEPT_BYTES_MAX || it.read_at.elapsed() > KEPT_FOR)
            {
                *bytes -= oldest.memory.bytes();
            }
            *bytes += chunk.memory.bytes();
            chunks.push_back(chunk);
        });
    }

    /// Returns the matches after `cursor`, and moves the cursor past them. Stops after the chunk in which the matches
    /// reach `max_records` or `max_bytes`. Returns `None` if some records after the cursor are no longer buffered.
    pub(super) fn take(
        &self,
        cursor: &mut Cursor,
        filter: &KeyFilter,
        max_records: usize,
        max_bytes: usize,
    ) -> Option<Vec<Delivered>> {
        // A multi-topic cursor omits the partitions that have never had a record, so such a partition counts as being
        // at offset 0.
        for &(partition, next) in self.head.positions() {
            let is_omitted = next == Offset::ZERO
                && self.head.topic() == cursor.topic()
                && cursor.position(partition).is_none();
            if is_omitted {
                cursor.set(partition, next);
            }
        }

        let mut found = Vec::new();
        if is_passed(&self.head, cursor) {
            return Some(found);
        }

        self.chunks.with(|chunks| {
            let first = chunks.partition_point(|it| is_passed(&it.after, cursor));
            let mut end = &chunks
                .get(first)
                .filter(|it| is_passed(&it.before, cursor))?
                .after;

            let mut bytes = 0;
            for chunk in chunks.range(first..) {
                for record in chunk.matches(filter) {
                    if cursor.position(record.partition) <= Some(record.offset) {
                        bytes += record.record.size();
                        found.push(detached(record));
                    }
                }
                end = &chunk.after;
                if found.len() >= max_records || bytes >= max_bytes {
                    break;
                }
            }

            cursor.advance_to(end);
            Some(found)
        })?
    }
}

impl Chunk {
    pub(super) fn new(before: Arc<Cursor>, records: Vec<Delivered>, after: Arc<Cursor>) -> Self {
        let mut records = Vec::from_iter(records.into_iter().enumerate());
        records.order_by(|a, b| a.1.record.key.cmp(&b.1.record.key));
        Self {
            before,
            after,
            records,
            read_at: Instant::now(),
            memory: Reservation::default(),
        }
    }

    /// Returns the distinct keys of the chunk's records.
    pub(super) fn keys(&self) -> impl Iterator<Item = &bytes::Bytes> {
        let runs = self
            .records
            .chunk_by(|a, b| a.1.record.key == b.1.record.key);
        runs.filter_map(|run| run.first()?.1.record.key.as_ref())
    }

    /// Returns the matches in the order of the read.
    fn matches(&self, filter: &KeyFilter) -> impl Iterator<Item = &Delivered> {
        let lowest = Some(filter.bytes());
        let first = self
            .records
            .partition_point(|(_, it)| it.record.key.as_ref() < lowest);
        let rest = self.records.iter().skip(first);
        let mut found = Vec::from_iter(rest.take_while(|(_, it)| filter.matches(&it.record)));
        found.order_by_key(|it| it.0);
        found.into_iter().map(|it| &it.1)
    }
}
