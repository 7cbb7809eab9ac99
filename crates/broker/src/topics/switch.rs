//! Changes the mode of a topic, or its number of partitions: a successor takes its name. `switching` closes the old topic.

use std::sync::Arc;
use std::time::Duration;

use catalog::{Command, Succession};
use model::limits::PARTITIONS_PER_TOPIC_MAX;
use model::{Mode, Offset, OriginEpoch, PartitionIndex, Timestamp, TopicId, TopicName};
use tokio::time::{Instant, sleep, timeout};

use super::Topics;
use crate::access::Permit;
use crate::api::{Start, TopicDescription, is_to_come};
use crate::error::{InvalidSetting, Outage, PublishError, TopicError};
use crate::remote::version::{VERSION_OF_REPARTITIONING, VERSION_OF_SWITCHING};
use crate::topic::{GossipedTopic, Topic};

/// How long this node has to learn of the change.
const LEARN_PATIENCE: Duration = Duration::from_secs(5);
const LEARN_INTERVAL: Duration = Duration::from_millis(5);
/// How long a topic takes nothing while the one before it is not complete. A node that is down then tells later where its part ends.
const OPEN_PATIENCE: Duration = Duration::from_secs(3);

impl Topics {
    /// Lets a topic go on in another mode.
    pub(crate) async fn switch_mode(
        &self,
        name: &TopicName,
        mode: Mode,
        partitions: Option<u32>,
        permit: Permit<'_>,
    ) -> Result<TopicDescription, TopicError> {
        let topic = self.find_topic(name).await?;
        let is_same = topic.mode() == mode;
        let count = (mode == Mode::Leader).then(|| topic.partition_count());
        if is_same && (partitions.is_none() || partitions == count) {
            return Ok(self.described(&topic));
        }
        let version = match is_same {
            true => VERSION_OF_REPARTITIONING,
            false => VERSION_OF_SWITCHING,
        };
        let next = self.new_topic_id();
        let places = match mode {
            Mode::Gossip if partitions.is_some() => {
                return Err(TopicError::Setting(InvalidSetting::PartitionsWithGossip));
            }
            Mode::Gossip => {
                self.remote.know_version(version).await?;
                self.create_subscriptions_topic().await?;
                Vec::new()
            }
            Mode::Leader => {
                let partitions = partitions.unwrap_or_else(|| self.partitions_before(topic.id));
                if !(1..=PARTITIONS_PER_TOPIC_MAX).contains(&partitions) {
                    return Err(TopicError::Partitions(partitions));
                }
                self.remote.know_version(version).await?;
                let places = self.places(next, partitions, topic.copies().copies).await?;
                places.ok_or(TopicError::NoPlace)?
            }
        };
        let command = Command::SwitchMode {
            id: topic.id,
            next,
            mode,
            places,
            at: later_than_all(topic.agreed().created, self.node.time()),
        };
        self.agree(name, command, permit).await?;
        let next = self.topic(name)?;
        // From then on all nodes publish to it.
        self.until_open(&next).await;
        Ok(self.described(&next))
    }

    /// Lets a led topic go on with another number of partitions. Readers finish the old ones first, so each key keeps
    /// its order.
    pub(crate) async fn repartition(
        &self,
        name: &TopicName,
        partitions: u32,
        permit: Permit<'_>,
    ) -> Result<TopicDescription, TopicError> {
        let mode = self.find_topic(name).await?.mode();
        self.switch_mode(name, mode, Some(partitions), permit).await
    }

    /// How many partitions a topic had when nodes led it last.
    fn partitions_before(&self, topic: TopicId) -> u32 {
        let catalog = self.node.catalog();
        let before = catalog.before(topic).into_iter().rev();
        let mut led = before.filter_map(|id| catalog.topic_by_id(id).cloned());
        let led = led.find(|topic| topic.mode == Mode::Leader);
        // At most PARTITIONS_PER_TOPIC_MAX.
        led.map_or(self.node.options.default_partitions, |it| {
            it.partitions.len() as u32
        })
    }

    /// What came after a topic.
    pub(crate) fn succession(&self, topic: &Topic) -> Option<Arc<Succession>> {
        if !topic.is_former() {
            return None;
        }
        self.node.catalog().succession(topic.id).cloned()
    }

    /// From which offset on the logs of a gossiped topic have what came after the change of its mode.
    pub(crate) fn late_limit(&self, topic: &GossipedTopic) -> Option<Offset> {
        let after = self.succession(topic)?;
        Some(OriginEpoch::after(Offset::ZERO, after.since).first_offset())
    }

    /// Waits until the topic that had this name before takes nothing more on any node, and this node has merged its provisional
    /// topic of that name. So what is published now comes after
    /// everything that was acknowledged before, also for readers.
    pub(crate) async fn until_open(&self, topic: &Topic) {
        let until = Instant::now() + OPEN_PATIENCE;
        while !topic.is_open() {
            let catalog = self.node.catalog();
            let before = catalog.before(topic.id).last().copied();
            let after = before.and_then(|before| catalog.succession(before));
            let is_ready = after.is_none_or(|after| after.is_complete())
                && !self.node.provisional.has_to_merge(&topic.name, topic.id);
            if is_ready || Instant::now() >= until {
                topic.open();
                return;
            }
            let mut changes = self.node.cluster.changes();
            changes.mark_unchanged();
            let _ = timeout(LEARN_INTERVAL, changes.changed()).await;
        }
    }

    /// The topic that came after this one. Its leader knows that there is another; this node may not yet.
    pub(crate) async fn successor_of(&self, topic: &Topic) -> Result<Arc<Topic>, PublishError> {
        let until = Instant::now() + LEARN_PATIENCE;
        loop {
            if self.is_merged(topic.id).await {
                return Ok(self.topic_to_publish(&topic.name, Permit::Node).await?);
            }
            let next = self.succession(topic).map(|after| after.next);
            if let Some(next) = next.and_then(|next| self.by_id(next)) {
                return Ok(next);
            }
            if Instant::now() >= until || self.node.is_closed() {
                return Err(TopicError::Unavailable(Outage::SuccessorUnknown).into());
            }
            if self.refresh().await.is_err() {
                sleep(LEARN_INTERVAL).await;
            }
        }
    }

    /// The topic in which reading begins, if it is not the one that has the name now.
    pub(crate) fn topic_before(&self, topic: &Topic, start: &Start) -> Option<Arc<Topic>> {
        let catalog = self.node.catalog();
        // Most clusters have none.
        catalog.successions().next()?;
        let mut before = catalog.before(topic.id).into_iter();
        let id = match start {
            Start::Cursor(cursor) => before.find(|id| *id == cursor.topic()),
            Start::Earliest => before.next(),
            Start::Time(time) => before.find(|id| {
                let after = catalog.succession(*id);
                after.is_some_and(|after| after.since > *time)
            }),
            // Offsets go on at higher numbers.
            Start::Offset(at) => before.find(|id| {
                let after = catalog.succession(*id);
                after.is_some_and(|after| after.ends.iter().any(|(_, end)| at < end))
            }),
            Start::Latest => None,
        };
        self.by_id(id?)
    }

    /// The topics that had this one's name before, the newest first.
    pub(crate) fn topics_before(&self, topic: &Topic) -> Vec<Arc<Topic>> {
        let before = self.node.catalog().before(topic.id);
        let before = before.into_iter().rev();
        before.filter_map(|id| self.by_id(id)).collect()
    }

    /// Where to go on, for a reader at these positions that has read all that there will ever be.
    pub(crate) fn next_after(
        &self,
        topic: &Topic,
        positions: &[(PartitionIndex, Offset)],
    ) -> Option<TopicId> {
        let after = self.succession(topic).filter(|after| after.is_complete())?;
        let is_at_end = |(index, at): &(PartitionIndex, Offset)| match after.end_of(*index) {
            None | Some(Offset::ZERO) => true,
            Some(end) => !is_to_come(*at) && *at >= end,
        };
        positions.iter().all(is_at_end).then_some(after.next)
    }
}

/// When the next topic begins. Offsets follow from that second, and those of one that a node has begun now must be
/// lower.
fn later_than_all(before: Timestamp, now: Timestamp) -> Timestamp {
    let second = Duration::from_secs(1);
    now.after(second).max(before.after(2 * second))
}
