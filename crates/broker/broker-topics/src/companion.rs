//! Creates, repairs and deletes the companion of a topic, which holds its retained MQTT messages.
//!
//! A topic and its companion are normally changed by a single command. While a node of release 0.4.0 is in the cluster,
//! the topic is changed first, and the controller then adjusts the companion to match.

use std::sync::Arc;

use broker_access::Permit;
use broker_api::error::{InvalidSetting, Outage, TopicError};
use broker_api::{ConfiguredTopic, NewTopic, Properties, TopicKind, TopicSettings};
use broker_partitions::topic::Topic;
use broker_remote::version::VERSION_OF_PROVISIONAL_TOPICS;
use catalog::internal::MQTT_SESSIONS_ID;
use catalog::{COMPANION_SETTINGS, Command, RETENTION_POLICY, VERSION_OF_COMPANIONS};
use model::{Mode, TopicId, TopicName};
use wire::mqtt::{DEFAULT_TOPIC, RETAINED_SUFFIX, companion_of};

use super::Topics;

impl Topics {
    pub async fn find_companion(&self, name: &TopicName) -> Result<Option<Arc<Topic>>, TopicError> {
        if !self.serves_mqtt(name) {
            return Ok(None);
        }
        self.refresh().await?;
        Ok(self.companion_by_name(name))
    }

    /// Creates `new` as the companion of `topic`. Fails if `topic` has been deleted in the meantime.
    pub async fn create_companion(&self, topic: &Topic, new: NewTopic) -> Result<(), TopicError> {
        let catalog = self.node.catalog();
        if catalog.is_deleted(topic.id) {
            return Err(TopicError::Unknown((&topic.name).into()));
        }
        let id = catalog.next_companion_id(topic.id);
        let created = self.create_with(id, new, Properties::new(), &[], Permit::Node);
        created.await.map(drop)
    }

    /// Converts an ordinary topic that has a companion's name into a companion. An earlier release, or a node without a
    /// majority, may have created such a topic.
    pub async fn repair_companion(&self, companion: &Topic) -> Result<(), TopicError> {
        if self.node.catalog().is_compacted(companion.id) {
            return Ok(());
        }

        let edit = |topic: &ConfiguredTopic| {
            let mut configuration = topic.configuration.clone();
            configuration.is_compacted = true;
            convert_to_companion(&mut configuration.settings, &mut configuration.properties);
            Ok(configuration)
        };
        let name = &companion.name;
        let plan = self.plan_update(name, Box::new(edit)).await?;
        self.apply_update(name, plan, Permit::Node).await?;
        tracing::info!(topic = %name, "made the topic for retained MQTT messages a compacted one");
        Ok(())
    }

    /// Enables compaction and sets the companion defaults if a new topic has a companion's name.
    pub(super) fn fit_companion(&self, new: &mut NewTopic) -> Result<(), TopicError> {
        if self.is_companion(&new.name) {
            new.kind = TopicKind::of(true, new.kind == TopicKind::Signed)?;
            fill_in_defaults(&mut new.settings);
        }
        Ok(())
    }

    /// Refuses to give the topic `name` an MQTT filter if an uncompacted topic already has the name of its companion.
    /// That topic would become the companion, and compaction would delete its messages.
    pub(super) fn check_companion_name(&self, name: &TopicName) -> Result<(), TopicError> {
        let ordinary = self.companion_by_name(name);
        match ordinary.filter(|it| !self.node.catalog().is_compacted(it.id)) {
            Some(topic) => {
                let taken = InvalidSetting::CompanionNameTaken(Box::new(topic.name.clone()));
                Err(TopicError::Setting(taken))
            }
            None => Ok(()),
        }
    }

    /// Refuses to give a companion a different mode from its topic, because the controller would undo that change.
    pub(super) fn check_companion_mode(
        &self,
        name: &TopicName,
        mode: Mode,
    ) -> Result<(), TopicError> {
        let topic = self
            .owner_of_companion(name)
            .and_then(|it| self.by_name(&it));
        match topic.filter(|it| it.mode() != mode) {
            Some(topic) => {
                let refusal = InvalidSetting::CompanionMode(Box::new(topic.name.clone()));
                Err(TopicError::Setting(refusal))
            }
            None => Ok(()),
        }
    }

    pub(super) fn is_companion(&self, name: &TopicName) -> bool {
        self.owner_of_companion(name).is_some()
    }

    fn owner_of_companion(&self, name: &TopicName) -> Option<TopicName> {
        let topic = name.as_str().strip_suffix(RETAINED_SUFFIX)?.parse().ok();
        topic.filter(|it| self.serves_mqtt(it))
    }

    fn companion_by_name(&self, topic: &TopicName) -> Option<Arc<Topic>> {
        self.by_name(&companion_of(topic)?)
    }

    pub(super) fn serves_mqtt(&self, name: &TopicName) -> bool {
        name.as_str() == DEFAULT_TOPIC || self.node.catalog().mqtt_claim_by_name(name).is_some()
    }

    /// Returns true if a new topic is created together with its companion. This happens only once MQTT is in use, so
    /// that until then a client can create the companion with its own settings.
    pub(super) fn needs_companion(&self, new: &NewTopic, permit: Permit<'_>) -> bool {
        let has_sessions = self.node.catalog().topic_by_id(MQTT_SESSIONS_ID).is_some();
        let is_in_use = has_sessions || matches!(permit, Permit::Node);
        is_in_use && (new.mqtt_filter.is_some() || self.serves_mqtt(&new.name))
    }

    /// Returns true if a single command can change both a topic and its companion. Raises the cluster version to enable
    /// that.
    pub(super) async fn can_change_companion(&self) -> Result<bool, TopicError> {
        match self.remote.require_version(VERSION_OF_COMPANIONS).await {
            Ok(()) => Ok(true),
            Err(TopicError::Unavailable(Outage::OlderRelease(_))) => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn delete_with_companion(
        &self,
        name: &TopicName,
        topic: TopicId,
        permit: Permit<'_>,
    ) -> Result<(), TopicError> {
        let delete = |id| Command::DeleteTopic { id };
        if self.can_change_companion().await? {
            let both = delete(topic).with_companion();
            return self.agree(name, both, permit).await.map(drop);
        }

        // Delete the companion first. Otherwise a failure between the two steps would leave its retained messages to
        // the next topic of this name.
        self.remote
            .require_version(VERSION_OF_PROVISIONAL_TOPICS)
            .await?;
        if let Some(companion) = self.find_companion(name).await? {
            self.agree(name, delete(companion.id), permit).await?;
        }
        self.agree(name, delete(topic), permit).await?;

        // A concurrent publish may be about to create a new companion, or may already have created one.
        let id = self.node.catalog().next_companion_id(topic);
        self.agree(name, Command::DiscardTopic { id }, Permit::Node)
            .await?;
        let orphan = self.companion_by_name(name);
        if let Some(orphan) = orphan.filter(|_| self.by_name(name).is_none()) {
            self.agree(name, delete(orphan.id), Permit::Node).await?;
        }
        Ok(())
    }
}

/// Keeps an ordinary topic that becomes a companion from deleting retained messages, unless its own settings say so.
pub(super) fn convert_to_companion(settings: &mut TopicSettings, properties: &mut Properties) {
    properties.remove(RETENTION_POLICY);
    fill_in_defaults(settings);
}

/// Sets the defaults of a companion. The node's topic defaults do not apply to it.
fn fill_in_defaults(settings: &mut TopicSettings) {
    let defaults = COMPANION_SETTINGS;
    *settings = TopicSettings {
        retention: settings.retention.or(defaults.retention),
        retention_bytes: settings.retention_bytes.or(defaults.retention_bytes),
        segment_bytes: settings.segment_bytes.or(defaults.segment_bytes),
        max_message_bytes: settings.max_message_bytes.or(defaults.max_message_bytes),
    };
}
