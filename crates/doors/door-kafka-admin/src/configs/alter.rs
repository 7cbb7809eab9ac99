//! Changes the settings of resources, for both `AlterConfigs` and `IncrementalAlterConfigs`.

use std::collections::HashSet;

use broker::{ChangeMode, ConfiguredTopic, Operation, Resource};
use door_kafka::error::{KafkaError, invalid_request};
use door_kafka::session::Context;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

use super::topic::{Overrides, SettingChange};
use super::{ResourceKind, check_broker_name, group};
use crate::items::{ItemSequence, distinct, existing_name};

pub(crate) const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The requested changes of one resource.
#[derive(Debug)]
pub(crate) struct ResourceChanges {
    pub(crate) kind: i8,
    pub(crate) name: StrBytes,
    /// The name, operation and value of each change.
    pub(crate) changes: Vec<(StrBytes, i8, Option<StrBytes>)>,
}

/// Whether the settings that a request does not name are kept or reset to their defaults.
#[derive(Debug, Clone, Copy)]
pub(crate) enum OmittedSettings {
    Keep,
    Reset,
}

/// Returns the outcome for each distinct resource.
pub(crate) async fn alter_all(
    cx: &Context,
    alterations: Vec<ResourceChanges>,
    unnamed: OmittedSettings,
    intent: ChangeMode,
) -> Vec<(ResourceChanges, Result<(), KafkaError>)> {
    let mut sequence = ItemSequence::default();
    let mut outcomes = Vec::new();
    for (alteration, unique) in distinct(alterations, |it| (it.kind, it.name.clone())) {
        let outcome = match unique {
            Ok(()) => sequence.run(alter(cx, &alteration, unnamed, intent)).await,
            repeated => repeated,
        };
        outcomes.push((alteration, outcome));
    }
    outcomes
}

async fn alter(
    cx: &Context,
    alteration: &ResourceChanges,
    unnamed: OmittedSettings,
    intent: ChangeMode,
) -> Result<(), KafkaError> {
    let edits = edits(alteration)?;
    let kind = ResourceKind::parse(alteration.kind)?;

    if kind == ResourceKind::Group {
        let resets = matches!(unnamed, OmittedSettings::Reset);
        return group::alter(cx, &alteration.name, &edits, resets, intent).await;
    }

    if kind != ResourceKind::Topic {
        let allowed = cx
            .client()
            .check(Operation::AlterConfigs, Resource::Cluster);
        allowed.map_err(|it| {
            KafkaError::from(it).denied_as(ResponseError::ClusterAuthorizationFailed)
        })?;
        check_broker_name(cx, &alteration.name)?;
        if !edits.is_empty() {
            let why =
                "a node's settings cannot be updated dynamically; restart it with other options";
            return Err(invalid_request(why));
        }
        return Ok(());
    }

    let name = existing_name(&alteration.name)?;
    let edit = Box::new(move |topic: &ConfiguredTopic| {
        let before = Overrides::of(topic);
        let mut after = match unnamed {
            OmittedSettings::Keep => before.clone(),
            OmittedSettings::Reset => before.only_own(),
        };
        edits
            .iter()
            .try_for_each(|(name, edit)| after.apply(name, edit))?;
        after.store(&before, topic.configuration.clone())
    });

    Ok(cx
        .client()
        .update_configuration(&name, edit, intent)
        .await?)
}

fn edits(alteration: &ResourceChanges) -> Result<Vec<(StrBytes, SettingChange)>, KafkaError> {
    let mut edits = Vec::new();
    let mut seen = HashSet::new();
    for (name, operation, value) in &alteration.changes {
        if !seen.insert(name.as_str()) {
            return Err(invalid_request(format!(
                "the request names {name} more than once"
            )));
        }

        let edit = match (*operation, value.clone()) {
            (DELETE, _) => SettingChange::Delete,
            (SET, Some(value)) => SettingChange::Set(value),
            (APPEND, Some(value)) => SettingChange::Append(value),
            (SUBTRACT, Some(value)) => SettingChange::Subtract(value),
            (SET | APPEND | SUBTRACT, None) => {
                return Err(invalid_request(format!(
                    "null value not supported for {name}"
                )));
            }
            _ => {
                return Err(invalid_request(format!(
                    "unknown operation {operation} for {name}"
                )));
            }
        };
        edits.push((name.clone(), edit));
    }
    Ok(edits)
}
