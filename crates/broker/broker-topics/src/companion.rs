//! Creates and deletes the companion of a topic, which holds its retained MQTT messages.
//!
//! A companion's id derives from its topic's, and the catalog never reuses an id. A deletion uses up the next one, so the catalog
//! refuses the companion of a node that has not learned of the deletion yet.

use std::sync::Arc;

use broker_access::Permit;
use broker_api::error::TopicError;
use broker_api::{NewTopic, Properties};
use broker_partitions::topic::Topic;
use broker_remote::version::VERSION_OF_PROVISIONAL_TOPICS;
use catalog::{Catalog, Command};
use model::{TopicId, TopicName, mix};
use wire::mqtt::{DEFAULT_TOPIC, RETAINED_SUFFIX};

use super::Topics;

impl Topics {
    pub async fn find_companion(&self, name: &TopicName) -> Result<Option<Arc<Topic>>, TopicError> {
        if !self.serves_mqtt(name) {
            return Ok(None);
        }
        self.refresh().await?;
        let companion = format!("{name}{RETAINED_SUFFIX}").parse().ok();
        Ok(companion.and_then(|it| self.by_name(&it)))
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
        let companion = self.find_companion(name).await?.map(|it| it.id);
        for id in companion.into_iter().chain([topic]) {
            self.agree(name, Command::DeleteTopic { id }, permit)
                .await?;
        }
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
