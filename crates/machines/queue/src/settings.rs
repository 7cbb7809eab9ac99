//! The settings of a queue, and their bounds.

use core::time::Duration;

use model::limits::{LEASE_MAX, LEASE_MIN, RETRY_DELAY_MAX};
use model::{TopicName, mix};
use thiserror::Error;

use crate::MessageNumber;

/// The highest value of a queue's `max_open`.
const QUEUE_OPEN_MAX: u32 = 1_000_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// The duration of a lease, unless the take chooses one.
    pub lease: Duration,
    pub max_attempts: u32,
    /// The delay after the first nack. It doubles with each attempt.
    pub retry: Duration,
    pub retry_max: Duration,
    /// True to lease the messages of a key in order, one at a time.
    pub key_order: bool,
    /// The dead-letter topic. Without one, failed messages stay open.
    pub failed_topic: Option<TopicName>,
    pub paused: bool,
    /// The number of open messages at which the queue stops reading its topic.
    pub max_open: u32,
}

/// A change of [`Settings`]. `None` keeps a value, and `Some(None)` restores its default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SettingsChange {
    pub lease: Option<Option<Duration>>,
    pub max_attempts: Option<Option<u32>>,
    pub retry: Option<Option<Duration>>,
    pub retry_max: Option<Option<Duration>>,
    pub key_order: Option<Option<bool>>,
    pub failed_topic: Option<Option<TopicName>>,
    pub paused: Option<Option<bool>>,
    pub max_open: Option<Option<u32>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum InvalidSetting {
    #[error("lease_ms must lie between {} and {} (1 second to 12 hours)", LEASE_MIN.as_millis(), LEASE_MAX.as_millis())]
    Lease,
    #[error("max_attempts must be at least 1")]
    MaxAttempts,
    #[error("delay_ms, retry_ms and retry_max_ms must be at most {} (7 days)", RETRY_DELAY_MAX.as_millis())]
    Delay,
    #[error("max_open must lie between 1 and {QUEUE_OPEN_MAX}")]
    MaxOpen,
    #[error("failed_topic must differ from the queue's own topic")]
    FailedTopic,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            lease: Duration::from_secs(30),
            max_attempts: 10,
            retry: Duration::from_secs(1),
            retry_max: Duration::from_secs(300),
            key_order: true,
            failed_topic: None,
            paused: false,
            max_open: 100_000,
        }
    }
}

impl Settings {
    /// Returns the settings after a change, for a queue that reads `topic`.
    pub fn changed(
        &self,
        change: &SettingsChange,
        topic: Option<&TopicName>,
    ) -> Result<Self, InvalidSetting> {
        fn choose<T: Copy>(change: Option<Option<T>>, current: T, default: T) -> T {
            change.map_or(current, |value| value.unwrap_or(default))
        }
        let default = Self::default();
        let failed_topic = change.failed_topic.as_ref().unwrap_or(&self.failed_topic);
        let changed = Self {
            lease: choose(change.lease, self.lease, default.lease),
            max_attempts: choose(change.max_attempts, self.max_attempts, default.max_attempts),
            retry: choose(change.retry, self.retry, default.retry),
            retry_max: choose(change.retry_max, self.retry_max, default.retry_max),
            key_order: choose(change.key_order, self.key_order, default.key_order),
            failed_topic: failed_topic.clone(),
            paused: choose(change.paused, self.paused, default.paused),
            max_open: choose(change.max_open, self.max_open, default.max_open),
        };
        changed.check(topic).map(|()| changed)
    }

    pub(crate) fn check(&self, topic: Option<&TopicName>) -> Result<(), InvalidSetting> {
        check_lease(self.lease)?;
        check_delay(self.retry.max(self.retry_max))?;
        if self.max_attempts == 0 {
            Err(InvalidSetting::MaxAttempts)
        } else if !(1..=QUEUE_OPEN_MAX).contains(&self.max_open) {
            Err(InvalidSetting::MaxOpen)
        } else if topic.is_some() && self.failed_topic.as_ref() == topic {
            Err(InvalidSetting::FailedTopic)
        } else {
            Ok(())
        }
    }

    /// Returns the exponential backoff after `attempts`, plus a jitter of up to a tenth that depends on the message.
    pub(crate) fn backoff(&self, attempts: u32, number: MessageNumber) -> Duration {
        let factor = 2_u32.saturating_pow(attempts.saturating_sub(1));
        let delay = self.retry.saturating_mul(factor).min(RETRY_DELAY_MAX);
        let jitter = delay * (mix(number.0) % 100) as u32 / 1000;
        (delay + jitter).min(self.retry_max.max(self.retry))
    }
}

pub fn check_lease(lease: Duration) -> Result<(), InvalidSetting> {
    let is_valid = (LEASE_MIN..=LEASE_MAX).contains(&lease);
    is_valid.then_some(()).ok_or(InvalidSetting::Lease)
}

pub fn check_delay(delay: Duration) -> Result<(), InvalidSetting> {
    let is_valid = delay <= RETRY_DELAY_MAX;
    is_valid.then_some(()).ok_or(InvalidSetting::Delay)
}
