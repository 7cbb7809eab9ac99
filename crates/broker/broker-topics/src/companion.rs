//! Creates, repairs and deletes the companion of a topic, which holds its retained MQTT messages.
//!
//! A companion's id derives from its topic's, and the catalog never reuses an id. A deletion uses up the next one, so the catalog
//! refuses the companion of a node that has not learned of the deletion yet.

use std::sync::Arc;
use std::time::Duration;

use broker_access::Permit;
use broker_api::error::{InvalidSetting, TopicError};
use broker_api::{ConfiguredTopic, NewTopic, Properties, TopicKind, TopicSettings, UNLIMITED};
use broker_partitions::topic::Topic;
use broker_remote::version::VERSION_OF_PROVISIONAL_TOPICS;
use catalog::{Catalog, Command, RETENTION_POLICY};
use model::limits::BATCH_BYTES_MAX;
use model::{TopicId, TopicName, mix};
use wire::mqtt::{DEFAULT_TOPIC, RETAINED_SUFFIX};

use super::Topics;

/// Small, because compaction leaves the newest segment alone.
const SEGMENT_BYTES: u64 = 8 << 20;

impl Topics {
    pub async fn find_companion(&self, name: &TopicName) -> Result<Option<Arc<Topic>>, TopicError> {
        if !self.serves_mqtt(name) {
            return Ok(None);
        }
        self.refresh().await?;
        Ok(self.companion_by_name(name))
    }

    /// Fails if the topic is deleted first.
    pub async fn create_companion(&self, topic: &Topic, new: NewTopic) -> Result<(), TopicError> {
        let catalog = self.node.catalog();
        if catalog.is_deleted(topic.id) {
            return Err(TopicError::Unknown((&topic.name).into()));
        }
        let (_, id) = companion_ids(&catalog, topic.id);
        let created = self.create_with(id, new, Properties::new(), &[], Permit::Node);
        created.await.map(drop)
    }

    /// Makes a companion of an ordinary topic that has a companion's name. An earlier release, or a node without a majority, may have
    /// created it.
    pub async fn repair_companion(&self, companion: &Topic) -> Result<(), TopicError> {
        if self.node.catalog().is_compacted(companion.id) {
            return Ok(());
        }

        let edit = |topic: &ConfiguredTopic| {
            let mut configuration = topic.configuration.clone();
            configuration.is_compacted = true;
            configuration.properties.remove(RETENTION_POLICY);
            fill_in_defaults(&mut configuration.settings);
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

    /// Refuses a claim for a topic whose companion's name belongs to an ordinary topic, because compaction would delete its messages.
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

    pub(super) fn is_companion(&self, name: &TopicName) -> bool {
        let topic = name.as_str().strip_suffix(RETAINED_SUFFIX);
        let topic = topic.and_then(|it| it.parse().ok());
        topic.is_some_and(|it| self.serves_mqtt(&it))
    }

    fn companion_by_name(&self, topic: &TopicName) -> Option<Arc<Topic>> {
        self.by_name(&format!("{topic}{RETAINED_SUFFIX}").parse().ok()?)
    }

    pub(super) fn serves_mqtt(&self, name: &TopicName) -> bool {
        name.as_str() == DEFAULT_TOPIC || self.node.catalog().mqtt_claim_by_name(name).is_some()
    }

    pub(super) async fn delete_with_companion(
        &self,
        name: &TopicName,
        topic: TopicId,
        permit: Permit<'_>,
    ) -> Result<(), TopicError> {
        self.remote
            .require_version(VERSION_OF_PROVISIONAL_TOPICS)
            .await?;
        // The retained messages go first, so that no failure in between leaves them to the next topic of this name.
        // The controller may be changing the companion's mode, and the successor then outlasts the first command.
        for _ in 0..2 {
            if let Some(companion) = self.find_companion(name).await? {
                let delete = Command::DeleteTopic { id: companion.id };
                self.agree(name, delete, permit).await?;
            }
        }
        self.agree(name, Command::DeleteTopic { id: topic }, permit)
            .await?;

        // A client's publish may have created another one meanwhile, or be about to.
        let (last, next) = companion_ids(&self.node.catalog(), topic);
        self.agree(name, Command::DiscardTopic { id: next }, Permit::Node)
            .await?;
        for id in last.into_iter().chain([next]) {
            if !self.node.catalog().is_deleted(id) {
                self.agree(name, Command::DeleteTopic { id }, Permit::Node)
                    .await?;
            }
        }
        Ok(())
    }
}

/// The node's defaults do not apply: a retained message never ages out, and is as large as its topic allows.
fn fill_in_defaults(settings: &mut TopicSettings) {
    let forever = Duration::from_millis(UNLIMITED);
    settings.retention.get_or_insert(forever);
    settings.retention_bytes.get_or_insert(UNLIMITED);
    settings.segment_bytes.get_or_insert(SEGMENT_BYTES);
    settings.max_message_bytes.get_or_insert(BATCH_BYTES_MAX);
}

/// Returns the id of a topic's latest companion, and that of its next one.
fn companion_ids(catalog: &Catalog, topic: TopicId) -> (Option<TopicId>, TopicId) {
    // An edge node may still have a companion that the cluster has lost in a rollback.
    let salt = catalog.rolled_back_at().unwrap_or_default().as_millis();
    let after = |id: TopicId| {
        let bits = u128::from_be_bytes(*id.as_bytes());
        let high = mix((bits >> u64::BITS) as u64 ^ salt.unsigned_abs());
        let low = mix(bits as u64 ^ high).wrapping_add(1);
        TopicId::from_bytes(((u128::from(high) << u64::BITS) | u128::from(low)).to_be_bytes())
    };
    let mut ids = (None, after(topic));
    while catalog.is_id_used(ids.1) {
        ids = (Some(ids.1), after(ids.1));
    }
    ids
}
