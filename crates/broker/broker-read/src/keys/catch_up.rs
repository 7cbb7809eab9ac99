//! Handles a snapshot reader of a gossip topic that has failed over to this node, from a node that has more of the
//! topic's records.
//!
//! This node cannot tell whether a record is superseded by a record that it has not received yet. So it waits for as
//! long as the missing records keep arriving. If they stop arriving, it responds with the records that it has, and
//! rewinds the cursor so that the reader reads the missing offsets again later.

use std::time::Duration;

use broker_api::{Isolation, PollResponse, is_unresolved};
use broker_partitions::topic::Topic;
use catalog::Catalog;
use model::{Offset, PartitionIndex};
use tokio::time::{Instant, sleep};
use wire::cursor::{Cursor, SnapshotProgress};

use crate::ReadService;

/// The time without progress after which a node stops waiting for the records that it lacks.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

impl ReadService {
    /// Waits for the records that this node lacks. Returns the cursor to use for filtering the records that were polled
    /// at `from`, or `None` if this node is still catching up at `until`.
    pub(super) async fn catch_up(
        &self,
        mut from: Cursor,
        polled: &mut PollResponse,
        until: Instant,
    ) -> Option<Cursor> {
        let has_keys = polled.records.iter().any(|it| it.record.key.is_some());
        let link = self.topics.by_id(polled.cursor.topic());
        let Some(link) = link.filter(|it| has_keys && !it.needs_leaders()) else {
            return Some(from);
        };
        if !self.remote_logs(&link).is_empty() {
            // The index reads the missing records from another node, like the reader.
            return Some(from);
        }
        let end = match from.snapshot() {
            None => return Some(from),
            Some(SnapshotProgress::Skipping(end)) => Some(end.clone()),
            Some(SnapshotProgress::Completing(_) | SnapshotProgress::Complete) => None,
        };

        let lacks = || {
            let catalog = self.node.catalog();
            let of_end = end.as_ref().map(|it| short_logs(&catalog, &link, it));
            (
                short_logs(&catalog, &link, &from),
                of_end.unwrap_or_default(),
            )
        };
        let mut lacking = lacks();
        let mut progressed_at = Instant::now();
        while lacking != Default::default() && progressed_at.elapsed() < STALL_TIMEOUT {
            sleep(CHECK_INTERVAL).await;
            let previous = std::mem::replace(&mut lacking, lacks());
            if lacking != previous {
                progressed_at = Instant::now();
                if progressed_at >= until {
                    return None;
                }
            }
        }

        let (before_cursor, before_end) = lacking;
        polled.cursor = polled.cursor.clone().before(before_cursor.iter().copied());
        from = from.before(before_cursor.into_iter());
        // This node lacks records below the snapshot's end. Stop skipping superseded records, because skipping needs an
        // index of all those records.
        if !before_end.is_empty() {
            from = from.with_snapshot(end.map(SnapshotProgress::Completing));
        }
        Some(from)
    }
}

/// Returns the origin logs whose local replica ends before the cursor's position, with their end offsets.
fn short_logs(catalog: &Catalog, link: &Topic, cursor: &Cursor) -> Vec<(PartitionIndex, Offset)> {
    if cursor.topic() != link.id {
        return Vec::new();
    }
    let short = cursor.positions().iter().filter_map(|&(index, position)| {
        let replica = link.replica(index);
        let end = replica.map_or(Offset::ZERO, |it| it.visible_end(Isolation::Committed));
        let end = catalog.span(link.partition_id(index)).raise(end);
        (end < position && !is_unresolved(position)).then_some((index, end))
    });
    short.collect()
}
