//! Validates a publish of records or batches, and chooses its route from the topic's mode.

use std::iter::once;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{InvalidSetting, PublishError, TopicError};
use broker_api::{Acks, DeadLetterSources, id_of};
use broker_gossip::RequiredDisks;
use broker_partitions::partition::Partition;
use broker_partitions::topic::{GossipTopic, Topic};
use model::{PartitionIndex, Record, Timestamp};
use tokio::sync::Notify;
use tokio::time::Instant;
use wire::{Batch, BatchError, RoundRobinPartitioner};

use super::PublishService;

/// The timeout for other nodes to report the outcome of a publish or to confirm replication. It is shorter than most
/// client timeouts, because an "outcome unknown" error tells the client more than its own timeout would.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(10);
/// The batch attribute bits that [`check_flags`] restricts.
const TRANSACTIONAL_BIT: u16 = 1 << 4;
const CONTROL_BIT: u16 = 1 << 5;
const SIGNED_BIT: u16 = 1 << 15;

#[derive(Debug)]
pub(super) struct CheckedPublish<'a> {
    pub(super) topic: &'a Topic,
    pub(super) route: PublishRoute,
    pub(super) acks: Acks,
    pub(super) options: AppendOptions,
    /// The size of the largest batch to build.
    pub(super) bytes_max: usize,
    /// Notified when a local replica has assigned the offsets of a single batch.
    pub(super) placed: Option<&'a Notify>,
}

#[derive(Debug)]
pub(super) enum PublishRoute {
    /// Appends to the leader of each partition.
    Leaders,
    /// Appends to this node's origin log. Gossip must then replicate the records to the required `disks`.
    OwnLog {
        topic: GossipTopic,
        own: PartitionIndex,
        disks: RequiredDisks,
    },
    /// Appends to another node's origin log, because this node is drained or its disk hangs.
    OtherNode(GossipTopic),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct AppendOptions {
    pub(super) acks: Acks,
    pub(super) until: Instant,
}

impl AppendOptions {
    pub(super) fn new(acks: Acks) -> Self {
        let until = Instant::now() + PUBLISH_TIMEOUT;
        Self { acks, until }
    }
}

impl PublishService {
    /// Validates `acks`, chooses the route, and waits until the topic accepts records.
    pub(super) async fn check<'a>(
        &self,
        topic: &'a Arc<Topic>,
        acks: Acks,
    ) -> Result<CheckedPublish<'a>, PublishError> {
        let (of_log, route) = match topic.as_gossip() {
            None => {
                let of_log = acks_of_leader(acks)?;
                self.until_open(topic).await;
                (of_log, PublishRoute::Leaders)
            }
            Some(gossiped) => match self.check_gossip(gossiped, acks).await {
                // A provisional topic lost its name while this node was opening its log.
                Err(_) if Box::pin(self.topics.is_merged(topic.id)).await => {
                    return Err(PublishError::Superseded);
                }
                checked => checked?,
            },
        };
        Ok(CheckedPublish {
            topic,
            route,
            acks,
            options: AppendOptions::new(of_log),
            bytes_max: topic.max_message_bytes(),
            placed: None,
        })
    }

    /// Returns the acknowledgement level for this node's origin log, and the route.
    async fn check_gossip(
        &self,
        topic: GossipTopic,
        acks: Acks,
    ) -> Result<(Acks, PublishRoute), PublishError> {
        let (of_log, disks) = match acks {
            Acks::None => (Acks::None, RequiredDisks::Own),
            Acks::Usual | Acks::Leader => (Acks::Leader, RequiredDisks::Own),
            Acks::All => (Acks::Leader, RequiredDisks::All),
            Acks::Copies(count) => {
                self.gossip.check_disks(&topic, count)?;
                (Acks::Leader, RequiredDisks::AtLeast(count))
            }
        };
        self.until_open(&topic).await;
        if self.gossip.forwards_publishes(topic.id) {
            return Ok((of_log, PublishRoute::OtherNode(topic)));
        }
        let own = self.gossip.begin_own_log(&topic).await?;
        Ok((of_log, PublishRoute::OwnLog { topic, own, disks }))
    }

    async fn until_open(&self, topic: &Topic) {
        if !topic.is_open() {
            Box::pin(self.topics.until_open(topic)).await;
        }
    }
}

/// Validates the requested acknowledgement level, and resolves the default, for a leader-mode topic.
const fn acks_of_leader(acks: Acks) -> Result<Acks, TopicError> {
    match acks {
        Acks::Usual => Ok(Acks::All),
        Acks::Copies(_) => Err(TopicError::Setting(InvalidSetting::CopiesWithoutGossip)),
        acks => Ok(acks),
    }
}

impl<'a> CheckedPublish<'a> {
    pub(super) fn time(&self, now: Timestamp) -> Timestamp {
        let clock = self.topic.clock();
        clock.map_or(now, |it| it.time_of_next(now))
    }

    /// Returns true if the topic may hold later timestamps than `time`, so that a record with this timestamp might not
    /// supersede the stored records of its key.
    pub(super) fn may_have_later(&self, time: Timestamp) -> bool {
        self.topic.clock().is_some_and(|it| it.may_have_later(time))
    }

    /// Resolves a client's partition index. In a gossip topic, both 0 and this node's index mean this node's origin
    /// log.
    pub(super) fn partition(&self, index: PartitionIndex) -> Result<&'a Partition, PublishError> {
        let found = match self.route {
            PublishRoute::Leaders => self.topic.partition(index),
            PublishRoute::OwnLog { own, .. } if index == own || index.0 == 0 => {
                self.topic.partition(own)
            }
            PublishRoute::OwnLog { .. } | PublishRoute::OtherNode(_) => None,
        };
        found.ok_or_else(|| PublishError::Partition {
            topic: self.topic.name.to_string(),
            partition: index,
        })
    }

    /// Chooses a record's partition. In order of precedence: the requested partition, the partition for its key, the
    /// partition for its message id, or the next partition that has a leader.
    pub(super) fn choose(
        &self,
        requested: Option<PartitionIndex>,
        record: &Record,
        spread: &mut RoundRobinPartitioner,
    ) -> Result<PartitionIndex, PublishError> {
        let topic = self.topic;
        let key = record.key.as_ref().or_else(|| id_of(record));
        Ok(match (&self.route, requested, key) {
            (PublishRoute::OtherNode(_), ..) => PartitionIndex(0),
            (_, Some(index), _) => self.partition(index)?.index,
            (PublishRoute::OwnLog { own, .. }, None, _) => *own,
            (PublishRoute::Leaders, None, Some(key)) => {
                wire::partition_for_key(key, topic.partition_count())
            }
            (PublishRoute::Leaders, None, None) => {
                let next = spread.place(record.size());
                let others = (1..topic.partition_count()).map(|_| spread.skip());
                let has_leader = |index: &PartitionIndex| {
                    topic.partition(*index).is_some_and(Partition::has_leader)
                };
                // If no partition has a leader, the publish fails on the first choice.
                once(next).chain(others).find(has_leader).unwrap_or(next)
            }
        })
    }
}

pub(super) fn check_size(topic: &Topic, batch: &Batch) -> Result<(), PublishError> {
    let size = batch.bytes().len();
    let max = topic.max_message_bytes();
    if size > max {
        Err(PublishError::TooLarge { size, max })
    } else {
        Ok(())
    }
}

/// Checks that every record of a batch decodes within the limits, which the batch's own validation does not cover. A
/// door calls this once before appending a client's batch. Costs as much as decompressing the batch.
pub fn check_records(batch: &Batch) -> Result<DeadLetterSources, PublishError> {
    let undecodable = |why: String| PublishError::Undecodable { why };
    compress::check_portable(batch).map_err(|error| undecodable(error.to_string()))?;
    let records = compress::records(batch).map_err(|error| undecodable(error.to_string()))?;
    let copies = DeadLetterSources::in_batch(&records);
    let fault = records.without_contents().find_map(Result::err);
    fault.map_or(Ok(copies), |error| Err(undecodable(error.to_string())))
}

/// Checks each record of a batch. Costs as much as decompressing it.
pub fn try_records(
    batch: &Batch,
    check: &dyn Fn(&Record) -> Result<(), PublishError>,
) -> Result<(), PublishError> {
    let undecodable = |why: String| PublishError::Undecodable { why };
    for record in compress::records(batch).map_err(|error| undecodable(error.to_string()))? {
        let (_, record) = record.map_err(|error| undecodable(error.to_string()))?;
        check(&record)?;
    }
    Ok(())
}

/// Returns the oldest and the newest timestamp of a batch. Costs as much as decompressing it.
pub fn extreme_timestamps(batch: &Batch) -> Option<[Timestamp; 2]> {
    let records = compress::records(batch).ok()?.without_contents();
    let times = records
        .filter_map(|it| it.ok()?.1.timestamp)
        .map(|it| [it, it]);
    times.reduce(|[oldest, newest], [time, _]| [oldest.min(time), newest.max(time)])
}

/// Rejects attribute bits that clients may not set. The transactional bit is allowed if `in_transaction` is set.
///
/// Kafka's transaction markers are allowed: they hold no messages, and occur in batches mirrored from Kafka.
pub(super) fn check_flags(batch: &Batch, in_transaction: bool) -> Result<(), PublishError> {
    let header = batch.header();
    let is_mark = batch.is_kafka_control();
    let forbidden = [
        (
            header.is_transactional && !is_mark && !in_transaction,
            TRANSACTIONAL_BIT,
        ),
        (header.is_control && !is_mark, CONTROL_BIT),
        (header.is_signed, SIGNED_BIT),
    ];
    let set = forbidden.iter().filter(|(is_set, _)| *is_set);
    match set.map(|(_, bit)| bit).sum() {
        0 => Ok(()),
        bits => Err(PublishError::Invalid(BatchError::Attributes(bits))),
    }
}
