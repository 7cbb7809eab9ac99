//! Code that the two kinds of feed share. A feed is one read that serves many readers who wait at the end of a topic.
//!
//! A [subscription's feed](crate::subscription) reads when its fastest subscriber needs more records, wakes all
//! subscribers, and caches the encoded records. A [filtered feed](crate::filtered) reads continuously, wakes only the
//! readers whose key matches, and caches the records by key.

use std::time::Duration;

use broker::{PollRequest, PollResponse, ReadMode, ReadStart, is_unresolved};
use model::TopicName;
use wire::cursor::Cursor;

use crate::{Door, ReadOptions};

/// Limits on the records that a feed keeps for slower readers. The records of its latest read are exempt.
pub(crate) const KEPT_BYTES_MAX: usize = 4 << 20;
pub(crate) const KEPT_FOR: Duration = Duration::from_secs(5);
const READ_RECORDS_MAX: usize = 1024;

/// The properties that the readers of one feed have in common.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FeedKey {
    pub(crate) topic: TopicName,
    pub(crate) options: ReadOptions,
    /// True if the readers began with `last-per-key`. Their cursors carry a mark for that, so they cannot share cursors
    /// with other readers. The mark affects which records they receive if the topic changes to gossip mode.
    pub(crate) follows_snapshot: bool,
    is_passive: bool,
}

impl FeedKey {
    pub(crate) fn new(door: &Door, topic: TopicName, options: ReadOptions) -> Self {
        Self {
            topic,
            options,
            follows_snapshot: false,
            is_passive: door.client().caller().read_mode == ReadMode::Passive,
        }
    }

    /// Reads the records after `head`, with the rights of `door`. Returns `None` if the result cannot be shared: the
    /// read failed, a partition is unavailable, or the cursor has moved to another topic id, as after a change of mode.
    pub(crate) async fn read(
        &self,
        door: &Door,
        head: &Cursor,
        wait: Duration,
    ) -> Option<PollResponse> {
        let poll = PollRequest {
            topic: self.topic.clone(),
            partitions: None,
            start: ReadStart::Cursor(head.clone()),
            max_records: READ_RECORDS_MAX,
            wait,
        };
        let mut request = self.options.request(door, poll);
        // Keep this read out of the delivery metrics. Each reader counts the records when it receives them.
        request.is_repeated = true;
        let polled = door.client().poll(request).await.ok()?;
        let is_usual = polled.unavailable.is_empty()
            && is_shareable(&polled.cursor)
            && is_passed(head, &polled.cursor);
        is_usual.then_some(polled)
    }
}

/// Returns true if `cursor` is at or after `earlier` in every partition. Unlike in [`Cursor::has_reached`], a partition
/// that is missing from `cursor` does not count as being at offset 0. So a reader also receives a chunk whose only
/// change is a new partition.
pub(crate) fn is_passed(earlier: &Cursor, cursor: &Cursor) -> bool {
    earlier.topic() == cursor.topic()
        && (earlier.positions() == cursor.positions()
            || earlier
                .positions()
                .iter()
                .all(|(index, at)| cursor.position(*index) >= Some(*at)))
}

pub(crate) fn is_shareable(cursor: &Cursor) -> bool {
    !cursor.awaits_topic()
        && !cursor.is_in_snapshot()
        && !cursor.positions().iter().any(|(_, at)| is_unresolved(*at))
}
