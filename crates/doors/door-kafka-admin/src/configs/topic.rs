//! Translates between a topic's configuration and the settings that Kafka's clients see.
//!
//! If Hark has an equivalent of a Kafka setting, the value is stored in Hark's own field, so that all doors show and
//! change the same value. All other settings are stored as properties of the topic.
//!
//! If Hark's field holds a different value than the client set, the client's value is also kept as a property. That
//! happens when the value is rounded, and when a retention limit is disabled because the cleanup policy lacks `delete`.
//! Such a property is shown only as long as it is consistent with the field.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use broker::{
    CLEANUP_POLICY, COMPACTION_DEADLINE, COMPACTION_LAG, CONSUMED, ConfiguredTopic,
    RETENTION_POLICY, TopicConfiguration, TopicSettings, UNLIMITED,
};
use kafka_protocol::protocol::StrBytes;
use model::Mode;
use model::limits::{
    BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX, MESSAGE_BYTES_LIMIT_MIN, SEGMENT_BYTES_DEFAULT,
    SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN,
};

use super::table::{
    self, MAX_MESSAGE_BYTES, MIN_ISR, MODE, POLICY, RETENTION_BYTES, RETENTION_MS, SEGMENT_BYTES,
    SETTINGS, Setting,
};
use super::value::items;
use super::{ConfigEntry, ConfigSource, SourcedValue};

/// The settings that depend on each other, and are therefore stored together.
const CLEANUP: [&str; 3] = [CLEANUP_POLICY, RETENTION_MS, RETENTION_BYTES];

/// The settings that a topic overrides, with valid values in canonical form.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Overrides(HashMap<&'static str, String>);

/// A change of one setting.
#[derive(Debug, Clone)]
pub(crate) enum SettingChange {
    Set(StrBytes),
    Delete,
    Append(StrBytes),
    Subtract(StrBytes),
}

/// Lists all settings of a topic, sorted by name.
pub(crate) fn entries(topic: &ConfiguredTopic) -> impl Iterator<Item = ConfigEntry> {
    let mut overrides = Overrides::of(topic).0;
    SETTINGS.iter().filter_map(move |setting| {
        let default = default_of(setting, &topic.defaults, topic.replication_factor);
        let own = overrides
            .remove(setting.name)
            .map(|text| (text.into(), ConfigSource::Topic));
        let (text, source) = own.or_else(|| default.clone())?;
        let inherited = setting.synonym.zip(default);
        Some(ConfigEntry {
            value: SourcedValue {
                name: setting.name,
                text,
                source,
            },
            inherited: inherited.map(|(name, (text, source))| SourcedValue { name, text, source }),
            kind: setting.kind,
            is_read_only: false,
            documentation: Some(setting.documentation),
        })
    })
}

/// Returns the default of a setting, for a topic with `replicas` replicas.
pub(super) fn default_of(
    setting: &Setting,
    defaults: &TopicSettings,
    replicas: u16,
) -> Option<(StrBytes, ConfigSource)> {
    if let Some(value) = field(defaults, setting.name) {
        return Some((shown(value).into(), ConfigSource::Node));
    }
    let text = match setting.name {
        RETENTION_MS | RETENTION_BYTES => StrBytes::from_static_str("-1"),
        SEGMENT_BYTES => SEGMENT_BYTES_DEFAULT.to_string().into(),
        MAX_MESSAGE_BYTES => BATCH_BYTES_DEFAULT.to_string().into(),
        MIN_ISR => replicas.div_ceil(2).max(1).to_string().into(),
        _ => StrBytes::from_static_str(setting.default?),
    };
    Some((text, ConfigSource::Default))
}

impl Overrides {
    pub(crate) fn of(topic: &ConfiguredTopic) -> Self {
        let configuration = &topic.configuration;
        let deletes = topic.deletes_old_records();
        let overrides = SETTINGS.iter().filter_map(|Setting { name, .. }| {
            let property = configuration.properties.get(*name).cloned();
            let value = match *name {
                MODE => (configuration.mode == Mode::Gossip).then(|| "gossip".to_owned()),
                POLICY => configuration.properties.get(RETENTION_POLICY).cloned(),
                MIN_ISR => match configuration.in_sync_min {
                    Some(min) if min < topic.replication_factor => Some(min.to_string()),
                    min => property.or_else(|| min.map(|min| min.to_string())),
                },
                CLEANUP_POLICY => policy(property, configuration.is_compacted, deletes),
                RETENTION_MS | RETENTION_BYTES if !deletes => property,
                RETENTION_MS | RETENTION_BYTES | SEGMENT_BYTES | MAX_MESSAGE_BYTES => {
                    let value = field(&configuration.settings, name)?;
                    let property = property.filter(|text| field_value(name, text) == value);
                    Some(property.unwrap_or_else(|| shown(value)))
                }
                _ => property,
            };
            Some((*name, value?))
        });
        Self(overrides.collect())
    }

    /// Returns only the settings that are specific to Hark. A client that replaces all settings must not reset these by
    /// omitting them.
    pub(crate) fn only_own(&self) -> Self {
        let own = [MODE, POLICY].into_iter();
        Self(
            own.filter_map(|name| Some((name, self.0.get(name)?.clone())))
                .collect(),
        )
    }

    pub(crate) fn has_mode(&self) -> bool {
        self.0.contains_key(MODE)
    }

    pub(crate) fn apply(&mut self, name: &str, edit: &SettingChange) -> Result<(), String> {
        let setting = match (table::find(name), edit) {
            (Some(setting), _) => setting,
            (None, SettingChange::Delete) => return Ok(()),
            (None, _) => return Err(format!("unknown topic setting: {name}")),
        };

        let current = self
            .0
            .get(name)
            .map(String::as_str)
            .or(setting.default)
            .unwrap_or_default();
        let text = match edit {
            SettingChange::Delete => {
                self.0.remove(name);
                return Ok(());
            }
            SettingChange::Set(text) => text.to_string(),
            _ if !setting.kind.is_list() => {
                return Err(format!(
                    "{name} is not a list, so it can only be set or deleted"
                ));
            }
            SettingChange::Append(text) => format!("{current},{text}"),
            SettingChange::Subtract(text) => {
                let removed: HashSet<&str> = items(text).collect();
                let kept: Vec<&str> = items(current).filter(|it| !removed.contains(it)).collect();
                kept.join(",")
            }
        };

        self.0.insert(setting.name, setting.parse(&text)?);
        Ok(())
    }

    /// Writes the settings that differ from `before` into a topic's configuration.
    pub(crate) fn store(
        &self,
        before: &Self,
        mut configuration: TopicConfiguration,
    ) -> Result<TopicConfiguration, String> {
        let number = |name: &str| self.0.get(name).and_then(|text| text.parse::<i64>().ok());
        if number(COMPACTION_DEADLINE).is_some_and(|max| Some(max) < number(COMPACTION_LAG)) {
            return Err(format!(
                "{COMPACTION_LAG} must not exceed {COMPACTION_DEADLINE}"
            ));
        }
        let differs = |name: &str| self.0.get(name) != before.0.get(name);
        let cleanup_differs = CLEANUP.into_iter().any(differs);
        for Setting { name, .. } in SETTINGS {
            if differs(name) || cleanup_differs && CLEANUP.contains(name) {
                match self.store_field(name, &mut configuration) {
                    Some(text) => configuration
                        .properties
                        .insert((*name).to_owned(), text.to_owned()),
                    None => configuration.properties.remove(*name),
                };
            }
        }
        Ok(configuration)
    }

    /// Stores a setting in Hark's field, if there is one. Returns the text that must be kept as a property.
    fn store_field(&self, name: &str, configuration: &mut TopicConfiguration) -> Option<&str> {
        let text = self.0.get(name).map(String::as_str);
        let policy = self.0.get(CLEANUP_POLICY).map_or("delete", String::as_str);

        match name {
            MODE => {
                configuration.mode = if text == Some("gossip") {
                    Mode::Gossip
                } else {
                    Mode::Leader
                };
                None
            }
            POLICY => {
                configuration.properties.remove(RETENTION_POLICY);
                let policy = text.filter(|it| *it == CONSUMED);
                configuration
                    .properties
                    .extend(policy.map(|it| (RETENTION_POLICY.to_owned(), it.to_owned())));
                None
            }
            MIN_ISR => {
                configuration.in_sync_min = text.map(|text| text.parse().unwrap_or(u16::MAX));
                text.filter(|_| configuration.in_sync_min == Some(u16::MAX))
            }
            CLEANUP_POLICY => {
                configuration.is_compacted = policy.contains("compact");
                text
            }
            RETENTION_MS | RETENTION_BYTES if !policy.contains("delete") => {
                set_field(&mut configuration.settings, name, Some(UNLIMITED));
                text
            }
            RETENTION_MS | RETENTION_BYTES | SEGMENT_BYTES | MAX_MESSAGE_BYTES => {
                let value = text.map(|text| field_value(name, text));
                set_field(&mut configuration.settings, name, value);
                text.filter(|text| value.map(shown).as_deref() != Some(*text))
            }
            _ => text,
        }
    }
}

/// Returns the `cleanup.policy` to show, or `None` for the default. Prefers the text that the client set (`stored`),
/// unless it no longer matches `is_compacted` and `deletes`.
fn policy(stored: Option<String>, is_compacted: bool, deletes: bool) -> Option<String> {
    let holds =
        |it: &String| (it.contains("compact"), it.contains("delete")) == (is_compacted, deletes);
    let derived = || if deletes { "compact,delete" } else { "compact" }.to_owned();
    stored.filter(holds).or_else(|| is_compacted.then(derived))
}

fn field(settings: &TopicSettings, name: &str) -> Option<u64> {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    match name {
        RETENTION_MS => settings.retention.map(millis),
        RETENTION_BYTES => settings.retention_bytes,
        SEGMENT_BYTES => settings.segment_bytes,
        MAX_MESSAGE_BYTES => settings.max_message_bytes.map(|bytes| bytes as u64),
        _ => None,
    }
}

fn set_field(settings: &mut TopicSettings, name: &str, value: Option<u64>) {
    match name {
        RETENTION_MS => settings.retention = value.map(Duration::from_millis),
        RETENTION_BYTES => settings.retention_bytes = value,
        SEGMENT_BYTES => settings.segment_bytes = value,
        _ => settings.max_message_bytes = value.and_then(|bytes| bytes.try_into().ok()),
    }
}

/// Returns the nearest value that Hark's field can hold. A negative number means no limit.
fn field_value(name: &str, text: &str) -> u64 {
    let value = text
        .parse()
        .map_or(UNLIMITED, |value: u64| value.min(UNLIMITED));
    match name {
        RETENTION_MS => value.max(1),
        SEGMENT_BYTES => value.clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX),
        MAX_MESSAGE_BYTES => value.clamp(MESSAGE_BYTES_LIMIT_MIN as u64, BATCH_BYTES_MAX as u64),
        _ => value,
    }
}

fn shown(value: u64) -> String {
    match i64::try_from(value) {
        Ok(number) if value != UNLIMITED => number.to_string(),
        _ => "-1".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn edit() -> impl Strategy<Value = (&'static str, SettingChange)> {
        let all: Vec<_> = SETTINGS.iter().map(|setting| setting.name).collect();
        let name = prop_oneof![select(all), select(&CLEANUP[..]), select(&CLEANUP[..])];
        let usual = [
            "",
            "-1",
            "-7",
            "0",
            "14",
            "70000",
            "9223372036854775807",
            "compact",
            "delete",
            "gossip",
            " TRUE",
        ];
        let usual = || select(usual.to_vec()).prop_map(StrBytes::from_static_str);
        let edit = prop_oneof![
            4 => usual().prop_map(SettingChange::Set),
            1 => ".{0,8}".prop_map(|text| SettingChange::Set(text.into())),
            1 => usual().prop_map(SettingChange::Append),
            1 => usual().prop_map(SettingChange::Subtract),
            1 => Just(SettingChange::Delete),
        ];
        (name, edit)
    }

    proptest! {
        #[test]
        fn settings_read_back_as_they_were_written(edits in vec(edit(), 0..40), has_default in any::<bool>()) {
            let mut topic = ConfiguredTopic {
                id: None,
                partitions: 1,
                replication_factor: 1,
                configuration: TopicConfiguration::default(),
                defaults: TopicSettings { retention: has_default.then_some(Duration::from_secs(1)), ..TopicSettings::default() },
            };
            for (name, edit) in edits {
                let before = Overrides::of(&topic);
                let mut after = before.clone();
                let stored = after.apply(name, &edit).and_then(|()| after.store(&before, topic.configuration.clone()));
                let Ok(stored) = stored else { continue };
                topic.configuration = stored;
                prop_assert!(broker::check_settings(&topic.configuration.settings).is_ok());
                if after.0.get(CLEANUP_POLICY).is_some_and(|it| !it.contains("delete")) {
                    prop_assert_eq!((topic.effective().retention, topic.effective().retention_bytes), (None, None));
                }
                prop_assert_eq!(Overrides::of(&topic), after);
            }
        }
    }
}
