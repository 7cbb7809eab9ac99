//! The index of a topic's retained messages (section 3.3.1.3). The payloads stay on disk.

mod listing;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Included, Unbounded};

use bytestring::ByteString;
use model::{Delivered, Timestamp, TopicId};
use wire::mqtt::name_of;

pub use self::listing::RetainedSummary;
use crate::message::expiry_of;
use crate::{Filter, Position};

/// The size of an entry besides its name, with the unused part of the map's nodes.
const ENTRY_BYTES: usize = 128;
/// The names that one page examines, so that a filter with a leading wildcard does not hold the index for long.
const PAGE_NAMES_MAX: usize = 10_000;
const PAGE_BYTES_MAX: usize = 256 << 10;

#[derive(Debug, Default)]
pub struct RetainedIndex {
    names: BTreeMap<Box<str>, Retained>,
    messages: usize,
    bytes: usize,
}

#[derive(Debug, Clone, Copy)]
struct Retained {
    position: Position,
    timestamp: Timestamp,
    expires: Timestamp,
    /// 0 for a deletion.
    size: u32,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct RetainedPage {
    pub positions: Vec<Position>,
    /// The name after which the next page begins, if there is one.
    pub after: Option<ByteString>,
}

impl RetainedIndex {
    /// Returns the memory that a new name takes.
    pub const fn cost_of(name: &str) -> usize {
        ENTRY_BYTES + name.len()
    }

    pub const fn messages(&self) -> usize {
        self.messages
    }

    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn contains(&self, name: &str) -> bool {
        self.names.contains_key(name)
    }

    /// Applies the next record of the companion topic. Returns false if it has a new name that exceeds `room`.
    ///
    /// The origin logs of a gossip topic arrive in any order. So with `has_origins` the latest timestamp wins, and deletions are
    /// remembered.
    pub fn apply(
        &mut self,
        link: TopicId,
        delivered: &Delivered,
        has_origins: bool,
        room: usize,
    ) -> bool {
        let record = &delivered.record;
        let Some(name) = record.key.as_deref().and_then(name_of) else {
            return true;
        };
        let is_deletion = record.value.as_ref().is_none_or(|it| it.is_empty());
        let new = Retained {
            position: Position::of(link, delivered),
            timestamp: record.timestamp.unwrap_or_default(),
            expires: expiry_of(record).unwrap_or_else(never),
            size: match is_deletion {
                true => 0,
                false => u32::try_from(record.size()).unwrap_or(u32::MAX),
            },
        };
        let old = self.names.get(name).copied();
        let is_kept = !is_deletion || has_origins;
        match old {
            Some(old) if has_origins && old.supersedes(&new) => return true,
            None if is_kept && Self::cost_of(name) > room => return false,
            _ => {}
        }
        if let Some(old) = self.names.remove(name) {
            self.messages -= usize::from(old.size > 0);
            self.bytes -= Self::cost_of(name);
        }
        if is_kept {
            self.names.insert(name.into(), new);
            self.messages += usize::from(!is_deletion);
            self.bytes += Self::cost_of(name);
        }
        true
    }

    /// Returns up to `max` messages that match `filter`, by name.
    pub fn page(
        &self,
        filter: &Filter,
        after: Option<&str>,
        max: usize,
        time: Timestamp,
    ) -> RetainedPage {
        let prefix = filter.prefix();
        let from = after.map_or(Included(prefix), Excluded);
        let names = self.names.range::<str, _>((from, Unbounded));
        let has_wildcard = prefix != filter.as_str();
        let mut names = names
            .take_while(|(name, _)| {
                name.starts_with(prefix) && (has_wildcard || name.len() == prefix.len())
            })
            .peekable();
        let (mut page, mut bytes, mut examined) = (RetainedPage::default(), 0, 0);
        while let Some((name, retained)) = names.next() {
            if retained.size > 0 && retained.expires > time && filter.matches(name) {
                page.positions.push(retained.position);
                bytes += retained.size as usize;
            }
            examined += 1;
            if page.positions.len() >= max || bytes >= PAGE_BYTES_MAX || examined >= PAGE_NAMES_MAX
            {
                page.after = names.peek().map(|_| ByteString::from(&**name));
                break;
            }
        }
        page
    }
}

impl Retained {
    /// Returns true if this record stays although `later` was read after it.
    fn supersedes(&self, later: &Self) -> bool {
        let (ours, theirs) = (self.position, later.position);
        ours.link == theirs.link
            && ours.partition != theirs.partition
            && (self.timestamp, ours.partition) > (later.timestamp, theirs.partition)
    }
}

fn never() -> Timestamp {
    Timestamp::default().after(core::time::Duration::MAX)
}
