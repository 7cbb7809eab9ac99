//! Subscriptions, and the syntax of shared ones (section 4.8).

use alloc::sync::Arc;
use alloc::vec::Vec;

use model::TopicName;
use thiserror::Error;
use wire::Cursor;
use wire::mqtt::{DEFAULT_TOPIC, SHARE_PREFIX};

use crate::{Filter, Qos};

/// The memory overhead of a subscription: its allocations and its map entry.
const OVERHEAD_BYTES: usize = 192;
const START_OVERHEAD_BYTES: usize = 128;

/// The end cursor of each topic that a filter reads, as of the time of the subscription.
///
/// The default topic comes first. If other topics claim all the filter's names, the default topic comes last instead,
/// as the *fallback*: it is read only after a claim has been removed.
pub type StartCursors = Vec<(TopicName, Arc<Cursor>)>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subscription {
    /// The filter as the client sent it, including the prefix of a shared subscription.
    pub filter: Filter,
    pub options: SubscriptionOptions,
    /// The positions at which the subscription starts. Earlier messages are not delivered, even if the session has not
    /// read past them yet.
    pub starts: StartCursors,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SubscriptionOptions {
    pub qos: Qos,
    pub no_local: bool,
    pub retain_as_published: bool,
    pub id: Option<u32>,
}

/// The parts of `$share/GROUP/FILTER`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedSubscription<'a> {
    pub group: &'a str,
    pub filter: Filter,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("a shared subscription is $share/GROUP/FILTER, with a group name that has no wildcard")]
pub struct SharedSubscriptionError;

pub(crate) fn without_fallback(starts: &StartCursors) -> &[(TopicName, Arc<Cursor>)] {
    match starts.split_last() {
        Some(((last, _), read)) if !read.is_empty() && last.as_str() == DEFAULT_TOPIC => read,
        _ => starts,
    }
}

impl Subscription {
    pub fn is_shared(&self) -> bool {
        SharedSubscription::is_prefix_of(&self.filter)
    }

    pub fn start_in(&self, topic: &TopicName) -> Option<&Arc<Cursor>> {
        let mut starts = self.starts.iter();
        starts.find(|it| it.0 == *topic).map(|it| &it.1)
    }

    /// Returns true if the filter read this topic at the time of the subscription.
    pub fn began_in(&self, topic: &TopicName) -> bool {
        without_fallback(&self.starts)
            .iter()
            .any(|it| it.0 == *topic)
    }

    /// Returns the approximate size in memory, which exceeds the stored size.
    pub fn size(&self) -> usize {
        let start = |(topic, cursor): &(TopicName, Arc<Cursor>)| {
            START_OVERHEAD_BYTES + topic.as_str().len() + size_of_val(cursor.positions())
        };
        OVERHEAD_BYTES + self.filter.as_str().len() + self.starts.iter().map(start).sum::<usize>()
    }
}

impl<'a> SharedSubscription<'a> {
    /// Returns `None` for a filter that is not shared.
    pub fn of(filter: &'a Filter) -> Result<Option<Self>, SharedSubscriptionError> {
        let Some(rest) = filter.as_str().strip_prefix(SHARE_PREFIX) else {
            return Ok(None);
        };
        let (group, filter) = rest.split_once('/').ok_or(SharedSubscriptionError)?;
        if group.is_empty() || group.contains(['+', '#']) {
            return Err(SharedSubscriptionError);
        }
        let filter = filter.parse().map_err(|_| SharedSubscriptionError)?;
        Ok(Some(Self { group, filter }))
    }

    pub fn is_prefix_of(filter: &Filter) -> bool {
        filter.as_str().starts_with(SHARE_PREFIX)
    }
}
