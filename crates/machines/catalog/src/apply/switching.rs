//! Commands that replace a topic by a successor with another mode or partition count.

use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::iter::once;

use links::prelude::*;
use model::{LeaderEpoch, Mode, NodeId, Offset, PartitionId, PartitionIndex, Timestamp, TopicId};

use super::topics::{NewTopic, Placement};
use crate::succession::predecessor_name;
use crate::{
    Catalog, CommandOutcome, FinalOffset, Refusal, SuccessorLink, Topic, VERSION_OF_DENSE_OFFSETS,
};

const VERSION_OF_SWITCHING: u8 = 4;

const VERSION_OF_REPARTITIONING: u8 = 7;

#[derive(Debug, Clone, Copy)]
pub(super) struct Successor<'a> {
    pub(super) id: TopicId,
    pub(super) mode: Mode,
    pub(super) places: &'a [Vec<NodeId>],
    pub(super) at: Timestamp,
}

impl Catalog {
    pub(super) fn switch_mode(
        &mut self,
        id: TopicId,
        next: Successor<'_>,
    ) -> Result<CommandOutcome, Refusal> {
        // The topic already has a successor. The command succeeds only if it is a retry of the command that created
        // that successor.
        if let Some(after) = self.succession(id) {
            let successor = self.topic_by_id(after.next).filter(|it| it.id == next.id);
            return successor.map_or(Err(Refusal::Stale), |it| {
                Ok(CommandOutcome::Topic(Arc::clone(it)))
            });
        }

        let topic = self.topic_by_id(id).cloned().ok_or(Refusal::UnknownTopic)?;
        if topic.name.is_internal() {
            return Err(Refusal::UnknownTopic);
        }

        let is_repartitioned = self.version >= VERSION_OF_REPARTITIONING
            && next.mode == Mode::Leader
            && next.places.len() != topic.partitions.len();
        // A restore stores the origin logs of a gossip topic as partitions. So while a topic is being restored, a
        // successor may have the same mode and partition count as its predecessor.
        if topic.mode == next.mode && !is_repartitioned && self.restoring(id).is_none() {
            return Ok(CommandOutcome::Topic(topic));
        }
        if self.version < VERSION_OF_SWITCHING {
            return Err(Refusal::Mode);
        }

        // Work on a copy, so that a refusal leaves the catalog unchanged.
        let mut after = self.clone();
        after.retire(&topic, next.id, next.at)?;
        let copies = self.replication_of(id);
        let made = after.create(&NewTopic {
            id: next.id,
            name: &topic.name,
            partitions: u32::try_from(next.places.len()).unwrap_or(u32::MAX),
            copies: 1,
            mode: next.mode,
            settings: &topic.settings,
            created: next.at,
            places: Placement::Explicit(next.places),
            fixed: copies.copies,
        })?;

        if self.is_compacted(id) {
            after.compacted.insert_mut(next.id);
        }
        if self.is_signed(id) {
            after.signed.insert_mut(next.id);
        }
        let properties = after.properties.take(id);
        after.properties.put(next.id, properties);

        *self = after;
        Ok(made)
    }

    /// Renames a superseded topic, which frees its name, and records its successor.
    fn retire(&mut self, topic: &Topic, next: TopicId, since: Timestamp) -> Result<(), Refusal> {
        let invalid = || Refusal::Invalid("the topic cannot be renamed".to_string());
        let name = predecessor_name(topic.id).ok_or_else(invalid)?;
        let partitions = match topic.mode {
            // The cast is safe: the length is at most PARTITIONS_PER_TOPIC_MAX.
            Mode::Leader => topic.partitions.len() as u32,
            Mode::Gossip => self.next_slot,
        };

        self.topics.remove_mut(topic.name.as_str());
        let succession = SuccessorLink {
            next,
            since,
            partitions,
            ends: Vec::new(),
        };
        self.successions.insert_mut(topic.id, Arc::new(succession));
        self.preceded.insert_mut(next, topic.id);
        if self.version >= VERSION_OF_DENSE_OFFSETS {
            self.jumps.insert_mut(topic.id, Arc::default());
        }

        self.put_topic(Topic {
            name,
            // Use the next revision, which the catalog reaches when the caller creates the successor.
            changed: self.revision.saturating_add(1),
            ..topic.clone()
        });
        Ok(())
    }

    /// Records the final end offset of a partition of a superseded topic, as reported by the leader of `leader_epoch`.
    pub(super) fn close_partition(
        &mut self,
        PartitionId { topic, index }: PartitionId,
        leader_epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<CommandOutcome, Refusal> {
        let end = FinalOffset {
            partition: index,
            leader_epoch,
            end,
            is_proven: true,
        };
        self.close_partitions(topic, &[end])?;
        let closed = self.succession(topic).and_then(|it| it.stored_end(index));
        closed.map(|_| CommandOutcome::Done).ok_or(Refusal::Stale)
    }

    pub(super) fn close_partitions(
        &mut self,
        id: TopicId,
        ends: &[FinalOffset],
    ) -> Result<CommandOutcome, Refusal> {
        let topic = self.topic_by_id(id).cloned().ok_or(Refusal::UnknownTopic)?;
        let mut after = SuccessorLink::clone(self.succession(id).ok_or(Refusal::Stale)?);
        if ends.iter().any(|it| it.partition.0 >= after.partitions) {
            return Err(Refusal::UnknownTopic);
        }

        let closed = after.ends.len();
        let mut unproven = Vec::new();
        for end in ends {
            let state = topic.partition(end.partition);
            let position = after
                .ends
                .binary_search_by_key(&end.partition, |(index, _)| *index);
            if let Err(at) = position
                && state.is_none_or(|state| state.leader_epoch == end.leader_epoch)
            {
                after.ends.insert(at, (end.partition, end.end));
                unproven.extend((!end.is_proven).then_some(end.partition));
            }
        }

        if after.ends.len() > closed {
            self.successions.insert_mut(id, Arc::new(after));
            self.add_jumps(id, unproven);
            self.touch_links_from(id);
        }
        Ok(CommandOutcome::Done)
    }

    pub(super) fn jump_offsets(
        &mut self,
        topic: TopicId,
        partitions: &[PartitionIndex],
    ) -> Result<CommandOutcome, Refusal> {
        let predecessor = *self.preceded.get(&topic).ok_or(Refusal::UnknownTopic)?;
        let mut waiting = partitions.to_vec();
        waiting.retain(|&index| self.awaits_start(PartitionId { topic, index }));
        if !waiting.is_empty() {
            self.add_jumps(predecessor, waiting);
            self.touch_links_from(predecessor);
        }
        Ok(CommandOutcome::Done)
    }

    fn add_jumps(&mut self, predecessor: TopicId, partitions: Vec<PartitionIndex>) {
        if let Some(jumps) = self.jumps.get_mut(&predecessor) {
            Arc::make_mut(jumps).extend(partitions);
        }
    }

    /// Increments the revision, and marks the superseded topic `id` as changed.
    ///
    /// Also marks the later topics of its chain that continue their predecessor's offsets, because their start offsets
    /// may have become known.
    fn touch_links_from(&mut self, id: TopicId) {
        let changed = self.changed();
        let dependent = self.after(id).filter(|it| {
            self.preceded
                .get(it)
                .is_some_and(|it| self.is_continued(*it))
        });
        let links = once(id)
            .chain(dependent)
            .filter_map(|it| self.topic_by_id(it).cloned());
        for link in Vec::from_iter(links) {
            self.put_topic(Topic {
                changed,
                ..Topic::clone(&link)
            });
        }
    }
}
