//! The start positions `last:N` and `last-per-key`, which are resolved to a cursor before the read begins.

use broker::{KeyFilter, MultiReadStart, ReadStart, TopicSet};
use futures_util::future::BoxFuture;
use model::{ErrorCode, PartitionIndex, TopicName};
use tasks::join_all;

use crate::{Door, ReadOptions, Refusal};

pub(crate) const LAST_PREFIX: &str = "last:";
pub(crate) const LAST_PER_KEY: &str = "last-per-key";
const LAST_RECORDS_MAX: usize = 10_000;
/// The maximum number of topics for `last:N`. It is low because each topic needs a separate search.
const LAST_TOPICS_MAX: usize = 100;

/// A start position that depends on the topic's records: before the newest N records that match the reader's filter
/// (`last:N`), or at the newest record of each key (`last-per-key`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LastRecords {
    Count(usize),
    PerKey,
}

impl LastRecords {
    /// Parses `last:N` or `last-per-key`. Returns `None` for any other kind of start position. An error names the
    /// request's `field`.
    pub fn parse(field: &str, text: &str) -> Result<Option<Self>, Refusal> {
        match text.strip_prefix(LAST_PREFIX).map(str::parse::<usize>) {
            None => Ok((text == LAST_PER_KEY).then_some(Self::PerKey)),
            Some(Ok(count @ ..=LAST_RECORDS_MAX)) => Ok(Some(Self::Count(count))),
            Some(_) => {
                let why = format!("in '{field}', last:N takes a number up to {LAST_RECORDS_MAX}");
                Err(Refusal::new(ErrorCode::InvalidFrom, why))
            }
        }
    }

    /// Resolves the start position in one topic. `N` counts the records of all these partitions together.
    pub fn in_topic<'a>(
        self,
        door: &'a Door,
        topic: &'a TopicName,
        partitions: Option<Vec<PartitionIndex>>,
        filter: Option<KeyFilter>,
    ) -> BoxFuture<'a, Result<ReadStart, Refusal>> {
        Box::pin(async move {
            let found = match self {
                Self::Count(0) => return Ok(ReadStart::Latest),
                Self::Count(count) => door.client().before_last(topic, partitions, count, filter),
                Self::PerKey if partitions.is_some() => return Err(needs_one_whole_topic()),
                Self::PerKey => door.client().begin_snapshot(topic),
            };
            Ok(ReadStart::Cursor(door.unless_closing(found).await??))
        })
    }

    /// Resolves the start position in several topics. `N` counts the records of each topic separately.
    pub fn in_topics<'a>(
        self,
        door: &'a Door,
        topics: &'a TopicSet,
        filter: Option<KeyFilter>,
    ) -> BoxFuture<'a, Result<MultiReadStart, Refusal>> {
        Box::pin(async move {
            let latest = MultiReadStart::At(ReadStart::Latest);
            let count = match self {
                Self::Count(0) => return Ok(latest),
                Self::Count(count) => count,
                Self::PerKey => return Err(needs_one_whole_topic()),
            };

            let listing = ReadOptions::default().multi_poll(door, topics.clone(), latest);
            let listed = door.client().poll_topics(listing).await?;
            if let Some((topic, outage)) = listed.unavailable.first() {
                let why = format!("cannot find the end of topic '{topic}': {}", outage.reason);
                return Err(Refusal::new(ErrorCode::LeaderUnavailable, why));
            }
            if listed.ids.len() > LAST_TOPICS_MAX {
                let why = format!(
                    "last:N reads at most {LAST_TOPICS_MAX} topics, and {} match",
                    listed.ids.len()
                );
                return Err(Refusal::new(ErrorCode::InvalidFrom, why));
            }

            let mut searches = Vec::new();
            for topic in listed.ids.keys() {
                searches.push(
                    door.client()
                        .before_last(topic, None, count, filter.clone()),
                );
            }
            let starts = door.unless_closing(join_all(searches)).await?;

            let mut cursor = listed.cursor;
            for (id, start) in listed.ids.values().zip(starts) {
                let start = start?;
                // Remove the topic's own entry from the cursor, because the start position may lie in a predecessor of
                // the topic, which has another id.
                cursor.topics.remove(&(*id).into());
                if !start.awaits_topic() {
                    cursor.insert(&start);
                }
            }
            Ok(MultiReadStart::After(cursor))
        })
    }
}

fn needs_one_whole_topic() -> Refusal {
    let why = "last-per-key reads all partitions of one topic: leave out other topics, patterns and partitions";
    Refusal::new(ErrorCode::InvalidFrom, why)
}
