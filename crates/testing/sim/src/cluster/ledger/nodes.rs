//! Checks catalog transitions that register, fence or remove nodes.

use std::sync::Arc;

use catalog::{Command, Node};
use model::BootId;

use super::super::check::{M3, M9};
use super::{CatalogTransition, Ledger};
use crate::Violation;
use crate::check::ensure;

impl Ledger {
    pub(super) fn m3_boot_history_is_linear(
        &mut self,
        step: &CatalogTransition<'_>,
    ) -> Result<(), Violation> {
        for node in step.after.nodes() {
            let before = step.before.node(node.id);
            if before == Some(node) {
                continue;
            }
            self.check_disk(node)?;
            let holder = self.slots.entry(node.slot).or_insert(node.id);
            ensure(*holder == node.id, M3, || {
                format!("slot {} already belonged to node {holder}", node.slot)
            })?;
            self.check_start(before, node)?;
        }
        self.note_losses(step);
        let back = step
            .after
            .nodes()
            .find(|node| self.removed.contains(&node.id));
        ensure(back.is_none(), M3, || format!("{back:?} was removed"))
    }

    /// Checks that a Raft id always refers to the same disk.
    fn check_disk(&mut self, node: &Node) -> Result<(), Violation> {
        if node.awaits_disk {
            return Ok(());
        }
        let known = self.disks.entry(node.raft_id()).or_insert(node.storage);
        ensure(*known == node.storage, M3, || {
            format!(
                "{:?} was {known}, and is {} now",
                node.raft_id(),
                node.storage
            )
        })
    }

    /// Checks that a newly registered boot descends from the node's previous boot.
    fn check_start(&self, before: Option<&Arc<Node>>, node: &Node) -> Result<(), Violation> {
        let Some(before) = before else {
            return ensure(node.incarnation.0 == 1, M3, || {
                format!("a new node begins as {node:?}")
            });
        };
        if before.boot == node.boot && before.storage == node.storage {
            return ensure(before.incarnation == node.incarnation, M3, || {
                format!("one boot has two incarnations: {node:?}")
            });
        }
        ensure(node.incarnation.0 == before.incarnation.0 + 1, M3, || {
            format!("{} is followed by {}", before.incarnation, node.incarnation)
        })?;
        if before.storage != node.storage {
            return ensure(before.awaits_disk, M3, || {
                format!("a different disk registered as node {}: {node:?}", node.id)
            });
        }
        ensure(!self.forgotten.contains(&node.storage), M3, || {
            format!("a retired disk registered again: {node:?}")
        })?;
        ensure(self.descends(node.boot, before.boot), M3, || {
            format!("a stale copy of a disk registered: {node:?} does not follow {before:?}")
        })
    }

    fn descends(&self, boot: BootId, from: BootId) -> bool {
        let ancestors = self.ancestors.get(&boot);
        ancestors.is_none_or(|boots| boots.contains(&from))
    }

    fn note_losses(&mut self, step: &CatalogTransition<'_>) {
        for node in step.before.nodes() {
            match step.after.node(node.id) {
                None => {
                    self.removed.insert(node.id);
                }
                Some(after) if after.awaits_disk => {
                    self.forgotten.insert(node.storage);
                }
                Some(_) => {}
            }
        }
    }
}

/// Checks M9: a `Fence` command for an earlier incarnation has no effect.
pub(super) fn m9_fences_match_incarnation(step: &CatalogTransition<'_>) -> Result<(), Violation> {
    let Command::Fence {
        id, incarnation, ..
    } = step.command
    else {
        return Ok(());
    };
    let before = step.before.node(*id);
    let after = step.after.node(*id);
    let seen = before.map(|node| node.incarnation);
    ensure(before == after || seen == Some(*incarnation), M9, || {
        format!("node {id} was fenced for incarnation {incarnation}, but is at {seen:?}")
    })
}
