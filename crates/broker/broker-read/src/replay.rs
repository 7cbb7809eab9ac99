//! Reads all records that a topic has stored since a cursor, including those of open transactions.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, Outage};
use broker_api::{DuplicatePolicy, Isolation, ReadMode, ReadPositions, ReadRequest, ReadStart};
use broker_partitions::topic::Topic;
use links::prelude::*;
use model::{Offset, PartitionIndex, Record};
use wire::Cursor;

use crate::ReadService;

/// The timeout for a leader to return records that it is known to have.
const READ_WAIT: Duration = Duration::from_secs(1);

impl ReadService {
    /// Passes the records after `since` to `note`. In the topic or predecessor that `since` belongs to, only the
    /// partitions listed in `since` are read.
    pub async fn replay(
        &self,
        topic: &Arc<Topic>,
        since: &Cursor,
        note: &mut (dyn FnMut(&Record) + Send),
    ) -> Result<(), FetchError> {
        let chain = self.topics.chain(topic);
        let first = chain
            .links()
            .iter()
            .position(|link| link.id == since.topic());
        for link in chain.links().iter().skip(first.unwrap_or(0)) {
            let from = if link.id == since.topic() {
                since.positions()
            } else {
                &[]
            };
            self.read_to_end(link, from, note).await?;
        }
        Ok(())
    }

    /// Passes the records of one topic or predecessor to `note`: those after `from`, or all if `from` is empty. In a
    /// gossip topic, reads the origin logs as far as this node has them.
    async fn read_to_end(
        &self,
        link: &Arc<Topic>,
        from: &[(PartitionIndex, Offset)],
        note: &mut (dyn FnMut(&Record) + Send),
    ) -> Result<(), FetchError> {
        let partitions: Vec<PartitionIndex> = if link.places_keys() && !from.is_empty() {
            from.iter().map(|(index, _)| *index).collect()
        } else {
            link.indexes().collect()
        };
        // Read up to the high watermarks, because a message that waits behind an open transaction also counts as published.
        let ends = self.high_watermarks(link, &partitions).await?;
        let mut cursor = Cursor::new(link.id, from.iter().copied());
        loop {
            let unread = ends.iter().filter(|(index, end)| {
                let position = cursor.position(*index).unwrap_or_default();
                position < *end && !self.topics.span(link, *index).is_finished_at(position)
            });
            let unread: Vec<PartitionIndex> = unread.map(|(index, _)| *index).collect();
            if unread.is_empty() {
                return Ok(());
            }
            let positions = ReadPositions::Start {
                start: ReadStart::Cursor(cursor.clone()),
                partitions: Some(unread),
            };
            let request = ReadRequest {
                is_repeated: true,
                duplicates: DuplicatePolicy::All,
                mode: ReadMode::Passive,
                isolation: Isolation::Uncommitted,
                stays_in_link: true,
                ..ReadRequest::new(link.name.clone(), positions, READ_WAIT)
            };
            let polled = self.poll(request).await?;
            polled.records.iter().for_each(|it| note(&it.record));
            // The topic was deleted, and its name is in use again.
            if polled.cursor.topic() != link.id {
                return Ok(());
            }

            let before = cursor.clone();
            let reached = polled.cursor.positions().iter();
            for (index, offset) in reached.filter(|(_, at)| !broker_api::is_unresolved(*at)) {
                cursor.set(*index, *offset);
            }
            if cursor == before {
                return if link.needs_leaders() {
                    Err(FetchError::LeaderUnavailable(Outage::LeaderTimeout))
                } else {
                    Ok(())
                };
            }
        }
    }
}
