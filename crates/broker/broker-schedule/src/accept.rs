//! Accepts delayed messages, and checks up front for anything that could make their later publish fail.

use std::ops::Range;
use std::time::Duration;

use broker_access::Permit;
use broker_api::error::{InvalidSetting, Outage, PublishError, ScheduleError, TopicError};
use broker_api::{
    Acks, DELAY_DAYS_MAX, DelayedMessage, DeliveryTime, GENERATED_ID_PREFIX, ID_HEADER,
    ScheduleReceipt, ScheduledMessage, check_id, id_of,
};
use broker_partitions::topic::Topic;
use broker_publish::batches::unfit;
use bytes::Bytes;
use model::limits::BATCH_BYTES_MAX;
use model::{Header, PartitionIndex, Record, TopicName};
use wire::BatchBuilder;

use super::Scheduler;
use super::time::TimeBounds;

const DELAY_MAX: Duration = Duration::from_secs(DELAY_DAYS_MAX * 24 * 3600);
/// The range of present-day Unix times in seconds. If such a value were interpreted as milliseconds, it would lie in
/// 1970, and the message would be delivered at once.
const TIMES_IN_SECONDS: Range<i64> = 1_000_000_000..10_000_000_000;
/// The maximum size of a message. It leaves room in the largest batch for the other fields of an entry, and for the
/// longer length prefixes of the message's headers.
const MESSAGE_BYTES_MAX: usize = BATCH_BYTES_MAX - 16 * 1024;
/// The size limit of one request that stores scheduled messages. A larger list is split into several requests.
const REQUEST_BYTES: usize = 1 << 20;

impl Scheduler {
    pub async fn schedule(
        &self,
        name: &TopicName,
        mut messages: Vec<DelayedMessage>,
        acks: Acks,
        permit: Permit<'_>,
    ) -> Result<Vec<ScheduleReceipt>, ScheduleError> {
        if messages.is_empty() {
            return Err(PublishError::Empty.into());
        }

        let topic = self.topics.topic_to_publish(name, permit).await?;
        if let Some(principal) = permit.principal() {
            let records = messages.iter_mut().map(|it| &mut it.record);
            self.publish.stamp(&topic, principal.user(), records);
        }

        let is_local = match (topic.needs_leaders(), acks) {
            (true, Acks::Copies(_)) => {
                return Err(TopicError::Setting(InvalidSetting::CopiesWithoutGossip).into());
            }
            (false, Acks::Copies(2..)) => return Err(ScheduleError::Copies),
            (false, Acks::All) | (true, _) => false,
            (false, _) => !self.gossip.forwards_publishes(topic.id),
        };
        if !is_local && self.topics.is_provisional(topic.id) {
            return Err(TopicError::Unavailable(Outage::NoMajority).into());
        }

        let now = self.clock.for_acceptance().await;
        let now = now.ok_or(TopicError::Unavailable(Outage::ClocksUnknown))?;
        let random: [u8; 12] = self.node.random_bytes();
        let prefix: String = random.iter().map(|byte| format!("{byte:02x}")).collect();

        let numbered = messages.into_iter().zip(0_u32..);
        let checked = numbered.map(|(message, number)| {
            self.check(&topic, message, now, || {
                format!("{GENERATED_ID_PREFIX}{prefix}{number:08x}")
            })
        });
        let checked = checked.collect::<Result<Vec<_>, _>>()?;
        self.store_all(&topic, checked, is_local).await
    }

    /// Stores the messages of a backup in `__scheduled`. Skips those that are already waiting there.
    pub async fn restore(
        &self,
        topic: &Topic,
        messages: Vec<ScheduledMessage>,
    ) -> Result<(), ScheduleError> {
        self.store_all(topic, messages, false).await.map(drop)
    }

    fn check(
        &self,
        topic: &Topic,
        message: DelayedMessage,
        now: TimeBounds,
        new_id: impl FnOnce() -> String,
    ) -> Result<ScheduledMessage, ScheduleError> {
        let DelayedMessage {
            due,
            partition,
            mut record,
        } = message;
        let deliver_at = match due {
            DeliveryTime::After(delay) if delay <= DELAY_MAX => now.latest.after(delay),
            DeliveryTime::At(time) if TIMES_IN_SECONDS.contains(&time.as_millis()) => {
                return Err(ScheduleError::Seconds);
            }
            DeliveryTime::At(time) if time <= now.latest.after(DELAY_MAX) => time.max(now.earliest),
            DeliveryTime::After(_) | DeliveryTime::At(_) => return Err(ScheduleError::TooFar),
        };

        let id = take_id(&mut record)?.unwrap_or_else(new_id);
        let message = ScheduledMessage {
            partition: self.check_partition(topic, partition)?,
            id,
            deliver_at,
            record,
        };

        // Build the batch of the later publish only to check that the message fits in it.
        let record = to_publish(&message);
        let max = topic.max_message_bytes().min(MESSAGE_BYTES_MAX);
        let mut batch = BatchBuilder::with_capacity(deliver_at, record.size() + 64, max);
        batch.push(&record).map_err(|error| unfit(error, max))?;
        Ok(message)
    }

    /// Validates a requested partition as a publish would. Returns `None` for a gossip topic, because there the message
    /// goes to the origin log of the node that delivers it.
    fn check_partition(
        &self,
        topic: &Topic,
        requested: Option<PartitionIndex>,
    ) -> Result<Option<PartitionIndex>, PublishError> {
        let Some(partition) = requested else {
            return Ok(None);
        };
        let is_local = partition.0 == 0 || requested == self.node.own_slot();
        if topic.places_keys() && topic.partition(partition).is_some() {
            Ok(requested)
        } else if !topic.places_keys() && is_local {
            Ok(None)
        } else {
            Err(PublishError::Partition {
                topic: topic.name.to_string(),
                partition,
            })
        }
    }

    /// Stores messages in order, in requests of limited size.
    async fn store_all(
        &self,
        topic: &Topic,
        messages: Vec<ScheduledMessage>,
        is_local: bool,
    ) -> Result<Vec<ScheduleReceipt>, ScheduleError> {
        let target = self.target_of(topic);
        let total = messages.len();
        let mut receipts = Vec::with_capacity(total);
        let mut rest = messages.into_iter().peekable();
        while rest.peek().is_some() {
            let mut part = Vec::new();
            let mut bytes = 0;
            while let Some(message) =
                rest.next_if(|it| bytes == 0 || bytes + it.size() <= REQUEST_BYTES)
            {
                bytes += message.size();
                part.push(message);
            }

            match self.store(&target, part, is_local, false).await {
                Ok(stored) => receipts.extend(stored),
                Err(error) if receipts.is_empty() => return Err(error),
                Err(error) => {
                    return Err(ScheduleError::Publish(PublishError::Partial {
                        acknowledged: receipts.len(),
                        of: total,
                        cause: error.to_string(),
                    }));
                }
            }
        }

        Ok(receipts)
    }
}

/// Returns the record that delivers a message.
pub(super) fn to_publish(message: &ScheduledMessage) -> Record {
    let mut record = message.record.clone();
    record.headers.push(Header {
        name: Bytes::from_static(ID_HEADER.as_bytes()),
        value: Some(Bytes::copy_from_slice(message.id.as_bytes())),
    });
    record
}

/// Removes the id header from a record, and returns the id.
fn take_id(record: &mut Record) -> Result<Option<String>, ScheduleError> {
    check_id(record)?;
    let Some(id) = id_of(record) else {
        return Ok(None);
    };
    let id = String::from_utf8(id.to_vec()).map_err(|_| ScheduleError::IdNotText)?;
    record.headers.retain(|it| it.name != ID_HEADER.as_bytes());
    Ok(Some(id))
}
