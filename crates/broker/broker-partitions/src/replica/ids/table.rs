//! The message ids of one partition, and the node-wide limit on their memory.
//!
//! Ids are grouped into generations by their arrival on this node's monotonic clock, and expire a generation at a time.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker_api::ID_WINDOW;
use broker_api::error::PublishError;
use memory::{FairPool, PoolShare};
use model::{Clock, Instant, Offset, Timestamp};
use sorted::Order as _;
use wire::BatchHeader;

use super::marker::Fingerprint;
use crate::metadata::MessageIdEntry;
use crate::replica::outcome::OriginalBatch;

/// The time for which a generation takes new ids. An id outlives [`ID_WINDOW`] by at most this much.
const GENERATION: Duration = Duration::from_secs(30);
/// The memory of an entry: 32 bytes, in B-tree nodes that are about two thirds full.
const ENTRY_BYTES: u64 = 52;
/// The fixed cost of a generation, in entries. It covers its first B-tree node.
const GENERATION_ENTRIES: usize = 8;
/// Ids may use this fraction of the node's memory, up to [`POOL_BYTES_MAX`].
const MEMORY_DIVISOR: u64 = 8;
const POOL_BYTES_MAX: u64 = 2 << 30;
/// Tenants that hold many ids must leave this fraction (1/n) of the pool free. Half of that is for tenants that hold few, and
/// half for followers, which cannot refuse a batch.
const REST_DIVISOR: usize = 8;
/// The ids in one write to `hark.db`, or in one response to a follower.
const PAGE_IDS_MAX: usize = 30_000;

/// The number of entries in all tables of a node.
#[derive(Debug)]
pub struct MessageIdPool {
    clock: Arc<dyn Clock>,
    capacity: usize,
    /// The part of `capacity` in which leaders accept new ids.
    pub entries: Arc<FairPool>,
}

#[derive(Debug)]
pub struct MessageIdTable {
    pool: Arc<MessageIdPool>,
    /// The table's share of the pool. Its unit is entries, although its methods speak of bytes.
    share: PoolShare,
    /// Oldest first, which is also offset order.
    generations: VecDeque<Generation>,
    /// Ids before this offset have expired on the leader.
    skipped_before: Offset,
    /// Ids before this offset are in `hark.db`, so a restart finds them even after their messages are deleted.
    saved_before: Offset,
}

#[derive(Debug)]
struct Generation {
    opened: Instant,
    offsets: Range<Offset>,
    entries: BTreeMap<Fingerprint, OriginalBatch>,
    /// False if ids were left out, because the pool was exhausted.
    is_complete: bool,
}

impl MessageIdPool {
    pub fn new(clock: Arc<dyn Clock>, node_memory_bytes: u64) -> Arc<Self> {
        let bytes = (node_memory_bytes / MEMORY_DIVISOR).min(POOL_BYTES_MAX);
        let capacity = usize::try_from(bytes / ENTRY_BYTES).unwrap_or(usize::MAX);
        let rest = capacity / REST_DIVISOR;
        Arc::new(Self {
            clock,
            capacity,
            entries: FairPool::with_reserve(capacity - rest, rest / 2),
        })
    }

    pub(super) fn used(&self) -> usize {
        self.entries.used()
    }
}

impl MessageIdTable {
    pub fn new(pool: Arc<MessageIdPool>, holder: &str) -> Self {
        Self {
            share: pool.entries.holder(holder).share(),
            pool,
            generations: VecDeque::new(),
            skipped_before: Offset::ZERO,
            saved_before: Offset::ZERO,
        }
    }

    /// Returns the original of a repeated message, or `None` for a new id. Fails if the id belongs to another message,
    /// or if the table may have omitted it for lack of memory.
    pub(crate) fn find(
        &mut self,
        message: Fingerprint,
    ) -> Result<Option<OriginalBatch>, PublishError> {
        self.expire();
        // Search the newest generation first. A follower may still hold an id that has expired on the leader and was
        // then used again.
        for generation in self.generations.iter().rev() {
            match generation.entries.range(message.same_id()).next() {
                Some((known, original)) if *known == message => return Ok(Some(*original)),
                Some(_) => return Err(PublishError::IdReused),
                None => {}
            }
        }
        if self.generations.iter().all(|it| it.is_complete) {
            Ok(None)
        } else {
            Err(PublishError::TooManyIds)
        }
    }

    /// Returns true if a leader may accept another id.
    pub(crate) fn has_room(&self) -> bool {
        self.share.room() > 0
    }

    /// Records the id of a batch's message. The batch must already have its offset.
    pub fn record(&mut self, message: Fingerprint, header: &BatchHeader) {
        self.insert(message, header.base_offset, header.max_timestamp);
    }

    /// Adds an id from `hark.db`. Its offset must be higher than that of every id in the table.
    pub fn restore(&mut self, id: MessageIdEntry) {
        self.insert(Fingerprint::from_bytes(id.message), id.offset, id.timestamp);
        self.saved_before = id.offset.saturating_add(1);
    }

    fn insert(&mut self, message: Fingerprint, offset: Offset, timestamp: Timestamp) {
        if offset < self.skipped_before {
            return;
        }

        let now = self.pool.clock.now();
        let newest = self.generations.back();
        if newest.is_none_or(|it| now.since(it.opened) >= GENERATION) {
            self.share.set(self.share.bytes() + GENERATION_ENTRIES);
            self.generations.push_back(Generation {
                opened: now,
                offsets: offset..offset,
                entries: BTreeMap::new(),
                is_complete: true,
            });
        }
        let Some(generation) = self.generations.back_mut() else {
            return;
        };
        generation.offsets.end = offset.saturating_add(1);
        // Replace an earlier entry with the same id. A replay can put two uses of one id into the same generation.
        let earlier = generation.entries.range(message.same_id()).next();
        if let Some(earlier) = earlier.map(|(known, _)| *known) {
            generation.entries.remove(&earlier);
        } else if self.pool.used() < self.pool.capacity {
            self.share.set(self.share.bytes() + 1);
        } else {
            generation.is_complete = false;
            return;
        }
        generation
            .entries
            .insert(message, OriginalBatch { offset, timestamp });
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (Fingerprint, Offset)> {
        let entries = self.generations.iter().flat_map(|it| &it.entries);
        entries.map(|(message, original)| (*message, original.offset))
    }

    /// Returns the first ids in a range of offsets, in offset order and at most [`PAGE_IDS_MAX`]. The result is empty
    /// only if the range has no ids.
    pub(crate) fn page(&self, offsets: &Range<Offset>) -> Vec<MessageIdEntry> {
        let mut pages = self.generations.iter().map(|it| it.page(offsets));
        pages.find(|it| !it.is_empty()).unwrap_or_default()
    }

    /// Returns the offsets before `end` whose ids may have to be saved.
    pub(crate) fn unsaved_before(&self, end: Offset) -> Option<Range<Offset>> {
        let first = self.saved_before.max(self.start()?);
        let after_last = self.generations.back()?.offsets.end;
        (first < end.min(after_last)).then_some(self.saved_before..end)
    }

    pub(crate) fn note_saved(&mut self, end: Offset) {
        self.saved_before = self.saved_before.max(end);
    }

    /// Returns the offset of the oldest id.
    pub(crate) fn start(&self) -> Option<Offset> {
        Some(self.generations.front()?.offsets.start)
    }

    pub(crate) fn expire(&mut self) {
        let now = self.pool.clock.now();
        self.drop_oldest_while(|it| now.since(it.opened) >= ID_WINDOW + GENERATION);
    }

    pub(crate) fn skip_before(&mut self, start: Offset) {
        self.skipped_before = start;
        self.drop_oldest_while(|it| it.offsets.end <= start);
    }

    /// Removes the ids at or above `end`, whose records were lost or truncated.
    pub(crate) fn roll_back(&mut self, end: Offset) {
        self.skipped_before = self.skipped_before.min(end);
        self.saved_before = self.saved_before.min(end);
        while let Some(lost) = self.generations.pop_back_if(|it| it.offsets.start >= end) {
            self.share.set(self.share.bytes() - lost.cost());
        }
        if let Some(cut) = self.generations.back_mut()
            && cut.offsets.end > end
        {
            let before = cut.entries.len();
            cut.entries.retain(|_, original| original.offset < end);
            cut.offsets.end = end;
            self.share
                .set(self.share.bytes() - (before - cut.entries.len()));
        }
    }

    fn drop_oldest_while(&mut self, is_over: impl Fn(&Generation) -> bool) {
        while let Some(oldest) = self.generations.pop_front_if(|it| is_over(it)) {
            self.share.set(self.share.bytes() - oldest.cost());
        }
    }
}

impl Generation {
    fn page(&self, offsets: &Range<Offset>) -> Vec<MessageIdEntry> {
        if self.offsets.end <= offsets.start || offsets.end <= self.offsets.start {
            return Vec::new();
        }

        let ids = self.entries.iter().map(|(message, it)| MessageIdEntry {
            message: message.to_bytes(),
            offset: it.offset,
            timestamp: it.timestamp,
        });
        let mut ids = Vec::from_iter(ids.filter(|it| offsets.contains(&it.offset)));
        ids.order_by_key(|it| it.offset);
        ids.truncate(PAGE_IDS_MAX);
        ids
    }

    fn cost(&self) -> usize {
        self.entries.len() + GENERATION_ENTRIES
    }
}
