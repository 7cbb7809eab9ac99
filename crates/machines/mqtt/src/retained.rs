//! The index of a topic's retained messages (section 3.3.1.3). The payloads stay on disk.

mod latest;
mod runners_up;
mod view;

use alloc::boxed::Box;
use alloc::vec::Vec;

use model::{Delivered, Timestamp, TopicId};
use quota::{Quota, Tenant};
use sorted::SortedMap;
use wire::mqtt::{expiry_of, name_of};
use wire::{Cursor, RecordVersion};

pub use self::latest::LatestRecord;
pub use self::view::{RetainedPage, RetainedSummary, RetainedView};
use crate::Position;
use crate::fanout::is_before;

/// The memory of an entry excluding its name, and including unused space in the map's nodes.
const ENTRY_BYTES: usize = 128;
/// A pass over the index to drop deletions is worthwhile once they use more than `1 / DELETED_DIVISOR` of its memory.
const DELETED_DIVISOR: usize = 64;
/// The minimum time for which a deletion is remembered in a topic whose records arrive in order, so that a late will
/// cannot undo it. Because of rounding, the actual time can be almost twice as long.
const DELETION_MILLIS: i64 = 120_000;

#[derive(Debug, Default)]
pub struct RetainedIndex {
    names: SortedMap<Box<str>, RetainedEntry>,
    /// For each name, its last record in each log other than the log of its current value. [`RecordVersion`] ranks
    /// them. Only names that occur in several logs have an entry.
    runners_up: SortedMap<Box<str>, Vec<RetainedEntry>>,
    totals: Totals,
}

/// The log from which the index gets a record.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "it holds a function")]
pub struct RetainedSource<'a> {
    pub link: TopicId,
    /// Returns the [generation](RecordVersion::generation) of a link.
    pub generation_of: &'a dyn Fn(TopicId) -> usize,
    /// True if an older record of the same name may still arrive, so that a deletion must be remembered.
    pub may_reorder: bool,
}

#[derive(Debug, Default)]
struct Totals {
    messages: usize,
    bytes: usize,
    /// The part of `bytes` that is used by remembered deletions and runners-up.
    deleted_bytes: usize,
    /// A lower bound on the `expires` times of all entries.
    next_expiry: Option<Timestamp>,
}

#[derive(Debug, Clone)]
struct RetainedEntry {
    position: Position,
    timestamp: Timestamp,
    /// The time at which a message turns into a deletion, or a deletion is forgotten.
    expires: Timestamp,
    /// The size of the record. It is 0 for a deletion, and for a message that has expired.
    size: u32,
    /// The user who has published the value.
    tenant: Tenant,
}

impl RetainedIndex {
    /// Returns the memory that a new name takes.
    pub const fn cost_of(name: &str) -> usize {
        ENTRY_BYTES + name.len()
    }

    pub const fn messages(&self) -> usize {
        self.totals.messages
    }

    pub const fn bytes(&self) -> usize {
        self.totals.bytes
    }

    pub fn contains(&self, name: &str) -> bool {
        self.names.contains_key(name)
    }

    /// Returns true if the name has a retained message, and not just a remembered deletion.
    pub fn has_value(&self, name: &str) -> bool {
        self.names.get(name).is_some_and(|it| it.size > 0)
    }

    /// Applies the next record of one of the companion topic's logs. Returns false if the record adds a new name that
    /// does not fit in `room`.
    pub fn apply(
        &mut self,
        source: RetainedSource<'_>,
        delivered: &Delivered,
        tenant: Tenant,
        room: usize,
    ) -> bool {
        let record = &delivered.record;
        let Some(name) = record.key.as_deref().and_then(name_of) else {
            return true;
        };
        let is_deletion = record.value.as_ref().is_none_or(|it| it.is_empty());
        let timestamp = record.timestamp.unwrap_or_default();
        let new = RetainedEntry {
            position: Position::of(source.link, delivered),
            timestamp,
            expires: if !is_deletion {
                expiry_of(record).unwrap_or_else(never)
            } else if source.may_reorder {
                never()
            } else {
                forgotten_at(timestamp)
            },
            size: if is_deletion {
                0
            } else {
                u32::try_from(record.size()).unwrap_or(u32::MAX)
            },
            tenant,
        };
        if !self.names.contains_key(name) {
            let is_kept = !is_deletion || source.may_reorder;
            let fits = Self::cost_of(name) <= room;
            if is_kept && fits {
                self.insert(name, new);
            }
            return fits || !is_kept;
        }

        let mut value = new;
        let mut others = self.take_runners_up(name);
        let places = others.len() + room / Self::cost_of(name);
        others.extend(self.take(name));
        let version = value.version(source);
        others.retain(|it| !it.version(source).is_in_log_of(&version));
        for other in &mut others {
            if other.version(source).outranks(&value.version(source)) {
                core::mem::swap(other, &mut value);
            }
        }
        others.retain(|it| it.position.link == value.position.link);
        others.truncate(places);
        self.insert(name, value);
        self.keep_runners_up(name, others);
        true
    }

    /// Forgets the records before the topic's `start`, and those of the links that `is_kept` rejects.
    pub fn trim(&mut self, start: &Cursor, is_kept: impl Fn(TopicId) -> bool) {
        let is_removed =
            |it: &RetainedEntry| !is_kept(it.position.link) || is_before(it.position, start);
        self.remove_runners_up(is_removed);
        for name in self.remove_if(is_removed) {
            self.promote_runner_up(&name);
        }
    }

    /// Turns expired messages into deletions, and forgets expired deletions.
    pub fn expire(&mut self, time: Timestamp) {
        if self.totals.next_expiry.is_some_and(|at| at <= time) {
            for name in self.remove_if(|it| it.size == 0 && it.expires <= time) {
                self.take_runners_up(&name);
            }
            self.totals.next_expiry = None;
            for (name, it) in &mut self.names {
                self.totals.remove(name, it);
                if it.expires <= time {
                    it.size = 0;
                    it.expires = never();
                }
                self.totals.add(name, it);
            }
        }
    }

    /// Forgets all deletions and runners-up, if they use enough memory to be worth a pass over the index.
    ///
    /// An older value for a deleted name that arrives later from another origin log then becomes the retained message
    /// again.
    pub fn forget_deletions(&mut self) {
        if self.totals.deleted_bytes > self.totals.bytes / DELETED_DIVISOR {
            self.remove_runners_up(|_| true);
            self.remove_if(|it| it.size == 0);
        }
    }

    fn insert(&mut self, name: &str, value: RetainedEntry) {
        self.totals.add(name, &value);
        self.names.insert(name.into(), value);
    }

    fn take(&mut self, name: &str) -> Option<RetainedEntry> {
        let value = self.names.remove(name)?;
        self.totals.remove(name, &value);
        Some(value)
    }

    /// Removes the matching entries, and returns the removed names that have runners-up.
    fn remove_if(&mut self, is_removed: impl Fn(&RetainedEntry) -> bool) -> Vec<Box<str>> {
        let mut contested = Vec::new();
        for (name, it) in self.names.extract_if(.., |_, it| is_removed(it)) {
            self.totals.remove(&name, &it);
            if self.runners_up.contains_key(&name) {
                contested.push(name);
            }
        }
        contested
    }
}

impl Drop for RetainedIndex {
    fn drop(&mut self) {
        self.remove_runners_up(|_| true);
        for (name, it) in &self.names {
            self.totals.remove(name, it);
        }
    }
}

impl Totals {
    fn add(&mut self, name: &str, it: &RetainedEntry) {
        (it.tenant).hold(
            Quota::RetainedNames,
            (it.size > 0).into(),
            RetainedIndex::cost_of(name),
        );
        self.bytes += RetainedIndex::cost_of(name);
        if it.size == 0 {
            self.deleted_bytes += RetainedIndex::cost_of(name);
        } else {
            self.messages += 1;
        }
        self.next_expiry = Some(self.next_expiry.map_or(it.expires, |at| at.min(it.expires)));
    }

    fn remove(&mut self, name: &str, it: &RetainedEntry) {
        (it.tenant).release(
            Quota::RetainedNames,
            (it.size > 0).into(),
            RetainedIndex::cost_of(name),
        );
        self.bytes -= RetainedIndex::cost_of(name);
        match it.size {
            0 => self.deleted_bytes -= RetainedIndex::cost_of(name),
            _ => self.messages -= 1,
        }
    }
}

impl RetainedEntry {
    fn version(&self, source: RetainedSource<'_>) -> RecordVersion {
        self.version_in((source.generation_of)(self.position.link))
    }

    const fn version_in(&self, generation: usize) -> RecordVersion {
        RecordVersion {
            generation,
            partition: self.position.partition,
            offset: self.position.offset,
            timestamp: self.timestamp,
        }
    }
}

/// Returns the time at which a deletion is forgotten. It is rounded, so that one pass over the index forgets many
/// deletions.
fn forgotten_at(deleted_at: Timestamp) -> Timestamp {
    let millis = 2 * DELETION_MILLIS - deleted_at.as_millis().rem_euclid(DELETION_MILLIS);
    deleted_at.after(core::time::Duration::from_millis(millis.unsigned_abs()))
}

fn never() -> Timestamp {
    Timestamp::default().after(core::time::Duration::MAX)
}
