//! Polls that deliver only the records of a key or prefix.
//!
//! The node that the client is connected to does the filtering, so partition leaders need not know the filter. A reader
//! that is behind scans the backlog by itself, in bounded steps. Once a reader of all partitions has reached the end,
//! it waits in the shared [feed](self::feed) of each topic. The feed wakes the reader only for records that match its
//! filter.

mod feed;
mod recent;

use std::slice;
use std::time::Duration;

use broker::{
    Delivered, DeliverySize, FetchError, GroupError, KeyFilter, MultiPollRequest,
    MultiPollResponse, MultiReadStart, PollRequest, PollResponse, ReadStart, TopicRecords,
    deadline, next_scan_step, truncate_records, truncated_copy,
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use listener::PIECE_BYTES;
use model::{ErrorCode, TopicId, TopicName};
use sorted::SortedMap;
use tokio::time::Instant;

pub(crate) use self::feed::KeyFeeds;
use self::feed::KeySubscriber;
use crate::{Door, ReadOptions, Refusal, memory_cost};

/// The reason for refusing a filter in a group or queue.
pub const FILTER_IN_GROUP: &str = "a group or queue cannot filter by key, because its members share one position, and \
                                   would skip each other's messages";
const FILTER_BYTES_MAX: usize = 1024;
/// The number of reads that a filtered poll may make even if its wait time has expired.
const STEPS_MIN: usize = 16;
/// The minimum wait time at which a poll uses a feed. A poll with a shorter wait must see every acknowledged record,
/// but a feed may lag a little.
const SHARED_WAIT_MIN: Duration = Duration::from_secs(1);
/// The maximum number of topics for which a poll uses feeds, because each feed sends its own long poll to its topic's leaders.
const SHARED_TOPICS_MAX: usize = 128;

/// The filter and the limits of one filtered poll, and the progress of the reads that it makes without a feed.
struct KeyScan<'a> {
    filter: &'a KeyFilter,
    max_records: usize,
    until: Instant,
    steps: usize,
    step_records: usize,
    /// The bytes read since the scan last yielded to other responses.
    bytes: usize,
}

/// Builds the filter from a request's `key` and `key_prefix`. If they are invalid, fails with the error code `code`.
pub fn key_filter(
    key: Option<Bytes>,
    prefix: Option<Bytes>,
    code: ErrorCode,
) -> Result<Option<KeyFilter>, Refusal> {
    // Copy the bytes, because a slice would keep the request's whole buffer alive while the reader waits.
    let copy = |bytes: Bytes| match bytes.len() {
        ..=FILTER_BYTES_MAX => Ok(Bytes::copy_from_slice(&bytes)),
        _ => {
            let why = format!("'key' and 'key_prefix' have at most {FILTER_BYTES_MAX} bytes");
            Err(Refusal::new(code, why))
        }
    };
    Ok(match (key, prefix) {
        (None, None) => None,
        (Some(key), None) => Some(KeyFilter::Exact(copy(key)?)),
        (None, Some(prefix)) => Some(KeyFilter::Prefix(copy(prefix)?)),
        (Some(_), Some(_)) => {
            return Err(Refusal::new(code, "give 'key' or 'key_prefix', not both"));
        }
    })
}

impl Door {
    /// Polls one topic until a record matches, there is a gap, or the wait is over. The returned cursor also moves past the
    /// records that do not match.
    pub fn poll_filtered<'a>(
        &'a self,
        mut poll: PollRequest,
        options: ReadOptions,
        filter: &'a KeyFilter,
    ) -> BoxFuture<'a, Result<PollResponse, FetchError>> {
        Box::pin(async move {
            let mut scan = KeyScan::new(filter, poll.max_records, poll.wait);
            let subscriber = (poll.partitions.is_none() && poll.wait >= SHARED_WAIT_MIN)
                .then(|| KeySubscriber::new(self, [&poll.topic], options));

            let mut polled = loop {
                if let (Some(subscriber), ReadStart::Cursor(cursor)) =
                    (&subscriber, &mut poll.start)
                {
                    let denied = self.client().wait_shared(&poll.topic);
                    let next = subscriber.next(slice::from_mut(cursor), &scan, denied);
                    if let Some(records) = next.await.and_then(|mut it| it.pop()) {
                        let cursor = cursor.clone();
                        break PollResponse {
                            records,
                            cursor,
                            ..PollResponse::before_topic()
                        };
                    }
                }

                let mut request = options.request(self, poll.clone());
                (request.max_records, request.wait) = scan.next_step(self).await;
                // Keep the scanned records out of the delivery metrics. Only the matches are counted, after the loop.
                request.is_repeated = true;
                let mut polled = self.client().poll(request).await?;

                let is_idle = polled.records.is_empty();
                scan.select(&mut polled.records);
                if is_final(&poll, &polled) || scan.is_over(is_idle) {
                    break polled;
                }
                poll.start = ReadStart::Cursor(polled.cursor);
            };

            // The scan may have found more matches than the caller asked for.
            truncate_records(
                &mut polled.records,
                &mut polled.gaps,
                &mut polled.cursor,
                poll.max_records,
            );

            let size = DeliverySize::of_records(polled.records.iter().map(|it| it.record.size()));
            self.client().deliver_shared(&poll.topic, size)?;
            Ok(polled)
        })
    }

    /// Polls several topics, like [`poll_filtered`](Self::poll_filtered).
    pub fn poll_topics_filtered<'a>(
        &'a self,
        mut poll: MultiPollRequest,
        filter: &'a KeyFilter,
    ) -> BoxFuture<'a, Result<MultiPollResponse, GroupError>> {
        Box::pin(async move {
            let mut scan = KeyScan::new(filter, poll.max_records, poll.wait);
            loop {
                let ids = (poll.wait >= SHARED_WAIT_MIN)
                    .then(|| self.client().readable_topics(&poll.topics))
                    .filter(|it| it.len() <= SHARED_TOPICS_MAX)
                    .unwrap_or_default();
                // Keep this subscriber registered even while the poll reads without the feed, because a feed starts
                // only once it has two subscribers.
                let subscriber = KeySubscriber::new(self, ids.keys(), ReadOptions::of(&poll));
                let shared = self.wait_in_feeds(&subscriber, ids, &mut poll, &scan);
                if let Some(polled) = shared.await {
                    return Ok(polled);
                }

                let mut request = poll.clone();
                (request.max_records, request.wait) = scan.next_step(self).await;
                let mut polled = self.client().poll_topics(request).await?;

                let is_idle = polled.topics.is_empty();
                let mut room = poll.max_records;
                for topic in &mut polled.topics {
                    scan.select(&mut topic.records);
                    if let Some(mut cursor) = polled.cursor.of_topic(topic.id) {
                        truncate_records(&mut topic.records, &mut topic.gaps, &mut cursor, room);
                        polled.cursor.insert(&cursor);
                    }
                    room = room.saturating_sub(topic.records.len());
                }

                polled
                    .topics
                    .retain(|it| !it.records.is_empty() || !it.gaps.is_empty());
                let is_done = is_idle || !polled.topics.is_empty() || scan.is_over(false);
                if is_done {
                    return Ok(polled);
                }
                poll.start = MultiReadStart::After(polled.cursor);
            }
        })
    }

    /// Waits for matches in the shared feeds. Returns `None` if the poll must read without them. It then continues from
    /// `poll.start`, which this function may have advanced.
    async fn wait_in_feeds(
        &self,
        subscriber: &KeySubscriber<'_>,
        ids: SortedMap<TopicName, TopicId>,
        poll: &mut MultiPollRequest,
        scan: &KeyScan<'_>,
    ) -> Option<MultiPollResponse> {
        let MultiReadStart::After(start) = &mut poll.start else {
            return None;
        };

        let mut cursors = ids
            .values()
            .map(|id| start.of_topic(*id))
            .collect::<Option<Vec<_>>>()
            .filter(|it| !it.is_empty())?;

        let changed = self.client().wait_shared_topics(&poll.topics, &ids);
        let Some(found) = subscriber.next(&mut cursors, scan, changed).await else {
            cursors.iter().for_each(|it| start.insert(it));
            return None;
        };

        let mut topics = Vec::new();
        let mut room = poll.max_records;
        for (((name, id), cursor), mut records) in ids.iter().zip(&mut cursors).zip(found) {
            let mut gaps = Vec::new();
            truncate_records(&mut records, &mut gaps, cursor, room);
            room -= records.len();
            if !records.is_empty() {
                let size = DeliverySize::of_records(records.iter().map(|it| it.record.size()));
                self.client().deliver_shared(name, size).ok()?;
                topics.push(TopicRecords {
                    name: name.clone(),
                    id: *id,
                    records,
                    gaps,
                });
            }
        }

        cursors.iter().for_each(|it| start.insert(it));
        Some(MultiPollResponse {
            topics,
            unavailable: Vec::new(),
            cursor: start.clone(),
            ids,
            assignment: None,
        })
    }
}

impl<'a> KeyScan<'a> {
    fn new(filter: &'a KeyFilter, max_records: usize, wait: Duration) -> Self {
        Self {
            filter,
            max_records,
            until: deadline(wait),
            steps: 0,
            step_records: max_records,
            bytes: 0,
        }
    }

    /// Yields to other responses if necessary, and returns the record limit and the wait time of the scan's next read.
    async fn next_step(&mut self, door: &Door) -> (usize, Duration) {
        door.budget().take_turns(&mut self.bytes).await;
        let records = self.step_records;
        self.step_records = next_scan_step(records);
        self.steps += 1;
        (
            records,
            self.until.saturating_duration_since(Instant::now()),
        )
    }

    /// Drops the records that do not match.
    fn select(&mut self, records: &mut Vec<Delivered>) {
        self.bytes += memory_cost(records.iter().map(|it| it.record.size()));
        let matches = records.iter().filter(|it| self.filter.matches(&it.record));
        *records = matches.map(detached).collect();
    }

    /// Returns true if the scan must end. `is_idle` is true if the last read found no record at all, matching or not.
    fn is_over(&self, is_idle: bool) -> bool {
        Instant::now() >= self.until && (is_idle || self.steps >= STEPS_MIN)
    }
}

/// Returns true if the filtered response of a read must be sent to the client now, although the poll has time left.
fn is_final(poll: &PollRequest, polled: &PollResponse) -> bool {
    let has_items = !polled.records.is_empty() || !polled.gaps.is_empty();
    let ReadStart::Cursor(before) = &poll.start else {
        return has_items;
    };
    // The cursor has moved to the topic's successor. The caller must see that change, because the partitions that it
    // chose may not exist in the successor.
    let has_left_topic = !before.awaits_topic() && before.topic() != polled.cursor.topic();
    let has_ended_snapshot = before.is_in_snapshot() && !polled.cursor.is_in_snapshot();
    has_items
        || has_ended_snapshot
        || *before == polled.cursor
        || has_left_topic && poll.partitions.is_some()
}

/// Copies a small record, so that it does not keep the buffer of the whole read alive. A large record is not copied.
fn detached(found: &Delivered) -> Delivered {
    let record = match found.record.size() {
        ..=PIECE_BYTES => truncated_copy(&found.record, usize::MAX),
        _ => found.record.clone(),
    };
    Delivered { record, ..*found }
}
