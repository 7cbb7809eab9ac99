//! Compacts a topic across its changes of mode or partitions.
//!
//! A change of mode or partition count moves keys to other partitions and nodes. So each node that stores a part of a
//! predecessor reads the successors like an ordinary reader, and removes from the predecessor the keys that it sees
//! there. It repeats this at the topic's maximum segment age, or at `COMPACTED_SEGMENT_AGE` if that is shorter.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_api::{COMPACTION_LAG, ReadMode, ReadRequest, ReadStart, duration_property};
use broker_partitions::topic::Topic;
use broker_topics::retention::{COMPACTED_SEGMENT_AGE, SuccessorKeys, segment_age};
use catalog::Catalog;
use links::prelude::*;
use model::{Delivered, PartitionId, TopicId};
use tokio::time::Instant;
use wire::cursor::Cursor;

use crate::services::Services;

/// The time that a read waits for other nodes.
const READ_WAIT: Duration = Duration::from_secs(1);

struct CompactionProgress {
    /// The position in the successors up to which all keys have been removed from the predecessor.
    cursor: Cursor,
    due: Instant,
}

impl Services {
    pub(crate) async fn compact_predecessors_regularly(self: Arc<Self>) {
        let mut progress = HashMap::new();
        loop {
            let began = Instant::now();
            self.compact_predecessors(&mut progress).await;
            self.retention.until_next_pass(began).await;
        }
    }

    async fn compact_predecessors(&self, progress: &mut HashMap<TopicId, CompactionProgress>) {
        let catalog = self.node.catalog();
        progress.retain(|id, _| catalog.is_compacted(*id));

        for id in catalog.compacted_topics() {
            let Some(succession) = catalog.succession(id) else {
                continue;
            };
            let Some(link) = self.topics.by_id(id) else {
                continue;
            };
            // An edge node that does not store the topic would have to read all of it over its uplink.
            if self.node.cluster.is_edge() && !self.gossip.stores_topic_of(&link) {
                continue;
            }

            let now = Instant::now();
            let progress = progress.entry(id).or_insert_with(|| CompactionProgress {
                cursor: Cursor::new(succession.next, []),
                due: now,
            });
            if progress.due > now || !self.retention.can_compact_predecessor(&link).await {
                continue;
            }

            let interval = segment_age(&catalog, id)
                .unwrap_or_default()
                .min(COMPACTED_SEGMENT_AGE);
            match self.remove_later_keys(&link, &mut progress.cursor).await {
                Ok(()) => progress.due = now + interval,
                Err(why) => {
                    tracing::warn!(topic = %link.name, why, "could not compact the messages from before a change; retrying at the next interval");
                }
            }
        }
    }

    /// Reads the successors up to the present, and advances the cursor over the keys that it has removed.
    async fn remove_later_keys(
        &self,
        link: &Arc<Topic>,
        cursor: &mut Cursor,
    ) -> Result<(), String> {
        let catalog = self.node.catalog();
        let newest = catalog.after(link.id).last().unwrap_or(link.id);
        let lag = duration_property(catalog.properties_of(newest), COMPACTION_LAG);
        // Records within the compaction lag do not supersede older ones.
        let too_new = lag
            .filter(|it| !it.is_zero())
            .map(|lag| self.node.time().before(lag));

        let mut keys = SuccessorKeys::default();
        let mut next = cursor.clone();
        let mut has_more = true;
        let began = self.node.time();
        while has_more {
            let start = ReadStart::Cursor(next.clone());
            let mut request = ReadRequest::new(link.name.clone(), start.into(), READ_WAIT);
            request.is_repeated = true;
            if self.node.cluster.is_edge() {
                request.mode = ReadMode::Passive;
            }
            let polled = self.read.poll(request).await.map_err(|it| it.to_string())?;

            let is_old =
                |it: &Delivered| too_new.is_none_or(|time| it.record.timestamp <= Some(time));
            for delivered in polled.records.iter().filter(|it| is_old(it)) {
                if let Some(key) = &delivered.record.key
                    && follows(&catalog, link.id, delivered)
                {
                    keys.insert(key);
                }
            }

            let is_aged = polled.records.iter().all(is_old);
            // Stop at the records that were published after the pass began, so that a steady publisher cannot keep the
            // pass running forever.
            let is_present = |it: &Delivered| it.record.timestamp > Some(began);
            let has_caught_up = !polled.records.is_empty() && polled.records.iter().all(is_present);
            has_more = is_aged && !has_caught_up && polled.cursor != next;
            if is_aged {
                next = polled.cursor;
            }

            if !has_more || keys.is_full() {
                self.retention
                    .compact_predecessor(link, std::mem::take(&mut keys))
                    .await?;
                cursor.clone_from(&next);
            }
        }
        Ok(())
    }
}

/// Returns true if a record belongs to a successor of the predecessor `link`.
///
/// The check is needed because a read restarts at the oldest predecessor if its topic was briefly absent.
fn follows(catalog: &Catalog, link: TopicId, record: &Delivered) -> bool {
    let index = record.partition;
    let mut later = catalog.after(link);
    let first = later.find_map(|topic| catalog.span(PartitionId { topic, index }).first());
    first.is_some_and(|first| record.offset >= first)
}
