//! Creates the topics of a backup, which stay hidden until they are complete.
//!
//! The saved topic and each of its predecessors (its *links*) are recreated in leader mode, with the same partitions
//! and offsets. The origin logs of a gossip link become partitions too, because their nodes need not exist in this
//! cluster. A topic in gossip mode then gets an empty successor in that mode.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use archive::contents::{SavedChainLink, SavedTopic};
use broker_access::Permit;
use broker_api::error::{Outage, TopicError};
use broker_api::{STAMP, TopicKind};
use broker_partitions::topic::Topic;
use broker_remote::version::VERSION_OF_STAMPS;
use catalog::{
    Catalog, Command, FINAL_OFFSETS_MAX, FinalOffset, MQTT_CLAIM_PROPERTY, OWN_PROPERTY_PREFIX,
    Properties, RESTORED_PROPERTY, RESTORING_PROPERTY, ReplicationChanges, ReplicationSettings,
    TopicDefinition, VERSION_OF_DENSE_OFFSETS, VERSION_OF_MQTT,
};
use links::prelude::*;
use model::{
    Mode, OFFSETS_PER_EPOCH, Offset, OriginEpoch, PartitionIndex, Timestamp, TopicId, TopicName,
};

use super::Topics;
use super::change::{refused, updating};
use super::companion::convert_to_companion;
use super::switch::later_than_all;

impl Topics {
    /// Returns the id of the hidden topic that has this name.
    pub fn being_restored(&self, name: &TopicName) -> Option<TopicId> {
        let catalog = self.node.catalog();
        let id = catalog.topic(name)?.id;
        catalog.restoring(id).map(|_| id)
    }

    /// Describes a topic's configuration and its predecessors for a backup. The descriptions of the logs are left
    /// empty, for the caller to fill in.
    pub fn to_saved(&self, topic: &Arc<Topic>) -> SavedTopic {
        let catalog = self.node.catalog();
        let chain = self.chain(topic);
        let links = chain.links().iter().map(|link| SavedChainLink {
            id: link.id,
            mode: link.mode(),
            created: link.created,
            initial_partitions: catalog.initial_partitions(link.id),
            logs: vec![Default::default(); chain.partitions_in(link) as usize],
        });

        let mut properties = public_properties(&catalog, topic.id);
        for (name, value) in catalog.properties_of(topic.id) {
            if name.starts_with(catalog::FAILED_SOURCE_PREFIX) || name == STAMP {
                properties.insert(name.clone(), value.clone());
            }
        }
        if let Some(filter) = catalog.mqtt_claim_of(topic.id) {
            properties.insert(MQTT_CLAIM_PROPERTY.into(), filter.to_string());
        }

        SavedTopic {
            name: topic.name.clone(),
            settings: topic.agreed().settings.clone(),
            replication: catalog.replication_of(topic.id),
            is_compacted: catalog.is_compacted(topic.id),
            is_signed: catalog.is_signed(topic.id),
            properties: properties.into_iter().collect(),
            links: links.collect(),
        }
    }

    /// Creates a saved topic and its predecessors, hidden from clients. If an earlier restore from the same backup was
    /// interrupted, creates only the missing ones.
    ///
    /// Returns their ids, oldest first, and the replication settings, which are lowered to what this cluster can hold.
    pub async fn begin_restore(
        &self,
        saved: &SavedTopic,
        backup: &str,
        permit: Permit<'_>,
    ) -> Result<(Vec<TopicId>, ReplicationSettings), TopicError> {
        let name = &saved.name;
        if name.is_internal() {
            return Err(TopicError::Reserved);
        }

        self.remote
            .require_version(VERSION_OF_DENSE_OFFSETS)
            .await?;
        if (saved.properties.iter()).any(|(name, _)| name == MQTT_CLAIM_PROPERTY) {
            self.remote.require_version(VERSION_OF_MQTT).await?;
        }
        if saved.properties.iter().any(|(name, _)| name == STAMP) {
            self.remote.require_version(VERSION_OF_STAMPS).await?;
        }

        self.refresh().await?;
        let replication = self.fitted(saved.replication);
        if saved.links.last().is_some_and(|it| it.mode == Mode::Gossip) {
            self.create_subscriptions_topic().await?;
        }

        // Each round derives one command from the catalog, so an interrupted restore continues where it stopped.
        loop {
            let catalog = self.node.catalog();
            let mut links = Vec::new();
            if let Some(current) = catalog.topic(name) {
                if catalog.restoring(current.id) != Some(backup) {
                    return Err(TopicError::Exists(name.into()));
                }
                links = catalog.before(current.id);
                links.push(current.id);
            }

            let Some(command) = self.next_step(&catalog, saved, backup, replication, &links)?
            else {
                let failure = links.iter().find_map(|id| self.applied.failure(*id));
                return failure.map_or(Ok((links, replication)), Err);
            };

            if let Command::DefineTopic(new) = &command
                && saved.is_signed
            {
                let sign = Command::Sign {
                    id: new.id,
                    is_on: true,
                };
                self.agree(name, sign, permit).await?;
            }
            self.agree(name, command, permit).await?;
        }
    }

    /// Makes a restored topic visible. Does nothing if it is visible already.
    pub async fn finish_restore(&self, id: TopicId) -> Result<(), TopicError> {
        let catalog = self.node.catalog();
        let topic = catalog.topic_by_id(id);
        let topic = topic.ok_or(TopicError::Unknown(broker_api::error::TopicRef::Id(id)))?;
        if catalog.restoring(id).is_none() {
            return Ok(());
        }
        let now = self.node.time().as_millis().to_string();
        let properties = vec![
            (RESTORING_PROPERTY.into(), None),
            (RESTORED_PROPERTY.into(), Some(now)),
        ];
        let command = updating(id, ReplicationChanges::default(), properties);
        self.agree(&topic.name, command, Permit::Node).await?;
        Ok(())
    }

    /// Returns the next command that restores the topic, or `None` once it is complete. `links` has the ids of the
    /// topics that this restore has created so far, oldest first.
    fn next_step(
        &self,
        catalog: &Catalog,
        saved: &SavedTopic,
        backup: &str,
        replication: ReplicationSettings,
        links: &[TopicId],
    ) -> Result<Option<Command>, TopicError> {
        let places = |id: TopicId, partitions: Range<u32>| {
            let places = catalog.preview_range(id, partitions, self.placeable(replication.copies));
            places.map_err(|refusal| refused(refusal.into(), &saved.name))
        };
        let next = self.new_topic_id();
        let missing = saved.links.get(links.len());

        let Some(current) = links.last().and_then(|id| catalog.topic_by_id(*id)) else {
            let first = missing.ok_or(TopicError::Unavailable(Outage::CatalogBehind))?;
            let places = places(next, 0..initial_partitions(first))?;
            let mut properties = Properties::from_iter(saved.properties.iter().cloned());
            properties.insert(RESTORING_PROPERTY.into(), backup.into());
            let now = self.node.time().as_millis().to_string();
            properties.insert(RESTORED_PROPERTY.into(), now);

            let mut settings = saved.settings.clone();
            let becomes_companion = !saved.is_compacted && self.is_companion(&saved.name);
            if becomes_companion {
                TopicKind::of(true, saved.is_signed)?;
                convert_to_companion(&mut settings, &mut properties);
            }

            return Ok(Some(Command::DefineTopic(Box::new(TopicDefinition {
                id: next,
                name: saved.name.clone(),
                places,
                mode: Mode::Leader,
                created: first.created,
                settings,
                replication: ReplicationSettings {
                    in_sync_min: None,
                    ..replication
                },
                is_compacted: saved.is_compacted || becomes_companion,
                properties,
            }))));
        };

        if let Some(command) = close_predecessor(catalog, saved, links) {
            return Ok(Some(command));
        }

        let Some(link) = saved.links.get(links.len() - 1) else {
            return Ok(None);
        };
        let id = current.id;
        let first = current.partitions.len() as u32;
        let count = link.logs.len() as u32;

        let switch = |mode, places, at| Command::SwitchMode {
            id,
            next,
            mode,
            places,
            at,
        };
        Ok(match missing {
            _ if first < count => Some(Command::AddPartitions {
                id,
                first,
                places: places(id, first..count)?,
            }),
            Some(link) => Some(switch(
                Mode::Leader,
                places(next, 0..initial_partitions(link))?,
                link.created,
            )),
            None if link.mode == Mode::Gossip => {
                let at = later_than_offsets(link, later_than_all(link.created, self.node.time()));
                Some(switch(Mode::Gossip, Vec::new(), at))
            }
            None => {
                (catalog.replication_of(id).in_sync_min != replication.in_sync_min).then(|| {
                    let changes = ReplicationChanges {
                        copies: None,
                        in_sync_min: Some(replication.in_sync_min),
                    };
                    Command::ConfigureReplication { id, changes }
                })
            }
        })
    }

    fn fitted(&self, saved: ReplicationSettings) -> ReplicationSettings {
        let most = self.in_sync_max(saved.copies);
        ReplicationSettings {
            copies: saved.copies.map(|_| most),
            in_sync_min: saved.in_sync_min.map(|it| it.min(most)),
        }
    }
}

/// Returns a command that closes partitions of the second newest topic in `links` at their saved end offsets. The
/// newest topic then knows its start offsets before its records are restored.
fn close_predecessor(catalog: &Catalog, saved: &SavedTopic, links: &[TopicId]) -> Option<Command> {
    let position = links.len().checked_sub(2)?;
    let topic = catalog.topic_by_id(*links.get(position)?)?;
    let succession = catalog.succession(topic.id)?;
    let jump_offset = catalog.topic_by_id(succession.next)?.jump_offset();
    let (link, later) = saved.links.get(position..)?.split_first()?;
    let logs = (0..).map(PartitionIndex).zip(&link.logs);
    let open = logs.filter(|(index, _)| succession.stored_end(*index).is_none());
    let ends = open.filter_map(|(index, log)| {
        let next = later.iter().find_map(|it| it.logs.get(index.0 as usize));
        Some(FinalOffset {
            partition: index,
            leader_epoch: topic.partition(index)?.leader_epoch,
            end: log.end,
            is_proven: next.is_none_or(|next| next.start < jump_offset),
        })
    });
    let ends = Vec::from_iter(ends.take(FINAL_OFFSETS_MAX));
    (!ends.is_empty()).then_some(Command::ClosePartitions {
        topic: topic.id,
        ends,
    })
}

/// Returns a topic's properties without Hark's own, such as the marks of a restore.
pub(crate) fn public_properties(catalog: &Catalog, topic: TopicId) -> Properties {
    let mut properties = catalog.properties_of(topic).clone();
    properties.retain(|name, _| !name.starts_with(OWN_PROPERTY_PREFIX));
    properties
}

/// Returns the partition count with which a saved topic or predecessor is created.
///
/// One that was in gossip mode is created with one partition and then grown. The catalog then records that a key may be
/// in any of its partitions, as it may be in any origin log.
fn initial_partitions(link: &SavedChainLink) -> u32 {
    let count = link.logs.len() as u32;
    match link.mode {
        Mode::Leader => link
            .initial_partitions
            .map_or(count, |it| it.clamp(1, count)),
        Mode::Gossip => 1,
    }
}

/// Returns `at`, moved forward if necessary so that the jump offset of a successor created at that time is not below
/// the end offsets of `link`. This matters if this cluster's clock is behind.
fn later_than_offsets(link: &SavedChainLink, at: Timestamp) -> Timestamp {
    let ends = link.logs.iter().map(|log| log.end);
    let end = ends.max().unwrap_or_default();
    let lacking = end.since(OriginEpoch::after(Offset::ZERO, at).first_offset());
    at.after(Duration::from_secs(lacking.div_ceil(OFFSETS_PER_EPOCH)))
}
