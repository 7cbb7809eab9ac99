//! Commands that set a topic's whole configuration at once, and the command that adds partitions in place.

use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

use links::prelude::*;
use model::limits::PARTITIONS_PER_TOPIC_MAX;
use model::{Mode, NodeId, TopicId};

use super::set_membership;
use super::topics::{NewTopic, Placement, initial_state};
use crate::deletions::raise_emptied;
use crate::{
    Catalog, CommandOutcome, EMPTIED_PROPERTY, MQTT_CLAIM_PROPERTY, Refusal, ReplicationSettings,
    Topic, TopicDefinition, TopicUpdate, check_retention_policy,
};

impl Catalog {
    pub(super) fn define_topic(
        &mut self,
        new: &TopicDefinition,
    ) -> Result<CommandOutcome, Refusal> {
        let is_retry = self.topic_by_id(new.id).is_some();
        new.replication.check()?;
        self.check_compaction(new.id, new.is_compacted)?;
        check_retention_policy(&new.properties, new.is_compacted)?;
        self.properties.check(new.id, &new.properties)?;

        // Check the topic's MQTT filter only if the topic is new. If the id or the name is in use, `create` answers the
        // request as a retry or refuses it.
        let is_new = !self.is_id_used(new.id) && self.topic(&new.name).is_none();
        if let Some(filter) = new.properties.get(MQTT_CLAIM_PROPERTY).filter(|_| is_new) {
            self.check_mqtt_claim(&new.name, filter)?;
        }

        let created = self.create(&NewTopic {
            id: new.id,
            name: &new.name,
            partitions: u32::try_from(new.places.len()).unwrap_or(u32::MAX),
            copies: 1,
            mode: new.mode,
            settings: &new.settings,
            created: new.created,
            places: Placement::Explicit(&new.places),
            fixed: new.replication.copies,
        })?;

        if !is_retry {
            self.put_replication(new.id, new.replication);
            set_membership(&mut self.compacted, new.id, new.is_compacted);
            self.properties.put(new.id, new.properties.clone());
        }
        Ok(created)
    }

    pub(super) fn update_topic(&mut self, update: &TopicUpdate) -> Result<CommandOutcome, Refusal> {
        let id = update.id;
        let topic = self.current_topic(id)?;
        let settings = topic.settings.with(&update.settings);
        let replication = self.replication_of(id).with(&update.replication);
        let is_compacted = update.is_compacted.unwrap_or_else(|| self.is_compacted(id));
        let mut properties = self.properties_of(id).clone();
        for (name, value) in &update.properties {
            match value {
                Some(value) if name == EMPTIED_PROPERTY => {
                    let known = properties.get(name).map_or("", |it| it.as_str());
                    properties.insert(name.clone(), raise_emptied(known, value))
                }
                Some(value) => properties.insert(name.clone(), value.clone()),
                None => properties.remove(name),
            };
        }

        if properties.get(MQTT_CLAIM_PROPERTY) != self.properties_of(id).get(MQTT_CLAIM_PROPERTY) {
            let message = "a topic's MQTT filter is fixed at creation";
            return Err(Refusal::Invalid(message.to_string()));
        }
        settings.check()?;
        replication.check()?;
        self.check_compaction(id, is_compacted)?;
        check_retention_policy(&properties, is_compacted)?;
        self.properties.check(id, &properties)?;

        let is_unchanged = settings == topic.settings
            && replication == self.replication_of(id)
            && is_compacted == self.is_compacted(id)
            && properties == *self.properties_of(id);
        if is_unchanged {
            return Ok(CommandOutcome::Topic(topic));
        }

        self.put_replication(id, replication);
        self.properties.put(id, properties);
        for id in self.ids_of(id) {
            set_membership(&mut self.compacted, id, is_compacted);
        }
        Ok(self.put_settings(&topic, settings))
    }

    pub(super) fn add_partitions(
        &mut self,
        id: TopicId,
        first: u32,
        places: &[Vec<NodeId>],
    ) -> Result<CommandOutcome, Refusal> {
        let topic = self.current_topic(id)?;
        let added = u32::try_from(places.len()).unwrap_or(u32::MAX);
        let count = first.saturating_add(added);

        if topic.mode != Mode::Leader || topic.name.is_internal() {
            let message = "only a user topic in leader mode can gain partitions";
            return Err(Refusal::Invalid(message.to_string()));
        }
        if count > PARTITIONS_PER_TOPIC_MAX {
            return Err(Refusal::Partitions(count));
        }

        // A retry finds the partitions already added.
        if topic.partitions.len() == count as usize {
            return Ok(CommandOutcome::Topic(topic));
        }
        if topic.partitions.len() != first as usize {
            return Err(Refusal::Stale);
        }

        self.check_partition_room(added)?;
        places
            .iter()
            .try_for_each(|it| self.check_replica_set(it))?;

        if !self.initial_partitions.contains_key(&id) {
            self.initial_partitions.insert_mut(id, first);
        }
        let mut topic = Topic::clone(&topic);
        let states = places.iter().cloned().map(initial_state).map(Arc::new);
        topic.partitions.extend(states);
        topic.changed = self.changed();
        Ok(CommandOutcome::Topic(self.put_topic(topic)))
    }

    pub(super) fn put_replication(&mut self, id: TopicId, settings: ReplicationSettings) {
        if settings == ReplicationSettings::default() {
            self.copies.remove_mut(&id);
        } else {
            self.copies.insert_mut(id, settings);
        }
    }

    pub(super) fn check_compaction(&self, id: TopicId, is_on: bool) -> Result<(), Refusal> {
        if is_on && self.is_signed(id) {
            let message = "a signed topic cannot be compacted: a compacted batch has no signature";
            return Err(Refusal::Invalid(message.to_string()));
        }
        Ok(())
    }

    /// Returns a topic, unless a successor has replaced it since the command was proposed.
    fn current_topic(&self, id: TopicId) -> Result<Arc<Topic>, Refusal> {
        if self.succession(id).is_some() {
            return Err(Refusal::Stale);
        }
        self.topic_by_id(id).cloned().ok_or(Refusal::UnknownTopic)
    }
}
