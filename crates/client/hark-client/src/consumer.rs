//! Consuming topics, standalone or in a consumer group.
//!
//! Applications use [`Consumer`], [`GroupConsumer`] and [`MultiTopicConsumer`]. The other items are their building
//! blocks, for programs that need their own flow control, such as `hark sub`.
//!
//! A member of a group consists of three components. [`GroupMember`] is the state machine of the protocol, and
//! [`MemberDriver`] sends its requests. An [`OffsetTracker`] holds the fetched records, and decides up to which offsets
//! they can be committed.

mod driver;
mod fetch;
mod filtered;
mod group;
mod member;
mod membership;
mod multi_topic;
mod paused;
mod positions;
mod progress;
mod received;
mod revocations;
mod standalone;
mod topics;
mod tracker;

use std::time::Duration;

pub use self::driver::{FetchResponse, MemberDriver, MemberEvent};
pub use self::fetch::{Fetch, FetchRequest, FetchedBatches, Position};
pub use self::filtered::KeyFilter;
use self::filtered::LastMessages;
pub use self::group::GroupConsumer;
pub use self::member::{GroupMember, PollCursors, PollPlan};
pub use self::membership::Membership;
pub use self::multi_topic::{MultiTopicConsumer, TopicMessage};
pub use self::paused::PausedTopics;
pub use self::positions::Positions;
pub use self::progress::Progress;
pub use self::revocations::Revocations;
pub use self::standalone::Consumer;
pub use self::topics::{Selection, Topics};
pub use self::tracker::{FetchedRecords, OffsetTracker, RewindCause};
pub use crate::message::decode_field;
use crate::{Client, Gap};

/// The duration of a long poll: short enough to detect a dead connection, long enough to keep idle traffic low.
pub const POLL_WAIT: Duration = Duration::from_secs(20);
/// The wait time of a poll that must return soon: the first poll, a retry, or a poll that precedes a commit.
pub const POLL_WAIT_BRIEF: Duration = Duration::from_millis(300);
/// The maximum number of gaps (skipped offset ranges) that a consumer keeps until the application calls `take_gaps`.
const GAPS_MAX: usize = 1024;

/// The position at which a consumer starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// The oldest retained message.
    Earliest,
    /// The next message to be published.
    Latest,
    /// This offset, in every partition that is read.
    Offset(u64),
    /// The first message at or after this time, in milliseconds since 1970.
    TimestampMs(i64),
}

/// The options of a consumer. Created by [`Client::consumer`].
#[derive(Debug, Clone)]
#[must_use]
pub struct ConsumerBuilder {
    client: Client,
    topic: String,
    start: Option<Start>,
    /// The start position that `last` or `last_per_key` has set. It overrides `start`.
    last: Option<LastMessages>,
    filter: Option<KeyFilter>,
    retry_for: Duration,
    member_name: Option<String>,
    session_timeout: Option<Duration>,
}

impl Client {
    /// Returns a builder for a consumer of this topic. The topic need not exist yet.
    ///
    /// For a [`MultiTopicConsumer`], `topic` is a comma-separated list of names and patterns, such as `orders.*,audit`.
    pub fn consumer(&self, topic: &str) -> ConsumerBuilder {
        ConsumerBuilder {
            client: self.clone(),
            topic: topic.to_owned(),
            start: None,
            last: None,
            filter: None,
            retry_for: Duration::MAX,
            member_name: None,
            session_timeout: None,
        }
    }
}

impl ConsumerBuilder {
    /// Sets the start position. The default is [`Start::Latest`] without a group, and [`Start::Earliest`] in a group. A
    /// group uses the start position only for partitions without a committed offset.
    pub const fn start(mut self, start: Start) -> Self {
        self.start = Some(start);
        self.last = None;
        self
    }

    /// Sets how long an outage may last before the consumer returns an error. By default it retries forever.
    pub const fn retry_for(mut self, time: Duration) -> Self {
        self.retry_for = time;
        self
    }

    /// Names the group member, so that it gets its partitions back after a restart. The default is a unique name.
    pub fn member_name(mut self, name: impl Into<String>) -> Self {
        self.member_name = Some(name.into());
        self
    }

    /// Sets how long a group waits for a heartbeat before it removes the member. The default is 10 seconds.
    pub const fn session_timeout(mut self, timeout: Duration) -> Self {
        self.session_timeout = Some(timeout);
        self
    }

    /// Returns the start position as the value of the query parameter `from`.
    fn start_query(&self, default: &Start) -> String {
        match self.last {
            Some(LastMessages::Count(count)) => format!("last:{count}"),
            Some(LastMessages::PerKey) => "last-per-key".to_owned(),
            None => self.start.as_ref().unwrap_or(default).to_query(),
        }
    }
}

impl Start {
    pub(crate) fn to_query(&self) -> String {
        match self {
            Self::Earliest => "earliest".to_owned(),
            Self::Latest => "latest".to_owned(),
            Self::Offset(offset) => offset.to_string(),
            Self::TimestampMs(millis) => format!("@{millis}"),
        }
    }
}

pub(crate) fn record_gaps(gaps: &mut Vec<Gap>, new: Vec<Gap>) {
    gaps.extend(new);
    gaps.truncate(GAPS_MAX);
}
