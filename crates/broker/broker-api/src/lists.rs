//! Filters and pages for the lists of topics and groups.

use model::{Mode, TopicName};

use super::search::fold;
use super::{GroupReport, UnreachableCoordinator};

/// The part of a list to return, selected by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NameFilter {
    /// Text that the name must contain, ignoring case.
    pub contains: Option<String>,
    /// The name after which the page starts. It need not exist.
    pub after: Option<String>,
    /// The maximum number of entries; `None` means all.
    pub max: Option<usize>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicFilter {
    pub names: NameFilter,
    pub mode: Option<Mode>,
    /// Selects only topics whose health is not [`TopicHealth::Ok`].
    pub only_degraded: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupFilter {
    pub names: NameFilter,
    /// Selects only groups with a commit or an assigned partition in this topic.
    pub topic: Option<TopicName>,
    /// Selects only queues that have failed messages.
    pub only_failed: bool,
    /// Sorts by descending lag, with unknown lags last, and omits groups without lag. Ignores [`NameFilter::after`].
    pub by_lag: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListPage<T> {
    pub entries: Vec<T>,
    /// The number of matching entries on all pages.
    pub total: usize,
    /// The value of [`NameFilter::after`] for the next page, if there is one.
    pub next: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupPage {
    pub page: ListPage<GroupReport>,
    /// The coordinators whose groups are missing from the page and from its total.
    pub silent: Vec<UnreachableCoordinator>,
}

/// The state of a topic's worst partition, including those of its predecessors. Ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicHealth {
    Ok,
    /// A partition has fewer in-sync replicas than its replication factor, or an assigned replica of a gossip topic is
    /// down or out of sync, and has no in-sync substitute.
    UnderReplicated,
    /// A partition has no live leader.
    Unavailable,
}

impl TopicHealth {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::UnderReplicated => "under_replicated",
            Self::Unavailable => "unavailable",
        }
    }
}

impl NameFilter {
    /// Cuts the page out of all matching entries, which must be sorted by name.
    pub fn page<T>(&self, mut entries: Vec<T>, name: fn(&T) -> &str) -> ListPage<T> {
        let total = entries.len();
        if let Some(after) = self.after.as_deref() {
            entries.drain(..entries.partition_point(|it| name(it) <= after));
        }
        let max = self.max.unwrap_or(usize::MAX);
        let has_more = entries.len() > max;
        entries.truncate(max);
        let last = entries.last().filter(|_| has_more);
        ListPage {
            next: last.map(|it| name(it).to_owned()),
            entries,
            total,
        }
    }
}

impl<T> ListPage<T> {
    pub fn with_entries<U>(self, entries: Vec<U>) -> ListPage<U> {
        ListPage {
            entries,
            total: self.total,
            next: self.next,
        }
    }
}

/// Returns a test for whether a name contains `text`, ignoring case.
pub fn name_matcher(text: Option<&str>) -> impl Fn(&str) -> bool + use<> {
    let text = text.map(fold);
    move |name| text.as_ref().is_none_or(|text| fold(name).contains(text))
}

/// The kind of a list response whose size grows with the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListKind {
    Topics,
    Groups,
    GroupNames,
    Users,
    Rules,
}
