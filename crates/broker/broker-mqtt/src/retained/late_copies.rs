//! Makes a replay wait for the retained values that are still on their way to this node.
//!
//! In gossip mode a topic and its companion are replicated independently, so a retained message can arrive before its
//! copy in the companion. A subscription that began in between would get the value from neither: it starts after the
//! message, and its replay lacks the copy. Each retained message names the position of its copy, so the newest messages
//! show how far the companion must have got.

use std::time::Duration;

use broker_api::Isolation;
use broker_partitions::topic::Topic;
use model::{Offset, Record, TopicName};
use mqtt::{Refusal, RetainedCopy};
use tokio::time::{Instant, sleep};
use wire::Cursor;

use crate::Mqtt;
use crate::lookup::without_unresolved;

/// The number of records at the end of each origin log that are searched for retained messages.
const SEARCHED_RECORDS_MAX: u64 = 1_000;
/// The longest wait for copies. They may never arrive, because the link to their node may have just failed.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

impl Mqtt {
    /// Waits until this node has the copies of the newest retained messages in its replicas of a gossip topic.
    pub(crate) async fn wait_for_copies(&self, name: &TopicName) {
        // The replay itself reports an outage.
        if let Err(why) = self.try_wait_for_copies(name).await {
            tracing::debug!(topic = %name, %why, "could not search for retained values that are on their way");
        }
    }

    async fn try_wait_for_copies(&self, name: &TopicName) -> Result<(), Refusal> {
        let deadline = Instant::now() + ARRIVAL_TIMEOUT;
        let topic = self.topics.by_name(name).filter(|it| !it.needs_leaders());
        let Some((topic, companion)) = topic.zip(self.companion(name)) else {
            return Ok(());
        };

        // Subscriptions take turns, so that each record is searched, and each copy is awaited, only once.
        let shared = self.shared_index(&companion);
        let mut searched = shared.searched_for_copies.lock().await;
        let end = without_unresolved(&*self.end_of(name).await?);
        let from = search_start(&topic, &end, searched.as_ref());
        if end.topic() != topic.id || from == end {
            return Ok(());
        }

        let mut needed = Cursor::new(companion.id, []);
        let mut visit = |record: Record| {
            if let Some(copy) = RetainedCopy::of(&record) {
                let after_copy = (copy.partition, copy.offset.saturating_add(1));
                needed.advance_to(&Cursor::new(companion.id, [after_copy]));
            }
            true
        };
        self.scan(name, &from, Isolation::Uncommitted, &mut visit)
            .await?;

        while !self.end_of(&companion.name).await?.has_reached(&needed) && Instant::now() < deadline
        {
            sleep(CHECK_INTERVAL).await;
        }

        *searched = Some(end);
        Ok(())
    }
}

/// Returns the position from which to search up to `end`. Leaves out the records before `searched`.
fn search_start(topic: &Topic, end: &Cursor, searched: Option<&Cursor>) -> Cursor {
    let starts = end.positions().iter().map(|&(index, end)| {
        let recent = Offset::new(end.get().saturating_sub(SEARCHED_RECORDS_MAX));
        let first = topic.replica(index).map_or(end, |it| it.start());
        (index, first.max(recent.unwrap_or_default()).min(end))
    });

    let mut start = Cursor::new(end.topic(), starts);
    if let Some(searched) = searched.filter(|it| it.topic() == end.topic()) {
        start.advance_to(searched);
    }
    start
}
