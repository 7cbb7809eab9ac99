//! A topic's rules for the timestamps of new records.

use std::time::Duration;

use model::Timestamp;
use wire::BatchError;

use crate::{Properties, duration_property};

/// The property that selects the timestamp type. With `LogAppendTime`, the accepting node replaces the publishers'
/// timestamps.
pub const TIMESTAMP_TYPE: &str = "message.timestamp.type";
/// The properties that limit by how many milliseconds a record's timestamp may precede or follow the node's time.
pub const TIMESTAMP_BEFORE_MAX: &str = "message.timestamp.before.max.ms";
pub const TIMESTAMP_AFTER_MAX: &str = "message.timestamp.after.max.ms";
/// The Kafka 3 property that limits a timestamp's difference from the node's time in both directions.
pub const TIMESTAMP_DIFFERENCE_MAX: &str = "message.timestamp.difference.max.ms";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TimestampRules {
    pub uses_append_time: bool,
    before_max: Option<Duration>,
    after_max: Option<Duration>,
}

impl TimestampRules {
    pub fn of(properties: &Properties) -> Self {
        let uses_append_time = properties
            .get(TIMESTAMP_TYPE)
            .is_some_and(|it| it == "LogAppendTime");
        let bound = |name| {
            let both = || duration_property(properties, TIMESTAMP_DIFFERENCE_MAX);
            duration_property(properties, name)
                .or_else(both)
                .filter(|_| !uses_append_time)
        };
        Self {
            uses_append_time,
            before_max: bound(TIMESTAMP_BEFORE_MAX),
            after_max: bound(TIMESTAMP_AFTER_MAX),
        }
    }

    pub const fn has_bounds(&self) -> bool {
        self.before_max.is_some() || self.after_max.is_some()
    }

    pub fn check(&self, timestamp: Timestamp, now: Timestamp) -> Result<(), BatchError> {
        let distance = Duration::from_millis(timestamp.as_millis().abs_diff(now.as_millis()));
        let bound = if timestamp < now {
            self.before_max
        } else {
            self.after_max
        };
        if bound.is_some_and(|bound| distance > bound) {
            Err(BatchError::TimestampOutOfBounds(timestamp.as_millis()))
        } else {
            Ok(())
        }
    }
}
