//! The settings of groups. A group has either share group settings or consumer group settings.

use std::time::Duration;

use broker::{
    ChangeMode, ClassicGroupError, GroupError, Operation, Resource, ShareGroupConfigChange,
    ShareSettings, ShareStart,
};
use door_kafka::convert::topic_name;
use door_kafka::error::KafkaError;
use door_kafka::session::Context;
use groups::{GroupName, TimingSetting};
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use model::ErrorCode;
use model::limits::{LEASE_MAX, LEASE_MIN, SESSION_TIMEOUT_MAX, SESSION_TIMEOUT_MIN};

use super::ValueType::{self, Boolean, Int, OneOf, Text};
use super::topic::SettingChange;
use super::{ConfigEntry, ConfigSource, SourcedValue};

const CONSUMER_INTERVAL: &str = "consumer.heartbeat.interval.ms";
const CONSUMER_SESSION: &str = "consumer.session.timeout.ms";
const COPIES_RECORD: &str = "errors.deadletterqueue.copy.record.enable";
const FAILED_TOPIC: &str = "errors.deadletterqueue.topic.name";
const KEY_ORDER: &str = "hark.key.order";
const ASSIGNMENT_INTERVAL: &str = "share.assignment.interval.ms";
const OFFLOAD: &str = "share.assignor.offload.enable";
const START: &str = "share.auto.offset.reset";
const DELIVERY_LIMIT: &str = "share.delivery.count.limit";
const HEARTBEAT_INTERVAL: &str = "share.heartbeat.interval.ms";
const ISOLATION: &str = "share.isolation.level";
const MAX_LOCKS: &str = "share.partition.max.record.locks";
const LOCK_DURATION: &str = "share.record.lock.duration.ms";
const RENEWAL: &str = "share.renew.acknowledge.enable";
const SESSION_TIMEOUT: &str = "share.session.timeout.ms";
const BY_DURATION: &str = "by_duration:";
/// The maximum length of a value. It is longer than any valid value.
const VALUE_BYTES_MAX: usize = 256;

struct Setting {
    name: &'static str,
    kind: ValueType,
    default: &'static str,
    documentation: &'static str,
}

/// Sorted by name.
#[rustfmt::skip]
const SETTINGS: &[Setting] = &[
    setting(CONSUMER_INTERVAL, milliseconds(Duration::from_millis(100), SESSION_TIMEOUT_MAX), "3000", "The time between the heartbeats of a member of the consumer protocol, up to a third of the session timeout."),
    setting(CONSUMER_SESSION, milliseconds(SESSION_TIMEOUT_MIN, SESSION_TIMEOUT_MAX), "45000", "The time after which a silent member of the consumer protocol leaves the group."),
    setting(COPIES_RECORD, Boolean, "true", "Always true: a dead letter has the key, value and headers of its record."),
    setting(FAILED_TOPIC, Text, "", "The topic that gets a copy of each record that is rejected or has used up its deliveries."),
    setting(KEY_ORDER, Boolean, "false", "Delivers the records of each key in order, one at a time."),
    setting(ASSIGNMENT_INTERVAL, Int(-1, i32::MAX), "0", "Always 0: a heartbeat gets its assignment at once."),
    setting(OFFLOAD, Boolean, "false", "Always false: every member gets all partitions, so no assignor runs."),
    setting(START, Text, "latest", "The position at which the group begins a topic: earliest, latest, or by_duration:PnDTnHnMnS."),
    setting(DELIVERY_LIMIT, Int(1, i16::MAX as i32), "5", "The deliveries after which a record has failed."),
    setting(HEARTBEAT_INTERVAL, milliseconds(Duration::from_millis(100), SESSION_TIMEOUT_MAX), "5000", "The time between a member's heartbeats, up to a third of the session timeout."),
    setting(ISOLATION, OneOf(&["read_committed", "read_uncommitted"]), "read_committed", "Always read_committed: a share group delivers no aborted record."),
    setting(MAX_LOCKS, Int(1, i32::MAX), "2147483647", "The most records of a partition that members hold at once. The queue's max_open also limits those of all partitions together."),
    setting(LOCK_DURATION, milliseconds(LEASE_MIN, LEASE_MAX), "30000", "The time that a member has to acknowledge a record."),
    setting(RENEWAL, Boolean, "true", "Lets members renew their locks."),
    setting(SESSION_TIMEOUT, milliseconds(SESSION_TIMEOUT_MIN, SESSION_TIMEOUT_MAX), "45000", "The time after which a silent member leaves the group."),
];

const TIMINGS: [(&str, TimingSetting); 2] = [
    (CONSUMER_INTERVAL, TimingSetting::HeartbeatInterval),
    (CONSUMER_SESSION, TimingSetting::SessionTimeout),
];

/// A change to a group's share group settings and consumer group settings.
#[derive(Default)]
struct GroupChange {
    sharing: ShareGroupConfigChange,
    timings: Vec<(TimingSetting, Option<Duration>)>,
}

/// Lists all settings of a group, sorted by name.
pub(crate) async fn entries(cx: &Context, group: &str) -> Result<Vec<ConfigEntry>, KafkaError> {
    let settings = cx.client().share_settings(group).await.map_err(refusal)?;
    let mut timings = Vec::new();
    // A group with non-default share settings is a queue, and a queue has no consumer group timings to look up.
    if settings == ShareSettings::default() {
        let found = cx.client().group_timings(name_of(group)?).await;
        timings = found.map_err(timing_refusal)?;
    }
    Ok(SETTINGS
        .iter()
        .map(|it| entry(it, &settings, &timings))
        .collect())
}

/// Changes a group's settings. If `resets` is true, the settings that the edits do not name are reset to their
/// defaults, except `hark.key.order`.
pub(super) async fn alter(
    cx: &Context,
    group: &str,
    edits: &[(StrBytes, SettingChange)],
    resets: bool,
    intent: ChangeMode,
) -> Result<(), KafkaError> {
    let allowed = cx
        .client()
        .check(Operation::AlterConfigs, Resource::Group(group));
    allowed.map_err(|it| refusal(it.into()))?;

    let mut change = GroupChange::default();
    for setting in SETTINGS.iter().filter(|it| resets && it.name != KEY_ORDER) {
        apply(&mut change, setting, None)?;
    }
    for (name, edit) in edits {
        let setting = SETTINGS.iter().find(|it| it.name == name.as_str());
        let unknown = || invalid(format!("Hark has no group setting {name}"));
        let (setting, text) = match edit {
            SettingChange::Set(text) => (setting.ok_or_else(unknown)?, Some(text.as_str())),
            SettingChange::Delete => (setting.ok_or_else(unknown)?, None),
            SettingChange::Append(_) | SettingChange::Subtract(_) => {
                return Err(invalid(format!("{name} is not a list")));
            }
        };
        apply(&mut change, setting, text)?;
    }

    let GroupChange { sharing, timings } = change;
    let sets_sharing = sharing.texts.iter().any(|(_, it)| it.is_some());
    let sets_timings = timings.iter().any(|(_, it)| it.is_some());
    if sets_sharing && sets_timings {
        return Err(invalid(
            "a group has the settings of a consumer group or those of a share group, not both"
                .into(),
        ));
    }

    // A group has either share group settings or consumer group settings, never both. So a request that sets a value of
    // one kind can skip its deletions of the other kind.
    let is_dry_run = intent == ChangeMode::Validate;
    let changes_sharing = is_dry_run || !sets_timings && !sharing.texts.is_empty();
    if changes_sharing {
        let changed = cx.client().configure_share_group(group, sharing, intent);
        changed.await.map_err(refusal)?;
    }

    let keeps_timings = is_dry_run || sets_sharing || timings.is_empty();
    if keeps_timings {
        return Ok(());
    }
    let changed = cx.client().set_group_timings(name_of(group)?, timings);
    changed.await.map_err(timing_refusal)
}

fn timing_of(setting: &Setting) -> Option<TimingSetting> {
    let found = TIMINGS.iter().find(|(name, _)| *name == setting.name);
    found.map(|(_, timing)| *timing)
}

fn name_of(group: &str) -> Result<GroupName, KafkaError> {
    group.parse().map_err(|_| refusal(GroupError::InvalidName))
}

fn timing_refusal(error: ClassicGroupError) -> KafkaError {
    match error {
        ClassicGroupError::Failed(error) => refusal(error),
        ClassicGroupError::Refused(groups::Error::InconsistentProtocol) => {
            invalid("the group is a queue, which has only the settings of share groups".into())
        }
        ClassicGroupError::Refused(error @ groups::Error::NotPersisted) => {
            KafkaError::new(ResponseError::LeaderNotAvailable, error)
        }
        ClassicGroupError::Refused(error) => KafkaError::new(ResponseError::PolicyViolation, error),
    }
}

/// Returns the entry of one setting. A share group is a queue, which other doors can configure too. So for a setting
/// that the queue also has, the entry shows the queue's current value.
fn entry(
    setting: &Setting,
    ShareSettings { queue, sharing }: &ShareSettings,
    timings: &[(TimingSetting, Duration)],
) -> ConfigEntry {
    let timing = timings
        .iter()
        .find(|(it, _)| Some(*it) == timing_of(setting));
    let stored = sharing.texts.iter().find(|(name, _)| name == setting.name);
    let explicit = timing.map(|(_, it)| it.as_millis().to_string());
    let explicit = explicit.or_else(|| stored.map(|(_, text)| text.clone()));
    let text = match setting.name {
        FAILED_TOPIC => queue
            .failed_topic
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        KEY_ORDER => queue.key_order.to_string(),
        DELIVERY_LIMIT => queue.max_attempts.to_string(),
        LOCK_DURATION => queue.lease.as_millis().to_string(),
        _ => explicit.as_deref().unwrap_or(setting.default).to_owned(),
    };
    let is_own = explicit.is_some() || text != setting.default;
    let sourced = |text: StrBytes, source| SourcedValue {
        name: setting.name,
        text,
        source,
    };
    ConfigEntry {
        value: sourced(
            text.into(),
            if is_own {
                ConfigSource::Group
            } else {
                ConfigSource::Default
            },
        ),
        inherited: Some(sourced(
            StrBytes::from_static_str(setting.default),
            ConfigSource::Default,
        )),
        kind: setting.kind,
        is_read_only: false,
        documentation: Some(setting.documentation),
    }
}

/// Validates `text` as the new value of a setting, and records it in the `GroupChange`. `None` restores the default.
fn apply(
    GroupChange {
        sharing: change,
        timings,
    }: &mut GroupChange,
    setting: &Setting,
    text: Option<&str>,
) -> Result<(), KafkaError> {
    let name = setting.name;
    let kind = setting.kind;
    let mut value = Some(text.unwrap_or(setting.default))
        .filter(|it| it.len() <= VALUE_BYTES_MAX)
        .and_then(|it| kind.normalize(it))
        .ok_or_else(|| invalid(format!("{name} must be {}", kind.expectation())))?;
    let duration = || value.parse().ok().map(Duration::from_millis);

    if let Some(timing) = timing_of(setting) {
        timings.retain(|(it, _)| *it != timing);
        timings.push((timing, text.and_then(|_| duration())));
        return Ok(());
    }

    match name {
        FAILED_TOPIC => {
            let topic = (!value.is_empty()).then(|| topic_name(&value)).transpose();
            change.queues.failed_topic =
                Some(topic.map_err(|it| invalid(format!("{name}: {}", it.message)))?);
        }
        START => {
            let why = || {
                invalid(format!(
                    "{name} must be earliest, latest, or {BY_DURATION}PnDTnHnMnS"
                ))
            };
            change.start = Some(parse_start(&value).ok_or_else(why)?);
        }
        KEY_ORDER => change.queues.key_order = Some(value.parse().ok()),
        DELIVERY_LIMIT => change.queues.max_attempts = Some(value.parse().ok()),
        LOCK_DURATION => change.queues.lease = Some(duration()),
        HEARTBEAT_INTERVAL => change.heartbeat_interval = duration(),
        SESSION_TIMEOUT => change.session_timeout = duration(),
        RENEWAL => change.allows_renewal = value.parse().ok(),
        MAX_LOCKS => change.max_locks = Some(text.and_then(|_| value.parse().ok())),
        // Hark always copies the whole record, so reject `false`. Ignoring it would copy record contents to a topic
        // that is not meant to have them.
        COPIES_RECORD if value != setting.default => {
            return Err(invalid(format!(
                "{name} must be true, because a redrive needs the whole record"
            )));
        }
        // Accept any value for these settings, but store and show the value that Hark uses. Every program that asks for
        // another value also works with Hark's.
        ASSIGNMENT_INTERVAL | OFFLOAD | ISOLATION => setting.default.clone_into(&mut value),
        _ => {}
    }

    change.texts.push((name.to_owned(), text.map(|_| value)));
    Ok(())
}

fn parse_start(text: &str) -> Option<ShareStart> {
    match text {
        "earliest" => Some(ShareStart::Earliest),
        "latest" => Some(ShareStart::Latest),
        _ => parse_duration(text.strip_prefix(BY_DURATION)?).map(ShareStart::Ago),
    }
}

/// Parses a duration of ISO 8601 in days, hours, minutes and seconds.
fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let whole = text
        .strip_prefix('P')
        .filter(|it| !it.is_empty() && !it.ends_with('T'))?;
    let (date, time) = whole.split_once('T').unwrap_or((whole, ""));
    let mut seconds = 0.0;
    for (mut rest, units) in [
        (date, &[('D', 86_400.0)][..]),
        (time, &[('H', 3_600.0), ('M', 60.0), ('S', 1.0)]),
    ] {
        for (unit, size) in units {
            if let Some((number, after)) = rest.split_once(*unit) {
                let is_digit = |it: char| it.is_ascii_digit() || it == '.' && *unit == 'S';
                let number: f64 = number
                    .parse()
                    .ok()
                    .filter(|_| number.chars().all(is_digit))?;
                seconds = number.mul_add(*size, seconds);
                rest = after;
            }
        }
        rest.is_empty().then_some(())?;
    }
    Duration::try_from_secs_f64(seconds).ok()
}

/// Converts a group error. An unavailable coordinator is reported as `LEADER_NOT_AVAILABLE`, like an unavailable
/// catalog, because clients do not retry coordinator errors in the config APIs.
fn refusal(error: GroupError) -> KafkaError {
    let code = match error.code() {
        ErrorCode::NotAuthenticated | ErrorCode::NotAuthorized => {
            ResponseError::GroupAuthorizationFailed
        }
        ErrorCode::InvalidGroupName => ResponseError::InvalidRequest,
        ErrorCode::WrongGroupKind | ErrorCode::InvalidSetting => ResponseError::InvalidConfig,
        ErrorCode::LimitReached => ResponseError::PolicyViolation,
        _ => ResponseError::LeaderNotAvailable,
    };
    KafkaError::new(code, error)
}

fn invalid(why: String) -> KafkaError {
    KafkaError::new(ResponseError::InvalidConfig, why)
}

const fn milliseconds(min: Duration, max: Duration) -> ValueType {
    Int(min.as_millis() as i32, max.as_millis() as i32)
}

const fn setting(
    name: &'static str,
    kind: ValueType,
    default: &'static str,
    documentation: &'static str,
) -> Setting {
    Setting {
        name,
        kind,
        default,
        documentation,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_follow_iso_8601() {
        let valid = [
            ("P2D", 172_800_000),
            ("pt1h30m", 5_400_000),
            ("P1DT0.5S", 86_400_500),
        ];
        for (text, millis) in valid {
            assert_eq!(parse_duration(text), Some(Duration::from_millis(millis)));
        }
        for text in [
            "", "P", "PT", "P1DT", "1D", "P1H", "PT1M1H", "PT-1S", "P1.5D", "PT1E9S", "P1Y",
        ] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn the_listed_defaults_are_those_of_a_new_group() {
        let mut change = GroupChange::default();
        let new = ShareSettings::default();
        for setting in SETTINGS {
            apply(&mut change, setting, None).unwrap();
            assert_eq!(
                entry(setting, &new, &[]).value.source,
                ConfigSource::Default
            );
        }
        for (name, timing) in TIMINGS {
            let listed = SETTINGS.iter().find(|it| it.name == name).unwrap().default;
            assert_eq!(listed, timing.default_value().as_millis().to_string());
        }
        assert_eq!(new.sharing.clone().changed(&change.sharing), new.sharing);
        assert!(SETTINGS.is_sorted_by_key(|it| it.name));
    }
}
