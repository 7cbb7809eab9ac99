//! The request and response types of scheduled messages.

use std::time::Duration;

use model::{PartitionIndex, Record, Timestamp};

pub use crate::error::schedule::{DELAY_DAYS_MAX, SCHEDULED_PAGE_MAX};

/// The number of messages on a page if the client does not choose one.
pub const SCHEDULED_PAGE_DEFAULT: usize = 100;

/// The time at which a message is to be published.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliveryTime {
    After(Duration),
    /// A time in the past means now.
    At(Timestamp),
}

/// A message to schedule. Its id is the record's [`ID_HEADER`](super::ID_HEADER), or else a random one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DelayedMessage {
    pub due: DeliveryTime,
    pub partition: Option<PartitionIndex>,
    pub record: Record,
}

/// The acknowledgement that a scheduled message is on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScheduleReceipt {
    pub id: String,
    pub deliver_at: Timestamp,
    /// The number of disks that have the message.
    pub copies: u16,
    /// True if nothing was stored, because this message was already scheduled or is already in its topic.
    pub duplicate: bool,
}

/// A stored message that waits for its delivery time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScheduledMessage {
    pub id: String,
    pub deliver_at: Timestamp,
    /// The partition that the publisher chose.
    pub partition: Option<PartitionIndex>,
    /// Without the id header, which is added on delivery.
    pub record: Record,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScheduledPage {
    /// Soonest first.
    pub messages: Vec<ScheduledMessage>,
    /// The number of the topic's scheduled messages on all pages.
    pub total: u64,
    /// The `after` of the following page, if there is one.
    pub next: Option<String>,
    /// True if a node that may hold messages of this gossip topic did not respond.
    pub is_incomplete: bool,
}

/// Statistics on the scheduled messages that this node is responsible for delivering.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ScheduleStats {
    pub messages: u64,
    /// The time since the oldest scheduled message became due; zero if none is due.
    pub overdue: Duration,
}

impl ScheduledMessage {
    /// Returns the approximate size in memory and on the wire.
    pub fn size(&self) -> usize {
        self.record.size() + self.id.len() + 32
    }
}
