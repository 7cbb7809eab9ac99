//! Validates topic settings, and merges them with the node's defaults.

use model::Mode;
use model::limits::{
    BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX, MESSAGE_BYTES_LIMIT_MIN, PARTITIONS_PER_TOPIC_MAX,
    REPLICAS_MAX, SEGMENT_BYTES_DEFAULT, SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN,
};
use seglog::PartitionSettings;

use super::{
    EffectiveSettings, NewTopic, ReplicationSettings, TopicChanges, TopicSettings, UNLIMITED,
};
use crate::error::{InvalidSetting, TopicError};

/// Validates a new topic, and returns its partition count. Does not check that the name is free.
pub fn check_new(topic: &NewTopic, default_partitions: u32) -> Result<u32, TopicError> {
    if topic.name.is_internal() {
        return Err(TopicError::Reserved);
    }
    login::check_no_credential(topic.name.as_str())
        .map_err(|why| TopicError::Setting(InvalidSetting::Name(Box::new(why))))?;

    let partitions = topic.partitions.unwrap_or(default_partitions);
    if partitions == 0 || partitions > PARTITIONS_PER_TOPIC_MAX {
        return Err(TopicError::Partitions(partitions));
    }

    let is_possible = |copies: u16| (1..=REPLICAS_MAX).contains(&usize::from(copies));
    if let Some(copies) = topic.replication_factor.filter(|it| !is_possible(*it)) {
        return Err(TopicError::Replication(copies));
    }
    let copies = ReplicationSettings {
        copies: topic.replication_factor,
        in_sync_min: topic.in_sync_min,
    };
    if copies.check().is_err() {
        let max = topic.replication_factor.map_or(REPLICAS_MAX, usize::from);
        return Err(TopicError::Setting(InvalidSetting::MinIsr { max }));
    }

    if topic.mode == Mode::Gossip && topic.partitions.is_some() {
        return Err(TopicError::Setting(InvalidSetting::PartitionsWithGossip));
    }
    if topic.mode == Mode::Gossip && copies.in_sync_min.is_some() {
        return Err(TopicError::Setting(InvalidSetting::MinIsrWithGossip));
    }

    check_settings(&topic.settings)?;
    Ok(partitions)
}

/// Applies `changes`, and validates the result.
pub fn changed(
    mut settings: TopicSettings,
    changes: &TopicChanges,
) -> Result<TopicSettings, TopicError> {
    put(&mut settings.retention, changes.retention);
    put(&mut settings.retention_bytes, changes.retention_bytes);
    put(&mut settings.segment_bytes, changes.segment_bytes);
    put(&mut settings.max_message_bytes, changes.max_message_bytes);
    check_settings(&settings)?;
    Ok(settings)
}

fn put<T>(setting: &mut Option<T>, change: Option<Option<T>>) {
    if let Some(value) = change {
        *setting = value;
    }
}

pub fn check_settings(settings: &TopicSettings) -> Result<(), TopicError> {
    let segment = SEGMENT_BYTES_MIN..=SEGMENT_BYTES_MAX;
    let message = MESSAGE_BYTES_LIMIT_MIN..=BATCH_BYTES_MAX;
    let is_outside = |bytes: u64| !segment.contains(&bytes);
    if settings.retention.is_some_and(|time| time.as_millis() == 0) {
        return Err(TopicError::Setting(InvalidSetting::Retention));
    }
    if settings.segment_bytes.is_some_and(is_outside) {
        return Err(TopicError::Setting(InvalidSetting::SegmentBytes));
    }
    let is_outside = |bytes: usize| !message.contains(&bytes);
    if settings.max_message_bytes.is_some_and(is_outside) {
        return Err(TopicError::Setting(InvalidSetting::MaxMessageBytes));
    }
    Ok(())
}

pub fn effective(own: &TopicSettings, defaults: &TopicSettings) -> EffectiveSettings {
    let retention = own.retention.or(defaults.retention);
    let retention_bytes = own.retention_bytes.or(defaults.retention_bytes);
    let segment_bytes = own.segment_bytes.or(defaults.segment_bytes);
    let max_message_bytes = own.max_message_bytes.or(defaults.max_message_bytes);
    EffectiveSettings {
        retention: retention.filter(|time| time.as_millis() != u128::from(UNLIMITED)),
        retention_bytes: retention_bytes.filter(|bytes| *bytes != UNLIMITED),
        segment_bytes: segment_bytes.unwrap_or(SEGMENT_BYTES_DEFAULT),
        max_message_bytes: max_message_bytes.unwrap_or(BATCH_BYTES_DEFAULT),
    }
}

impl EffectiveSettings {
    pub const fn of_store(&self) -> PartitionSettings {
        PartitionSettings {
            segment_bytes: self.segment_bytes,
            retention: self.retention,
            retention_bytes: self.retention_bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn new_topics_are_validated() {
        type Change = fn(&mut NewTopic);
        let invalid = Err("invalid_setting");
        let factor = Err("invalid_replication_factor");
        let cases: &[(Change, Result<u32, &str>)] = &[
            (|_| {}, Ok(4)),
            (|t| t.partitions = Some(1), Ok(1)),
            (|t| t.partitions = Some(10_000), Ok(10_000)),
            (|t| t.partitions = Some(0), Err("invalid_partitions")),
            (|t| t.partitions = Some(10_001), Err("invalid_partitions")),
            (
                |t| t.name = "__groups".parse().unwrap(),
                Err("reserved_name"),
            ),
            (|t| t.replication_factor = Some(1), Ok(4)),
            (|t| t.replication_factor = Some(3), Ok(4)),
            (|t| t.replication_factor = Some(0), factor),
            (
                |t| t.replication_factor = u16::try_from(REPLICAS_MAX + 1).ok(),
                factor,
            ),
            (|t| t.in_sync_min = Some(2), Ok(4)),
            (|t| t.in_sync_min = Some(0), invalid),
            (
                |t| (t.replication_factor, t.in_sync_min) = (Some(2), Some(3)),
                invalid,
            ),
            (|t| t.mode = Mode::Gossip, Ok(4)),
            (
                |t| (t.mode, t.partitions) = (Mode::Gossip, Some(1)),
                invalid,
            ),
            (
                |t| (t.mode, t.replication_factor) = (Mode::Gossip, Some(1)),
                Ok(4),
            ),
            (
                |t| (t.mode, t.in_sync_min) = (Mode::Gossip, Some(1)),
                invalid,
            ),
            (|t| t.settings.retention = Some(Duration::ZERO), invalid),
            (|t| t.settings.segment_bytes = Some(1), invalid),
            (|t| t.settings.segment_bytes = Some(u64::MAX), invalid),
            (|t| t.settings.max_message_bytes = Some(0), invalid),
            (|t| t.settings.max_message_bytes = Some(usize::MAX), invalid),
            (
                |t| t.settings.max_message_bytes = Some(BATCH_BYTES_MAX),
                Ok(4),
            ),
        ];
        for (number, (change, expected)) in cases.iter().enumerate() {
            let mut topic = NewTopic::named("t".parse().unwrap());
            change(&mut topic);
            let checked = check_new(&topic, 4).map_err(|error| error.code().as_str());
            assert_eq!(checked, *expected, "case {number}");
        }
    }

    #[test]
    fn topic_settings_override_node_defaults_and_built_in_defaults() {
        let own = TopicSettings {
            retention_bytes: Some(1),
            max_message_bytes: Some(200),
            ..TopicSettings::default()
        };
        let defaults = TopicSettings {
            retention: Some(Duration::from_secs(9)),
            retention_bytes: Some(2),
            max_message_bytes: Some(300),
            segment_bytes: None,
        };
        let expected = EffectiveSettings {
            retention: Some(Duration::from_secs(9)),
            retention_bytes: Some(1),
            segment_bytes: SEGMENT_BYTES_DEFAULT,
            max_message_bytes: 200,
        };
        assert_eq!(effective(&own, &defaults), expected);
    }

    #[test]
    fn a_settings_change_leaves_other_settings_unchanged() {
        let before = TopicSettings {
            retention_bytes: Some(5),
            segment_bytes: Some(1 << 20),
            ..TopicSettings::default()
        };
        let changes = TopicChanges {
            retention: Some(Some(Duration::from_secs(1))),
            retention_bytes: Some(None),
            ..TopicChanges::default()
        };
        let after = TopicSettings {
            retention: Some(Duration::from_secs(1)),
            segment_bytes: Some(1 << 20),
            ..TopicSettings::default()
        };
        assert_eq!(changed(before, &changes), Ok(after));
    }
}
