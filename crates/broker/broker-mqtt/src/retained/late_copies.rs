//! Makes a replay wait for the retained values that are still on their way to this node.
//!
//! In gossip mode, a subscription starts at the highest end offsets that the node knows of, even if those records have
//! not arrived yet. Their copies in the companion topic may be missing too, because the companion is replicated
//! independently. The subscription would then get such a value neither as a live message nor from its replay.
//!
//! Each retained message names the position of its copy. So the newest messages of the topic show which offsets the
//! companion must reach before the replay starts.

use std::time::Duration;

use broker_api::Isolation;
use broker_partitions::topic::Topic;
use model::{Offset, Record, TopicName};
use mqtt::{Refusal, RetainedVersion};
use tokio::time::{Instant, sleep};
use wire::Cursor;

use crate::Mqtt;
use crate::lookup::without_unresolved;

/// The number of records at the end of each origin log that are searched for retained messages.
const SEARCHED_RECORDS_MAX: u64 = 1_000;
/// The longest wait for records. They may never arrive, because the link to their node may have just failed.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The positions that earlier replays have waited for. No replay waits for the same record again.
#[derive(Debug, Default)]
pub(super) struct AwaitedPositions {
    messages: Option<Cursor>,
    copies: Option<Cursor>,
    /// The deadline of a wait whose client has left. The next replay continues that wait, or else clients with a
    /// shorter timeout would never get their values.
    unfinished: Option<(Cursor, Instant)>,
}

impl Mqtt {
    /// Waits until this node has the copies of the retained messages that it has heard of in a gossip topic.
    pub(crate) async fn wait_for_copies(&self, name: &TopicName) {
        // Only log a failure. If there is an outage, the replay that follows fails too and reports it.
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
        let mut awaited = shared.awaited.lock().await;
        let messages = without_unresolved(&*self.end_of(name).await?);
        if awaited.messages.as_ref() == Some(&messages) {
            return Ok(());
        }

        let unfinished = awaited.unfinished.take().filter(|it| it.0 == messages);
        let deadline = unfinished.map_or(deadline, |it| it.1);
        awaited.unfinished = Some((messages.clone(), deadline));
        self.until_arrived(&topic, &messages, awaited.messages.as_ref(), deadline)
            .await;

        let mut copies = without_unresolved(&*self.end_of(&companion.name).await?);
        let mut visit = |record: Record| {
            if let Some(copy) = RetainedVersion::of(&record) {
                let after_copy = (copy.partition, copy.offset.saturating_add(1));
                copies.advance_to(&Cursor::new(companion.id, [after_copy]));
            }
            true
        };
        let from = search_start(&topic, awaited.messages.as_ref());
        self.scan(name, &from, Isolation::Uncommitted, &mut visit)
            .await?;
        self.until_arrived(&companion, &copies, awaited.copies.as_ref(), deadline)
            .await;

        awaited.messages = Some(messages);
        awaited.copies = Some(copies);
        awaited.unfinished = None;
        Ok(())
    }

    /// Waits until this node's replicas reach `wanted`, or until `deadline`. Does not wait again for offsets up to
    /// `awaited`, which an earlier replay has already waited for.
    async fn until_arrived(
        &self,
        topic: &Topic,
        wanted: &Cursor,
        awaited: Option<&Cursor>,
        deadline: Instant,
    ) {
        if wanted.topic() != topic.id {
            return;
        }

        let awaited = awaited.filter(|it| it.topic() == topic.id);
        let is_on_its_way = |&(index, end): &(_, Offset)| {
            let stored = topic.replica(index).map(|it| it.end());
            let given_up = awaited.and_then(|it| it.position(index));
            // A message from around a change of the topic may name a copy in a predecessor, below this log's first offset.
            let span = self.topics.span(topic, index);
            span.raise(stored.max(given_up).unwrap_or_default()) < end
        };

        while wanted.positions().iter().any(is_on_its_way) && Instant::now() < deadline {
            sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Returns the position from which to search this node's replicas. Leaves out the records before `searched`.
fn search_start(topic: &Topic, searched: Option<&Cursor>) -> Cursor {
    let searched = searched.filter(|it| it.topic() == topic.id);
    let starts = topic.indexes().filter_map(|index| {
        let replica = topic.replica(index)?;
        let end = replica.end();
        let recent = Offset::new(end.get().saturating_sub(SEARCHED_RECORDS_MAX));
        let unsearched = recent.max(searched.and_then(|it| it.position(index)));
        Some((index, unsearched?.max(replica.start()).min(end)))
    });
    Cursor::new(topic.id, starts)
}
