//! Lists retained messages for operators, without reading them.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Included, Unbounded};

use model::Timestamp;

use super::{PAGE_NAMES_MAX, RetainedIndex};
use crate::Filter;
use crate::limits::LIST_BYTES_MAX;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetainedSummary {
    pub name: String,
    /// The size of the record, with the name and the properties.
    pub size: u32,
    pub timestamp: Timestamp,
}

impl RetainedIndex {
    /// Returns up to `max` messages that match `filter` and `is_wanted`, by name. Unless it has examined all names, it also
    /// returns the one after which to continue.
    pub fn list(
        &self,
        filter: &Filter,
        after: Option<&str>,
        max: usize,
        time: Timestamp,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> (Vec<RetainedSummary>, Option<String>) {
        let prefix = filter.prefix();
        let from = after
            .filter(|it| *it >= prefix)
            .map_or(Included(prefix), Excluded);
        let names = self.names.range::<str, _>((from, Unbounded));
        let mut names = names.take_while(|(name, _)| name.starts_with(prefix));
        let (mut found, mut bytes, mut examined) = (Vec::new(), 0, 0);
        while let Some((name, it)) = names.next() {
            let name: &str = name;
            if it.size > 0 && it.expires > time && filter.matches(name) && is_wanted(name) {
                bytes += name.len();
                found.push(RetainedSummary {
                    name: name.into(),
                    size: it.size,
                    timestamp: it.timestamp,
                });
            }
            examined += 1;
            if found.len() >= max || bytes >= LIST_BYTES_MAX || examined >= PAGE_NAMES_MAX {
                return (found, names.next().map(|_| String::from(name)));
            }
        }
        (found, None)
    }
}
