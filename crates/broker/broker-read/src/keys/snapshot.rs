//! Reads the newest record of each key, and then all later records.
//!
//! The cursor carries the topic's end at the start of the read. Below that end, a poll leaves out the records that the index
//! knows to be superseded. So any node can continue the read, and none keeps state for a reader.
//!
//! A record may be left out for one that was published during the read. So the snapshot is complete only at a second end,
//! which is taken when the reader has passed the first.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{
    Delivered, PollResponse, ReadMode, ReadRequest, ReadStart, deadline, truncate_records,
};
use broker_partitions::topic::Topic;
use futures_util::future::BoxFuture;
use model::TopicName;
use tokio::time::Instant;
use wire::cursor::{Cursor, Snapshot};

use super::{Freshness, INDEXING_TIME};
use crate::ReadService;

/// The records of one step. The first step reads as many as the reader wants, and later ones grow.
const STEP_RECORDS_MAX: usize = 4096;
const STEP_GROWTH: usize = 4;

impl ReadService {
    /// Returns the cursor at which a snapshot of the topic begins.
    pub fn begin_snapshot<'a>(
        &'a self,
        topic: &'a TopicName,
        mode: ReadMode,
    ) -> BoxFuture<'a, Result<Cursor, FetchError>> {
        Box::pin(async move {
            let end = self.resolve_all(topic, ReadStart::Latest, mode).await?;
            if end.awaits_topic() {
                return Ok(end);
            }
            let start = self.resolve_all(topic, ReadStart::Earliest, mode).await?;
            Ok(start.with_snapshot(Some(Snapshot { end, skips: true })))
        })
    }

    /// Polls all partitions at a cursor with a snapshot. A response with records of the snapshot still has it in its cursor, so
    /// that a client can move that back.
    pub(crate) async fn poll_snapshot(
        &self,
        request: ReadRequest,
        cursor: Cursor,
    ) -> Result<PollResponse, FetchError> {
        let mut polled = self.scan_snapshot(&request, cursor).await?;
        let PollResponse {
            records,
            gaps,
            cursor,
            ..
        } = &mut polled;
        truncate_records(records, gaps, cursor, request.max_records);
        if !request.is_repeated {
            let bytes = records.iter().map(|it| it.record.size()).sum();
            let topic = self.topics.by_name(&request.topic);
            self.count_delivery(topic.as_deref(), (records.len(), bytes));
        }
        Ok(polled)
    }

    /// Reads in steps until one has something to deliver, the snapshot is complete, or the time is up.
    async fn scan_snapshot(
        &self,
        request: &ReadRequest,
        mut cursor: Cursor,
    ) -> Result<PollResponse, FetchError> {
        let (wait_until, until) = (
            deadline(request.wait),
            deadline(request.wait.max(INDEXING_TIME)),
        );
        let (mut freshness, mut max_records) = (Freshness::Current, request.max_records);
        loop {
            let snapshot = self.snapshot_at(request, &cursor).await?;
            let skipping = snapshot.as_ref().filter(|it| it.skips);
            let skipping = skipping.zip(self.topics.by_name(&request.topic));
            let unchanged = PollResponse {
                cursor: cursor.clone(),
                ..PollResponse::before_topic()
            };
            // Building the index may take long, so it must not begin while this read holds records.
            if let Some((_, topic)) = &skipping
                && (self
                    .lock_keys(topic, request.mode, freshness, until)
                    .await?)
                    .is_none()
            {
                return Ok(unchanged);
            }
            let step = ReadRequest {
                positions: ReadStart::Cursor(cursor.with_snapshot(None)).into(),
                max_records,
                is_repeated: true,
                // The client learns at once that the snapshot is complete.
                wait: match snapshot {
                    Some(_) => wait_until.saturating_duration_since(Instant::now()),
                    None => Duration::ZERO,
                },
                ..request.clone()
            };
            let mut polled = self.poll(step).await?;
            if let Some((snapshot, topic)) = &skipping {
                let selected =
                    self.keep_newest(topic, request.mode, &snapshot.end, &mut polled, until);
                if !selected.await? {
                    return Ok(unchanged);
                }
            }
            let is_final = snapshot.is_none() || Instant::now() >= until;
            polled.cursor = polled.cursor.with_snapshot(snapshot);
            let has_items = !polled.records.is_empty() || !polled.gaps.is_empty();
            if is_final || has_items || polled.cursor == unchanged.cursor {
                return Ok(polled);
            }
            cursor = polled.cursor;
            freshness = Freshness::Known;
            max_records = max_records.max(STEP_RECORDS_MAX.min(max_records * STEP_GROWTH));
        }
    }

    /// Returns the snapshot under which a reader continues at this cursor, or `None` if it is complete.
    async fn snapshot_at(
        &self,
        request: &ReadRequest,
        cursor: &Cursor,
    ) -> Result<Option<Snapshot>, FetchError> {
        let Some(snapshot) = cursor.snapshot() else {
            return Ok(None);
        };
        self.topics.refresh_for(&snapshot.end).await?;
        if self.is_before(cursor, &snapshot.end) {
            return Ok(Some(snapshot.clone()));
        }
        if !snapshot.skips {
            return Ok(None);
        }
        let end = self.resolve_all(&request.topic, ReadStart::Latest, request.mode);
        let end = Some(end.await?).filter(|end| self.is_before(cursor, end));
        Ok(end.map(|end| Snapshot { end, skips: false }))
    }

    /// Returns false also if `end` belongs to a topic that was deleted.
    fn is_before(&self, cursor: &Cursor, end: &Cursor) -> bool {
        match cursor.topic() == end.topic() {
            true => !cursor.has_reached(end),
            false => self.ids_ahead_of(cursor.topic()).contains(&end.topic()),
        }
    }

    /// Drops the records below `end` that have no key, or are superseded. Returns false if the index is not ready in time.
    async fn keep_newest(
        &self,
        topic: &Arc<Topic>,
        mode: ReadMode,
        end: &Cursor,
        polled: &mut PollResponse,
        until: Instant,
    ) -> Result<bool, FetchError> {
        let Some(index) = self.lock_keys(topic, mode, Freshness::Known, until).await? else {
            return Ok(false);
        };
        let link = polled.cursor.topic();
        let is_predecessor = self.ids_ahead_of(link).contains(&end.topic());
        let is_below_end = |it: &Delivered| {
            is_predecessor || link == end.topic() && Some(it.offset) < end.position(it.partition)
        };
        let is_newest = |it: &Delivered| {
            (it.record.key.as_ref()).is_some_and(|key| !index.supersedes(link, key, it))
        };
        polled
            .records
            .retain(|it| !is_below_end(it) || is_newest(it));
        Ok(true)
    }
}
