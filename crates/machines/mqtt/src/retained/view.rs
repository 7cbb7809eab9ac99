//! Finds the retained messages of a topic by filter, a page at a time.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::iter::from_fn;
use core::ops::Bound::{Excluded, Included, Unbounded};

use bytestring::ByteString;
use model::Timestamp;

use super::{RetainedEntry, RetainedIndex};
use crate::{Filter, Position};

/// The maximum number of names that one page examines, so that a filter with a leading wildcard does not hold the index
/// for long.
const PAGE_NAMES_MAX: usize = 10_000;
const PAGE_BYTES_MAX: usize = 256 << 10;
/// The suffix that marks a *branch*: a list entry that stands for all names below a prefix such as `plant/7/`.
///
/// It sorts after all other characters, and occurs in no name. So if a page ends with a branch, the next page starts
/// after all names below that branch.
const BRANCH_END: char = char::MAX;

#[derive(Clone, Copy)]
pub struct RetainedView<'a> {
    pub own: Option<&'a RetainedIndex>,
    /// For a topic that claims names, the index of the default topic, which has the values from before the claim.
    ///
    /// A retained publish to the claiming topic deletes its name there. So a value that is still there is newer than
    /// the one in `own`.
    pub inherited: Option<&'a RetainedIndex>,
    /// Selects the names that belong to the topic, and that the client may read.
    pub is_wanted: &'a dyn Fn(&str) -> bool,
    pub time: Timestamp,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct RetainedPage<T> {
    pub items: Vec<T>,
    /// The name after which the next page begins, if there is one.
    pub after: Option<ByteString>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetainedSummary {
    pub name: String,
    /// The size of the record, with the name and the properties.
    pub size: u32,
    pub timestamp: Timestamp,
}

impl RetainedSummary {
    /// If this entry of [`RetainedView::children`] is a branch, returns the common prefix of the names below it.
    pub fn branch(&self) -> Option<&str> {
        self.name.strip_suffix(BRANCH_END)
    }
}

impl RetainedView<'_> {
    /// Returns the positions and sizes of up to `max` matching messages, sorted by name.
    pub fn positions(
        &self,
        filter: &Filter,
        after: Option<&str>,
        max: usize,
    ) -> RetainedPage<(Position, usize)> {
        self.page(filter, after, max, |_, it| {
            let size = it.size as usize;
            ((it.position, size), size)
        })
    }

    /// Returns the summaries of up to `max` matching messages, sorted by name.
    pub fn list(
        &self,
        filter: &Filter,
        after: Option<&str>,
        max: usize,
    ) -> RetainedPage<RetainedSummary> {
        self.page(filter, after, max, |name, it| {
            let summary = RetainedSummary {
                name: name.into(),
                size: it.size,
                timestamp: it.timestamp,
            };
            (summary, name.len())
        })
    }

    /// Describes up to `max` messages and [branches](RetainedSummary::branch) in the level that follows `prefix`. It
    /// skips the names below a branch, so its cost does not depend on their number.
    pub fn children(
        &self,
        prefix: &str,
        after: Option<&str>,
        max: usize,
    ) -> RetainedPage<RetainedSummary> {
        let mut after = after.map(ByteString::from);
        let mut items = Vec::new();
        let mut bytes = 0;

        for _ in 0..PAGE_NAMES_MAX {
            let Some((name, latest)) = self.names_from(prefix, true, after.as_deref()).next()
            else {
                return RetainedPage { items, after: None };
            };
            if items.len() >= max || bytes >= PAGE_BYTES_MAX {
                break;
            }

            let mut key = String::from(name);
            let is_listed = latest.size > 0 && latest.expires > self.time && (self.is_wanted)(name);
            if is_listed {
                let rest = name.strip_prefix(prefix).unwrap_or_default();
                if let Some((level, _)) = rest.split_once('/') {
                    key = format!("{prefix}{level}/{BRANCH_END}");
                }
                bytes += key.len();
                items.push(RetainedSummary {
                    name: key.clone(),
                    size: latest.size,
                    timestamp: latest.timestamp,
                });
            }

            after = Some(key.into());
        }
        RetainedPage { items, after }
    }

    /// Builds a page of the messages that match `filter`. `item` converts a message to an item and its size in bytes.
    fn page<T>(
        &self,
        filter: &Filter,
        after: Option<&str>,
        max: usize,
        item: impl Fn(&str, &RetainedEntry) -> (T, usize),
    ) -> RetainedPage<T> {
        let mut names = self.candidates(filter, after).zip(1..);
        let mut items = Vec::new();
        let mut bytes = 0;
        while let Some(((name, it), examined)) = names.next() {
            let is_live = it.size > 0 && it.expires > self.time;
            if is_live && filter.matches(name) && (self.is_wanted)(name) {
                let (item, size) = item(name, it);
                items.push(item);
                bytes += size;
            }
            if items.len() >= max || bytes >= PAGE_BYTES_MAX || examined >= PAGE_NAMES_MAX {
                let after = names.next().map(|_| name.into());
                return RetainedPage { items, after };
            }
        }
        RetainedPage { items, after: None }
    }

    /// Merges the names from both indexes that start with the filter's literal prefix.
    fn candidates<'a>(
        &'a self,
        filter: &'a Filter,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = (&'a str, &'a RetainedEntry)> {
        let prefix = filter.prefix();
        self.names_from(prefix, prefix != filter.as_str(), after)
    }

    /// Returns the entries of both indexes whose names start with `prefix`, sorted by name. Without `has_wildcard`,
    /// only the name `prefix` itself matches.
    fn names_from<'a>(
        &'a self,
        prefix: &'a str,
        has_wildcard: bool,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = (&'a str, &'a RetainedEntry)> {
        let from = after.filter(|it| *it >= prefix);
        let range = (from.map_or(Included(prefix), Excluded), Unbounded);
        let [mut own, mut inherited] = [self.own, self.inherited].map(|index| {
            let names = index.map(|it| it.names.range::<str, _>(range));
            let names = names.into_iter().flatten().map(|(name, it)| (&**name, it));
            let is_candidate = move |(name, _): &(&str, _)| {
                if has_wildcard {
                    name.starts_with(prefix)
                } else {
                    *name == prefix
                }
            };
            names.take_while(is_candidate).peekable()
        });
        from_fn(move || {
            let next = own.peek().into_iter().chain(inherited.peek());
            let name = next.map(|it| it.0).min()?;
            let own = own.next_if(|it| it.0 == name);
            let inherited = inherited.next_if(|it| it.0 == name);
            inherited.filter(|it| it.1.size > 0).or(own).or(inherited)
        })
    }
}

impl core::fmt::Debug for RetainedView<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("RetainedView").finish_non_exhaustive()
    }
}
