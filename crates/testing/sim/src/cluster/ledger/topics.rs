//! Checks catalog transitions that affect topics and replica placement.

use catalog::{Catalog, Command, NodeState, PartitionState};
use model::{NodeId, PartitionId};
use sorted::SortedMap;

use super::super::check::{M2, M8, M9};
use super::{CatalogTransition, Ledger};
use crate::Violation;
use crate::check::ensure;

impl Ledger {
    pub(super) fn m2_topics_are_used_once(
        &mut self,
        step: &CatalogTransition<'_>,
    ) -> Result<(), Violation> {
        for topic in step.after.topics() {
            let is_new = step.before.topic_by_id(topic.id).is_none();
            ensure(!is_new || !self.topics.contains_key(&topic.id), M2, || {
                format!("topic id {} was reused", topic.id)
            })?;
            let name = self
                .topics
                .entry(topic.id)
                .or_insert_with(|| topic.name.clone());
            ensure(*name == topic.name, M2, || {
                format!(
                    "topic {} was called {name}, and is {} now",
                    topic.id, topic.name
                )
            })?;
        }
        for topic in step.before.topics() {
            if step.after.topic_by_id(topic.id).is_none() {
                self.deleted.insert(topic.id);
            }
        }
        let forgotten = self.deleted.iter().find(|id| !step.after.is_deleted(**id));
        ensure(forgotten.is_none(), M2, || {
            format!("the catalog forgot the deletion of {forgotten:?}")
        })
    }
}

/// Checks M8: new replicas go only to eligible nodes and are spread evenly.
pub(super) fn m8_placement_is_valid(step: &CatalogTransition<'_>) -> Result<(), Violation> {
    let is_explicit = matches!(
        step.command,
        Command::CreateTopic {
            preferred_leader: Some(_),
            ..
        }
    );
    let mut fit = fit_for_partitions(step.before);
    fit.retain(|id| step.after.node(*id).is_some());
    let mut given: SortedMap<NodeId, usize> = SortedMap::new();
    for (topic, index, state) in step.after.partitions() {
        let id = PartitionId {
            topic: topic.id,
            index,
        };
        let before = step.before.partition(id);
        let was_there = |node| before.is_some_and(|before| before.is_held_by(node));
        for node in state.replicas.iter().filter(|node| !was_there(**node)) {
            *given.entry(*node).or_default() += 1;
        }
    }
    let unfit = given.keys().find(|node| !fit.contains(node));
    ensure(is_explicit || unfit.is_none(), M8, || {
        format!("{unfit:?} was given a partition, and only {fit:?} may be")
    })?;
    let total: usize = given.values().sum();
    let most = given.values().max().copied().unwrap_or_default();
    let share = total.div_ceil(fit.len().max(1));
    ensure(is_explicit || most <= share, M8, || {
        format!("of {total} partitions one node was given {most}: {given:?}")
    })
}

fn fit_for_partitions(catalog: &Catalog) -> Vec<NodeId> {
    let nodes = catalog.nodes();
    let fit =
        nodes.filter(|node| node.state == NodeState::Active && !node.fenced && !node.awaits_disk);
    fit.map(|node| node.id).collect()
}

/// Checks that a partition changes only if the command expects its current epoch (M9), and that epochs increase.
pub(super) fn m9_changes_match_expected_epoch(
    step: &CatalogTransition<'_>,
) -> Result<(), Violation> {
    for (topic, index, after) in step.after.partitions() {
        let id = PartitionId {
            topic: topic.id,
            index,
        };
        let Some(before) = step.before.partition(id).filter(|before| *before != after) else {
            continue;
        };
        check_change(before, after).map_err(|violation| violation.at(id))?;
        if let Command::AlterPartition { expected_epoch, .. } = step.command {
            ensure(before.epoch == *expected_epoch, M9, || {
                format!(
                    "{id} was at {}, but the command expected {expected_epoch}",
                    before.epoch
                )
            })?;
        }
    }
    Ok(())
}

fn check_change(before: &PartitionState, after: &PartitionState) -> Result<(), Violation> {
    ensure(after.epoch == before.epoch + 1, M9, || {
        format!("epoch {} is followed by {}", before.epoch, after.epoch)
    })?;
    let leader_changes = before.leader != after.leader;
    ensure(
        !leader_changes || after.leader_epoch > before.leader_epoch,
        M9,
        || format!("two leaders of one epoch: {before:?}, {after:?}"),
    )?;
    let in_isr = after
        .leader
        .is_none_or(|leader| after.isr.contains(&leader));
    let kept = after.isr.iter().all(|node| after.is_held_by(*node));
    ensure(in_isr && kept && !after.isr.is_empty(), M9, || {
        format!("invalid partition state: {after:?}")
    })
}
