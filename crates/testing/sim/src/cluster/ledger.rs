//! Applies each committed command to a reference catalog, and checks the transition by independent rules.

mod nodes;
mod topics;

use catalog::{Catalog, Command, CommandOutcome, RaftId, Refusal};
use model::{BootId, NodeId, Slot, StorageId, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};

use super::check::{M1, M7};
use crate::Violation;
use crate::check::{OrViolate, ensure};

/// Number of commands between encode/decode round trips of the catalog.
const SNAPSHOT_INTERVAL: u64 = 16;

#[derive(Debug, Default)]
pub(super) struct Ledger {
    catalog: Catalog,
    /// A second catalog that is periodically restored from a snapshot. It must always equal `catalog`.
    restored: Catalog,
    commands: u64,
    /// For each boot (one start of a process), the earlier boots on its disk, or on the disk that it was copied from.
    ancestors: SortedMap<BootId, Vec<BootId>>,
    /// The name of every topic ever created.
    topics: SortedMap<TopicId, TopicName>,
    deleted: SortedSet<TopicId>,
    removed: SortedSet<NodeId>,
    /// Disks retired by `ForgetDisk`.
    forgotten: SortedSet<StorageId>,
    /// The disk behind every Raft id ever registered.
    disks: SortedMap<RaftId, StorageId>,
    slots: SortedMap<Slot, NodeId>,
    next_producer_id: u64,
}

pub(super) struct CatalogTransition<'a> {
    pub(super) before: &'a Catalog,
    pub(super) command: &'a Command,
    pub(super) after: &'a Catalog,
    pub(super) answer: &'a Result<CommandOutcome, Refusal>,
}

impl Ledger {
    pub(super) const fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Records a boot, and adds it to the boots of its disk.
    pub(super) fn note_start(&mut self, boot: BootId, boots_of_disk: &mut Vec<BootId>) {
        self.ancestors.insert(boot, boots_of_disk.clone());
        boots_of_disk.push(boot);
    }

    pub(super) fn apply(
        &mut self,
        command: &Command,
    ) -> Result<Result<CommandOutcome, Refusal>, Violation> {
        let before = self.catalog.clone();
        let answer = self.catalog.apply(command);
        let after = self.catalog.clone();
        let step = CatalogTransition {
            before: &before,
            command,
            after: &after,
            answer: &answer,
        };
        let checked = m7_all_or_nothing(&step)
            .and_then(|()| self.m2_topics_are_used_once(&step))
            .and_then(|()| self.m3_boot_history_is_linear(&step))
            .and_then(|()| topics::m8_placement_is_valid(&step))
            .and_then(|()| topics::m9_changes_match_expected_epoch(&step))
            .and_then(|()| nodes::m9_fences_match_incarnation(&step))
            .and_then(|()| self.e6_producer_ids_are_given_once(&answer))
            .and_then(|()| self.m1_snapshot_round_trips(command));
        checked.map_err(|violation| violation.at(format!("{command:?}, answered {answer:?}")))?;
        Ok(answer)
    }

    fn m1_snapshot_round_trips(&mut self, command: &Command) -> Result<(), Violation> {
        let _ = self.restored.apply(command);
        ensure(self.restored == self.catalog, M1, || {
            "a snapshot plus the log tail gives a different catalog".to_owned()
        })?;
        self.commands += 1;
        if self.commands.is_multiple_of(SNAPSHOT_INTERVAL) {
            let restored = Catalog::decode(&self.catalog.encode());
            self.restored = restored.or_violate(M1)?;
        }
        Ok(())
    }

    /// Checks part of E6: ranges of producer ids never overlap.
    fn e6_producer_ids_are_given_once(
        &mut self,
        answer: &Result<CommandOutcome, Refusal>,
    ) -> Result<(), Violation> {
        let Ok(CommandOutcome::ProducerIds { first, count }) = answer else {
            return Ok(());
        };
        let next = self.next_producer_id;
        self.next_producer_id = first + u64::from(*count);
        ensure(*first >= next, super::check::E6, || {
            format!("producer id {first} was allocated twice: all ids below {next} are in use")
        })
    }
}

fn m7_all_or_nothing(step: &CatalogTransition<'_>) -> Result<(), Violation> {
    let before = step.before.revision();
    let after = step.after.revision();
    if step.answer.is_err() || before == after {
        return ensure(step.before == step.after, M7, || {
            format!("the catalog changed without a new revision, at {before}")
        });
    }
    ensure(after == before + 1 && step.before != step.after, M7, || {
        format!("one command moved the revision from {before} to {after}")
    })
}
