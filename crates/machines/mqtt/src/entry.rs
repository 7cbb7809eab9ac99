//! A message that was read from a log, on its way to subscribers.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use model::{Delivered, Offset, PartitionIndex, Timestamp, TopicId};

use crate::message::ParsedRecord;
use crate::{MemoryMeter, Message, Qos, RetainedVersion, Subscription, SubscriptionOptions};

/// The allocator overhead of an entry's name, payload and publisher.
const ALLOCATION_OVERHEAD_BYTES: usize = 96;

/// The position of a record. `link` is the id of the topic that stores it, which may be a predecessor of the current
/// topic of that name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub link: TopicId,
    pub partition: PartitionIndex,
    pub offset: Offset,
}

/// A stored message in memory, shared by all its subscribers, and also called an *entry*. It counts against a
/// [`MemoryMeter`] until it is dropped.
#[derive(Debug)]
pub struct SharedMessage {
    pub position: Position,
    pub message: Message,
    pub expires: Option<Timestamp>,
    pub timestamp: Timestamp,
    pub(crate) publisher: Option<Bytes>,
    pub(crate) is_will: bool,
    pub(crate) copy: Option<RetainedVersion>,
    pub(crate) meter: MemoryMeter,
    size: usize,
}

/// The options with which a message is delivered to one client, combined from all the client's matching subscriptions
/// (section 3.3.4).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeliveryOptions {
    pub qos: Qos,
    pub retain: bool,
    pub subscription_ids: Vec<u32>,
}

#[derive(Debug, Clone)]
pub struct Delivery {
    pub entry: Arc<SharedMessage>,
    pub grant: DeliveryOptions,
}

impl Position {
    pub const fn of(link: TopicId, delivered: &Delivered) -> Self {
        Self {
            link,
            partition: delivered.partition,
            offset: delivered.offset,
        }
    }
}

impl SharedMessage {
    /// Parses a record, and charges it to `meter`. Returns `None` unless the record's key is a valid MQTT name.
    pub fn of(link: TopicId, delivered: &Delivered, meter: &MemoryMeter) -> Option<Arc<Self>> {
        let parsed = ParsedRecord::of(&delivered.record)?;
        let publisher = parsed.publisher.as_ref().map_or(0, Bytes::len);
        let size =
            size_of::<Self>() + ALLOCATION_OVERHEAD_BYTES + parsed.message.size() + publisher;
        meter.add(size);
        Some(Arc::new(Self {
            position: Position::of(link, delivered),
            message: parsed.message,
            expires: parsed.expires,
            timestamp: delivered.record.timestamp.unwrap_or_default(),
            publisher: parsed.publisher,
            is_will: parsed.is_will,
            copy: parsed.copy,
            meter: meter.clone(),
            size,
        }))
    }

    /// Returns the message as a record again, with the retain flag that a subscriber sees.
    pub fn to_delivered(&self, retain: bool) -> Delivered {
        let lifetime = |at: Timestamp| (at.as_millis() - self.timestamp.as_millis() + 500) / 1000;
        let message = Message {
            retain,
            expiry_seconds: self.expires.and_then(|at| lifetime(at).try_into().ok()),
            ..self.message.clone()
        };
        let publisher = self.publisher.clone().unwrap_or_default();
        let mut record = message.to_record(publisher, self.timestamp);
        record.timestamp = Some(self.timestamp);
        Delivered {
            partition: self.position.partition,
            offset: self.position.offset,
            record,
        }
    }

    pub const fn size(&self) -> usize {
        self.size
    }

    pub fn is_from(&self, client: &str) -> bool {
        self.publisher.as_deref() == Some(client.as_bytes())
    }

    pub fn is_expired(&self, time: Timestamp) -> bool {
        self.expires.is_some_and(|at| at <= time)
    }

    /// Returns the remaining lifetime in seconds, rounded up. Returns 1 for a message that is resent after it has
    /// expired.
    pub fn seconds_left(&self, time: Timestamp) -> Option<u32> {
        let millis = (self.expires?.as_millis() - time.as_millis()).max(1);
        Some(u32::try_from(millis.unsigned_abs().div_ceil(1000)).unwrap_or(u32::MAX))
    }
}

impl Drop for SharedMessage {
    fn drop(&mut self) {
        self.meter.remove(self.size);
    }
}

impl DeliveryOptions {
    pub fn of(message: &Message, options: &SubscriptionOptions) -> Self {
        let mut grant = Self::default();
        grant.add(message, options);
        grant
    }

    /// Combines the subscriptions of `client` that match a message. Returns `None` if the message is not to be
    /// delivered for any of them.
    pub fn combined<'a>(
        entry: &SharedMessage,
        client: &str,
        matching: impl Iterator<Item = &'a Subscription>,
    ) -> Option<Self> {
        let mut grant = None::<Self>;
        for it in matching.filter(|it| !(it.options.no_local && entry.is_from(client))) {
            (grant.get_or_insert_default()).add(&entry.message, &it.options);
        }
        grant
    }

    fn add(&mut self, message: &Message, options: &SubscriptionOptions) {
        self.qos = self.qos.max(message.qos.min(options.qos));
        self.retain |= message.retain && options.retain_as_published;
        self.subscription_ids.extend(options.id);
    }
}
