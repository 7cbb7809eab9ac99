//! Reads several topics with one cursor.
//!
//! ```text
//! match names and patterns ─► one lane per topic ─► wait until some are ready ─► read those, without waiting
//!            ▲───────────────── the topics or the rights have changed ───┘
//! ```
//!
//! A *lane* ([`TopicPositions`]) holds the reader's positions in one topic. A topic is *ready* if a read may make
//! progress there. Only the topics that are ready are read, each through the single-topic read path. Groups use the
//! same waiting logic and the same read rounds.

mod ready;
mod round;
mod watches;

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, GroupError, Outage};
use broker_api::{
    MultiCursor, MultiPollRequest, MultiPollResponse, MultiReadStart, ReadMode, ReadOrder,
    ReadRequest, ReadStart, TopicRecords, TopicSet, UNRESOLVED_START, deadline,
};
use broker_partitions::topic::Topic;
use broker_topics::matching::{ReadAuthorizer, check_followed};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use model::{StartAt, TopicId, TopicName};
use sorted::SortedMap;
use tasks::{ConcurrentStreamExt as _, join_all};
use tokio::time::{Instant, timeout_at};
use wire::cursor::Cursor;

pub use self::ready::TopicPositions;
pub use self::round::{ReadRound, TopicBackoff, UnavailablePartitions};
use super::ReadService;

/// The timeout for the leaders to report start offsets. The topics of slower leaders are left for the next attempt.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);
const RESOLVE_RETRY_INTERVAL: Duration = Duration::from_secs(1);
const RESOLVES_AT_ONCE: usize = 256;

type ResolvedStart = (Arc<Topic>, Result<Cursor, FetchError>);

/// The caller's read mode, and the callback that checks its rights.
struct ReadAccess<'a> {
    mode: ReadMode,
    may_read: ReadAuthorizer<'a>,
}

impl ReadService {
    pub fn poll_topics<'a>(
        &'a self,
        mut poll: MultiPollRequest,
        mode: ReadMode,
        may_read: ReadAuthorizer<'a>,
    ) -> BoxFuture<'a, Result<MultiPollResponse, GroupError>> {
        Box::pin(async move {
            let until = deadline(poll.wait);
            let start = std::mem::replace(&mut poll.start, MultiReadStart::At(ReadStart::Earliest));
            // A poll for zero records only lists the topics. It must not subscribe this node to them, because a group
            // reads on its coordinator.
            let mode = match (&start, poll.max_records) {
                (MultiReadStart::At(ReadStart::Earliest), 0) => ReadMode::Passive,
                _ => mode,
            };

            let mut is_first = matches!(start, MultiReadStart::At(_));
            let mut cursor = self.first_cursor(&poll.topics, start).await?;
            let mut backoff = TopicBackoff::default();

            loop {
                let mut matches = self.topics.matches(&poll.topics, may_read);
                let is_first = std::mem::take(&mut is_first);
                let planned =
                    self.lanes(&poll.topics, &matches.topics, &mut cursor, mode, is_first);
                let (lanes, mut outages) = Box::pin(planned).await?;

                let mut topics = Vec::new();
                if poll.max_records > 0 {
                    let until = if outages.is_empty() {
                        until
                    } else {
                        until.min(Instant::now() + RESOLVE_RETRY_INTERVAL)
                    };
                    let changed = matches.changed();
                    let found = self
                        .until_ready(&lanes, poll.prefer, &mut backoff, until, changed)
                        .await;

                    let limits = (poll.max_records, poll.max_bytes.bytes());
                    let mut round = ReadRound::new(&lanes, &found.ready, limits);
                    Box::pin(self.read_ready(
                        &poll,
                        &lanes,
                        &mut round,
                        &mut cursor,
                        &mut backoff,
                        ReadAccess { mode, may_read },
                    ))
                    .await;
                    topics = round.found;
                    outages = outages.merged(found.outages);
                }

                let is_over =
                    poll.max_records == 0 || Instant::now() >= until || self.node.is_closed();
                if is_over || !topics.is_empty() {
                    let outages = outages.merged(self.missing_in(&lanes, &topics));
                    let mut unavailable = outages.merged(backoff.outages).into_list();
                    unavailable.retain(|(topic, _)| may_read(topic));
                    return Ok(MultiPollResponse {
                        ids: self.ids_in(&cursor, &topics, may_read),
                        topics,
                        unavailable,
                        cursor,
                        assignment: None,
                    });
                }
            }
        })
    }

    /// Resolves a start position in each of several topics concurrently. Returns the results in no particular order.
    fn locate_all(
        &self,
        starts: Vec<(Arc<Topic>, ReadStart)>,
    ) -> BoxFuture<'_, Vec<ResolvedStart>> {
        Box::pin(async move {
            let until = Instant::now() + RESOLVE_TIMEOUT;
            let mut calls = Vec::with_capacity(starts.len());
            for (topic, start) in starts {
                calls.push(async move {
                    let partitions: Vec<_> = topic.indexes().collect();
                    let located =
                        timeout_at(until, self.located(&topic, &partitions, &start)).await;
                    let late = Err(FetchError::LeaderUnavailable(Outage::LeaderTimeout));
                    let cursor = located.unwrap_or(late).map(|it| Cursor::new(topic.id, it));
                    (topic, cursor)
                });
            }
            let calls = stream::iter(calls).run_unordered(RESOLVES_AT_ONCE);
            calls.collect().await
        })
    }

    /// Returns the ids of the readable topics in a response. A topic may have been deleted since its records were read.
    fn ids_in(
        &self,
        cursor: &MultiCursor,
        found: &[TopicRecords],
        may_read: ReadAuthorizer<'_>,
    ) -> SortedMap<TopicName, TopicId> {
        let keys = cursor.topics.keys();
        let topics = keys.filter_map(|key| self.topics.by_prefix(*key));
        let readable = topics.filter(|it| may_read(&it.name));
        let mut ids = SortedMap::from_iter(readable.map(|it| (it.name.clone(), it.id)));
        ids.extend(found.iter().map(|it| (it.name.clone(), it.id)));
        ids
    }

    async fn first_cursor(
        &self,
        set: &TopicSet,
        start: MultiReadStart,
    ) -> Result<MultiCursor, FetchError> {
        match start {
            MultiReadStart::After(mut cursor) => {
                self.topics.catch_up_with(cursor.revision).await?;
                cursor.revision = cursor.revision.min(self.node.catalog().revision());
                Ok(cursor)
            }
            MultiReadStart::At(start) => {
                let start = start.position().ok_or(FetchError::ForeignCursor)?;
                if start != StartAt::Earliest && self.node.cluster.has_majority() {
                    // Refresh the catalog, because a topic that this node does not know yet would count as created
                    // after the reader began. Continue even if the refresh fails: a new topic is read from its start,
                    // so no record is skipped.
                    let _ = self.topics.refresh().await;
                }
                Box::pin(self.topics.check_named(set)).await?;
                Ok(MultiCursor::new(self.topics.origin(), start))
            }
        }
    }

    /// Updates the cursor's entries to match the `matched` topics, and returns their lanes. A topic whose start is unknown gets
    /// an outage instead of a lane. The cursor keeps the entry of a topic that the caller currently may not read.
    async fn lanes(
        &self,
        set: &TopicSet,
        matched: &[Arc<Topic>],
        cursor: &mut MultiCursor,
        mode: ReadMode,
        is_first: bool,
    ) -> Result<(Vec<TopicPositions>, UnavailablePartitions), GroupError> {
        let before = cursor.topics.len();
        let mut reading = SortedMap::<TopicName, _>::new();
        cursor.topics.retain(|key, _| {
            let topic = self
                .topics
                .by_prefix(*key)
                .filter(|it| set.matches(&it.name));
            let topic = topic.filter(|it| !reading.contains_key(&it.name));
            topic.is_some_and(|it| reading.insert(it.name.clone(), it).is_none())
        });
        let mut starts = Vec::new();
        for topic in matched {
            if !reading.contains_key(&topic.name) {
                let start = self.start_in(topic, cursor, is_first);
                let first = self.predecessor_at(topic, &start, None).await;
                let first = first.unwrap_or_else(|| Arc::clone(topic));
                reading.insert(topic.name.clone(), Arc::clone(&first));
                starts.push((first, start));
            }
        }
        check_followed(reading.values())?;
        if before != cursor.topics.len() || !starts.is_empty() {
            cursor.revision = self.node.catalog().revision();
        }
        let topics = matched.iter().filter_map(|it| reading.remove(&it.name));
        let topics: Vec<_> = topics.collect();
        let gossip = topics.iter().filter(|it| !it.needs_leaders());
        join_all(gossip.map(|it| self.with_subscription(Arc::clone(it), mode))).await;

        for (topic, _) in starts.extract_if(.., |(_, start)| *start == ReadStart::Earliest) {
            cursor.insert(&Cursor::new(topic.id, []));
        }
        let mut outages = UnavailablePartitions::default();
        for (topic, located) in self.locate_all(starts).await {
            match located {
                Ok(located) => cursor.insert(&located),
                Err(error @ FetchError::OutOfRange { .. }) if is_first => {
                    return Err(in_topic(&topic, error));
                }
                Err(error) => outages.add(&topic, topic.indexes(), &error.into()),
            }
        }
        let lanes = topics.into_iter().filter_map(|it| whole_lane(it, cursor));
        Ok((lanes.collect(), outages))
    }

    /// Returns the start position in a topic that has no entry in the cursor.
    fn start_in(&self, topic: &Arc<Topic>, cursor: &MultiCursor, is_first: bool) -> ReadStart {
        match ReadStart::from(cursor.start) {
            start if is_first => start,
            _ if !self.topics.existed_at(topic, cursor.origin) => ReadStart::Earliest,
            // The topic's end has moved since the reader began, so start at the time at which the reader began.
            ReadStart::Latest => ReadStart::Time(cursor.origin.time),
            start => start,
        }
    }

    async fn read_ready(
        &self,
        poll: &MultiPollRequest,
        lanes: &[TopicPositions],
        round: &mut ReadRound,
        cursor: &mut MultiCursor,
        backoff: &mut TopicBackoff,
        access: ReadAccess<'_>,
    ) {
        let _reading = poll.max_bytes.reading();
        while let Some((at, max_records, max_bytes)) = round.next_share()
            && let Some(lane) = lanes.get(at)
            && let Some(before) = cursor.of_topic(lane.topic.id)
        {
            let topic = &lane.topic;
            let start = ReadStart::Cursor(before.clone());
            let mut request = ReadRequest {
                max_records,
                order: poll.order,
                copy: poll.prefer,
                mode: access.mode,
                ..ReadRequest::new(topic.name.clone(), start.into(), Duration::ZERO)
            };
            // Do not apply the topic's share of the bytes when merging by time, which needs a record from every
            // partition.
            if poll.order != ReadOrder::Time {
                request.max_bytes = max_bytes;
            }

            let mut polled = match self.poll(request).await {
                // The right to read may have been revoked since the topic was matched.
                _ if !(access.may_read)(&topic.name) => continue,
                Ok(polled) => polled,
                Err(error) => {
                    backoff.fail(lane, error);
                    continue;
                }
            };

            backoff
                .outages
                .extend(&topic.name, polled.unavailable.drain(..));
            if !round.take(&topic.name, &mut polled) && polled.cursor == before {
                backoff.pause(topic.id);
            }

            if polled.cursor.topic() != topic.id {
                cursor.topics.remove(&topic.id.into());
                cursor.revision = self.node.catalog().revision();
            }
            if !polled.cursor.awaits_topic() {
                cursor.insert(&polled.cursor);
            }
        }
    }
}

/// Adds the topic's name to an error that ends a read of several topics.
pub fn in_topic(topic: &Topic, error: FetchError) -> GroupError {
    GroupError::InTopic {
        topic: topic.name.clone(),
        cause: Box::new(error),
    }
}

/// Returns the lane for all partitions of a topic, if the cursor has an entry for it.
fn whole_lane(topic: Arc<Topic>, cursor: &MultiCursor) -> Option<TopicPositions> {
    cursor.topics.get(&topic.id.into())?;
    let position = |index| {
        (
            index,
            cursor.position(topic.id, index).unwrap_or(UNRESOLVED_START),
        )
    };
    let positions: Vec<_> = topic.indexes().map(position).collect();
    Some(TopicPositions {
        covers: Some(positions.len() as u32),
        positions,
        topic,
    })
}
