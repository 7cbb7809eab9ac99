//! Reads the newest record of each key, and then all later records.
//!
//! The cursor carries the end that the topic had when the read started. Below that end, a poll omits the records that
//! the index knows to be superseded. So any node can continue the read, and no node keeps state for a reader.
//!
//! A record may be left out because a record that was published during the read supersedes it. So the snapshot is complete only
//! at a second end, which is taken when the reader has passed the first.
//!
//! In a gossip topic, a record can arrive after a newer record of its key from another origin log. So the
//! [filter](super::filter) stays active after the snapshot. In leader mode the filter has no effect after the snapshot,
//! but the cursor stays marked in case the mode changes later.

use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{
    DeliverySize, DuplicatePolicy, PartitionOutage, PollResponse, ReadMode, ReadRequest, ReadStart,
    deadline, next_scan_step, truncate_records,
};
use futures_util::future::BoxFuture;
use model::TopicName;
use tokio::time::Instant;
use wire::cursor::{Cursor, SnapshotProgress};

use super::{INDEXING_TIME, IndexFreshness};
use crate::ReadService;
use crate::unavailable::add_outages;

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
            Ok(start.with_snapshot(Some(SnapshotProgress::Skipping(end))))
        })
    }

    /// Polls all partitions at a cursor that has a snapshot. If a response contains records of the snapshot, its cursor
    /// still carries the snapshot, so that a client can rewind the cursor.
    pub(crate) async fn poll_snapshot(
        &self,
        request: ReadRequest,
        cursor: Cursor,
    ) -> Result<PollResponse, FetchError> {
        let mut outdated = Vec::new();
        let mut polled = self.scan_snapshot(&request, cursor, &mut outdated).await?;
        add_outages(&mut polled.unavailable, outdated);

        let PollResponse {
            records,
            gaps,
            cursor,
            ..
        } = &mut polled;
        truncate_records(records, gaps, cursor, request.max_records);
        if !request.is_repeated {
            let size = DeliverySize::of_records(records.iter().map(|it| it.record.size()));
            let topic = self.topics.by_name(&request.topic);
            self.count_delivery(topic.as_deref(), size);
        }
        Ok(polled)
    }

    /// Reads in steps until one has something to deliver, the snapshot is complete, or the time is up. Sets `outdated`
    /// to the partitions in which the snapshot's end may be too early.
    async fn scan_snapshot(
        &self,
        request: &ReadRequest,
        mut cursor: Cursor,
        outdated: &mut Vec<PartitionOutage>,
    ) -> Result<PollResponse, FetchError> {
        let wait_until = deadline(request.wait);
        let until = deadline(request.wait.max(INDEXING_TIME));
        let mut max_records = request.max_records;
        let mut freshness = IndexFreshness::Current;

        loop {
            let unchanged = PollResponse {
                cursor: cursor.clone(),
                ..PollResponse::before_topic()
            };
            let snapshot = self.snapshot_at(request, &cursor, outdated).await?;
            let next = cursor.with_snapshot(Some(snapshot));

            // Prepare the index before polling. Building it may take long, and the read must not hold the memory of
            // polled records meanwhile.
            if !self.prepare_index(request, &next, freshness, until).await? {
                return Ok(unchanged);
            }

            // If the snapshot has just completed, respond without waiting, so that the client learns of it at once.
            let has_completed = unchanged.cursor.is_in_snapshot() && !next.is_in_snapshot();
            let wait = if has_completed {
                Duration::ZERO
            } else {
                wait_until.saturating_duration_since(Instant::now())
            };
            let step = step_request(request, &next, max_records, wait);
            let mut polled = self.poll(step).await?;

            let Some(next) = self.catch_up(next, &mut polled, until).await else {
                return Ok(unchanged);
            };
            let filtered = self.filter_records(request, &next, &mut polled, until);
            if !filtered.await? {
                return Ok(unchanged);
            }

            polled.cursor = polled.cursor.with_snapshot(next.snapshot().cloned());
            let has_items = !polled.records.is_empty() || !polled.gaps.is_empty();
            let must_respond = has_items
                || has_completed
                || polled.cursor == unchanged.cursor
                || Instant::now() >= until;
            if must_respond {
                return Ok(polled);
            }

            cursor = polled.cursor;
            // The first step has already updated the index past the snapshot's end.
            freshness = IndexFreshness::Known;
            max_records = next_scan_step(max_records);
        }
    }

    /// Updates the index if the step at `cursor` needs it. Returns false if the index is not ready by `until`.
    async fn prepare_index(
        &self,
        request: &ReadRequest,
        cursor: &Cursor,
        freshness: IndexFreshness,
        until: Instant,
    ) -> Result<bool, FetchError> {
        if let Some(SnapshotProgress::Skipping(_)) = cursor.snapshot()
            && let Some(topic) = self.topics.by_name(&request.topic)
        {
            let index = self.lock_keys(&topic, request.mode, freshness, until);
            return Ok(index.await?.is_some());
        }
        Ok(true)
    }

    /// Returns the phase of the snapshot in which a reader continues at this cursor.
    async fn snapshot_at(
        &self,
        request: &ReadRequest,
        cursor: &Cursor,
        outdated: &mut Vec<PartitionOutage>,
    ) -> Result<SnapshotProgress, FetchError> {
        if let Some(snapshot) = cursor.snapshot()
            && let SnapshotProgress::Skipping(end) | SnapshotProgress::Completing(end) = snapshot
        {
            self.topics.refresh_for(end).await?;
            if self.is_before(cursor, end) {
                return Ok(snapshot.clone());
            }

            // The second end must include all acknowledged records. The response that completes the snapshot asks again,
            // so that it says itself if the snapshot may be outdated.
            if self.topics.by_name(&request.topic).is_some() {
                *outdated = self
                    .await_current(&request.topic, request.mode)
                    .await?
                    .unavailable;
            }
        }

        if let Some(SnapshotProgress::Skipping(_)) = cursor.snapshot() {
            let end = self.resolve_all(&request.topic, ReadStart::Latest, request.mode);
            let end = end.await?;
            if self.is_before(cursor, &end) {
                return Ok(SnapshotProgress::Completing(end));
            }
        }
        Ok(SnapshotProgress::Complete)
    }

    /// Returns true if `cursor` has not reached `end`. Returns false if `end` belongs to a topic that was deleted.
    pub(super) fn is_before(&self, cursor: &Cursor, end: &Cursor) -> bool {
        if cursor.topic() == end.topic() {
            !cursor.has_reached(end)
        } else {
            self.ids_ahead_of(cursor.topic()).contains(&end.topic())
        }
    }
}

/// Returns the request for one step of a snapshot: a plain read whose records do not count as delivered yet.
fn step_request(
    request: &ReadRequest,
    cursor: &Cursor,
    max_records: usize,
    wait: Duration,
) -> ReadRequest {
    ReadRequest {
        positions: ReadStart::Cursor(cursor.clone().with_snapshot(None)).into(),
        max_records,
        is_repeated: true,
        duplicates: DuplicatePolicy::AllWithKeys,
        wait,
        ..request.clone()
    }
}
