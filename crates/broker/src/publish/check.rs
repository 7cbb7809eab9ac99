//! The one check of a publish, for records and for batches. The topic's mode is looked at here, and gives the route.

use std::iter::once;
use std::sync::Arc;
use std::time::Duration;

use model::{PartitionIndex, Record, Timestamp};
use tokio::time::Instant;
use wire::{Batch, BatchError, Spread};

use super::Publishing;
use crate::api::Acks;
use crate::error::{InvalidSetting, PublishError, TopicError};
use crate::gossip::Disks;
use crate::partition::Partition;
use crate::topic::{GossipedTopic, Topic};

/// How long other nodes have to say what became of a publish, or to confirm that they have it too.
/// Less than most clients wait: "outcome unknown" tells them more than a timeout.
const ANSWER_PATIENCE: Duration = Duration::from_secs(10);
/// Attribute bits that only a broker may write.
const TRANSACTIONAL_BIT: u16 = 1 << 4;
const CONTROL_BIT: u16 = 1 << 5;
const SIGNED_BIT: u16 = 1 << 15;

/// A publish that has passed the check.
#[derive(Debug)]
pub(super) struct Checked<'a> {
    pub(super) topic: &'a Topic,
    pub(super) route: Route,
    /// What the publisher has asked for.
    pub(super) acks: Acks,
    pub(super) asked: Asked,
}

/// Where the batches of a publish go.
#[derive(Debug)]
pub(super) enum Route {
    /// To the leaders of their partitions.
    Leaders,
    /// To this node's log of a gossiped topic, and from there to these disks.
    OwnLog {
        topic: GossipedTopic,
        own: PartitionIndex,
        disks: Disks,
    },
    /// To the log of another node, because this one is drained.
    OtherNode(GossipedTopic),
}

/// What the log waits for, and until when.
#[derive(Debug, Clone, Copy)]
pub(super) struct Asked {
    pub(super) acks: Acks,
    pub(super) until: Instant,
}

impl Asked {
    pub(super) fn new(acks: Acks) -> Self {
        let until = Instant::now() + ANSWER_PATIENCE;
        Self { acks, until }
    }
}

impl Publishing {
    /// Checks what the publisher waits for, and waits until the topic takes records.
    pub(super) async fn check<'a>(
        &self,
        topic: &'a Arc<Topic>,
        acks: Acks,
    ) -> Result<Checked<'a>, PublishError> {
        let (of_log, route) = match topic.gossiped() {
            None => {
                let of_log = acks_of_leader(acks)?;
                self.until_open(topic).await;
                (of_log, Route::Leaders)
            }
            Some(topic) => self.check_gossiped(topic, acks).await?,
        };
        Ok(Checked {
            topic,
            route,
            acks,
            asked: Asked::new(of_log),
        })
    }

    /// What this node's own log waits for, and the route.
    async fn check_gossiped(
        &self,
        topic: GossipedTopic,
        acks: Acks,
    ) -> Result<(Acks, Route), PublishError> {
        let (of_log, disks) = match acks {
            Acks::None => (Acks::None, Disks::Own),
            Acks::Usual | Acks::Leader => (Acks::Leader, Disks::Own),
            Acks::All => (Acks::Leader, Disks::All),
            Acks::Copies(count) => {
                self.gossip.check_disks(&topic, count)?;
                (Acks::Leader, Disks::AtLeast(count))
            }
        };
        self.until_open(&topic).await;
        if self.gossip.passes_on(topic.id) {
            return Ok((of_log, Route::OtherNode(topic)));
        }
        let own = self.gossip.begin_own_log(&topic).await?;
        Ok((of_log, Route::OwnLog { topic, own, disks }))
    }

    async fn until_open(&self, topic: &Topic) {
        if !topic.is_open() {
            Box::pin(self.topics.until_open(topic)).await;
        }
    }
}

/// What the leader of a partition waits for.
const fn acks_of_leader(acks: Acks) -> Result<Acks, TopicError> {
    match acks {
        Acks::Usual => Ok(Acks::All),
        Acks::Copies(_) => Err(TopicError::Setting(InvalidSetting::CopiesWithoutGossip)),
        acks => Ok(acks),
    }
}

impl<'a> Checked<'a> {
    /// The time of records that have none.
    pub(super) fn time(&self, now: Timestamp) -> Timestamp {
        match &self.route {
            Route::Leaders => now,
            Route::OwnLog { topic, .. } | Route::OtherNode(topic) => topic.time_of_next(now),
        }
    }

    /// The partition that a client means. To clients, a gossiped topic has partition 0, and the log of their node.
    pub(super) fn partition(&self, index: PartitionIndex) -> Result<&'a Partition, PublishError> {
        let found = match self.route {
            Route::Leaders => self.topic.partition(index),
            Route::OwnLog { own, .. } if index == own || index.0 == 0 => self.topic.partition(own),
            Route::OwnLog { .. } | Route::OtherNode(_) => None,
        };
        found.ok_or_else(|| PublishError::Partition {
            topic: self.topic.name.to_string(),
            partition: index,
        })
    }

    /// The partition for a record: the one asked for, else that of its key, else the next one that has a leader.
    pub(super) fn choose(
        &self,
        asked: Option<PartitionIndex>,
        record: &Record,
        spread: &mut Spread,
    ) -> Result<PartitionIndex, PublishError> {
        let topic = self.topic;
        Ok(match (&self.route, asked, &record.key) {
            (Route::OtherNode(_), ..) => PartitionIndex(0),
            (_, Some(index), _) => self.partition(index)?.index,
            (Route::OwnLog { own, .. }, None, _) => *own,
            (Route::Leaders, None, Some(key)) => {
                wire::partition_for_key(key, topic.partition_count())
            }
            (Route::Leaders, None, None) => {
                let next = spread.place(record.size());
                let others = (1..topic.partition_count()).map(|_| spread.skip());
                let has_leader = |index: &PartitionIndex| {
                    topic.partition(*index).is_some_and(Partition::has_leader)
                };
                // Without any leader the publish is refused for the partition that was next.
                once(next).chain(others).find(has_leader).unwrap_or(next)
            }
        })
    }
}

pub(super) fn check_size(topic: &Topic, batch: &Batch) -> Result<(), PublishError> {
    let (size, max) = (batch.bytes().len(), topic.max_message_bytes());
    match size > max {
        true => Err(PublishError::TooLarge { size, max }),
        false => Ok(()),
    }
}

/// Checks what a batch's own checks leave out: that its records can be read, one by one, within the
/// limits. A door that takes batches from outside asks this before it appends them, once. Takes as
/// long as decompressing the batch does.
pub fn check_records(batch: &Batch) -> Result<(), PublishError> {
    let records = compress::records(batch);
    let mut records = records.map_err(|error| PublishError::Undecodable {
        why: error.to_string(),
    })?;
    let fault = records.find_map(Result::err);
    fault.map_or(Ok(()), |error| {
        Err(PublishError::Undecodable {
            why: error.to_string(),
        })
    })
}

/// Clients may not write to transactions, which this node does not have. The marks between them hold no messages, and
/// come with batches that are copied from Kafka.
pub(super) fn check_flags(batch: &Batch) -> Result<(), PublishError> {
    let header = batch.header();
    let is_mark = batch.is_kafka_control();
    let forbidden = [
        (header.is_transactional && !is_mark, TRANSACTIONAL_BIT),
        (header.is_control && !is_mark, CONTROL_BIT),
        (header.is_signed, SIGNED_BIT),
    ];
    let bits = forbidden
        .iter()
        .filter(|(is_set, _)| *is_set)
        .map(|(_, bit)| bit)
        .sum();
    if bits == 0 {
        Ok(())
    } else {
        Err(PublishError::Invalid(BatchError::Attributes(bits)))
    }
}
