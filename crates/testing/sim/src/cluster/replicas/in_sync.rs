//! Checks in-sync replicas against the records that clients know to be committed.

use catalog::PartitionState;
use model::{NodeId, Offset, PartitionId};
use simcluster::machine_of;

use super::check::{L1, L6};
use super::contents::ReplicaContents;
use super::history::PartitionHistory;
use super::world::State;
use crate::check::{Violation, ensure};

/// Checks that every in-sync replica has every committed record (L1), unless it was deleted on request (L6).
pub(super) fn l1_in_sync_replicas_have_what_was_committed(
    state: &mut State,
) -> Result<(), Violation> {
    let catalog = state.cluster.catalog();
    let mut history = std::mem::take(&mut state.history.partitions);
    let checked = history.iter_mut().try_for_each(|(id, known)| {
        let agreed = catalog.partition(*id);
        agreed.map_or(Ok(()), |agreed| check(state, *id, agreed, known))
    });
    state.history.partitions = history;
    for machine in &state.machines {
        let mut contents = machine.contents.lock();
        let replicas = contents.replicas.values_mut();
        replicas.for_each(|copy| copy.truncated.clear());
    }
    checked
}

fn check(
    state: &State,
    id: PartitionId,
    agreed: &PartitionState,
    known: &mut PartitionHistory,
) -> Result<(), Violation> {
    let unchecked = std::mem::take(&mut known.unchecked);
    known.checked.retain(|node, _| agreed.isr.contains(node));
    for node in &agreed.isr {
        let contents = state.machines[machine_of(*node)].contents.lock();
        let none = ReplicaContents::default();
        let held = contents.replicas.get(&id).unwrap_or(&none);
        ensure(held.start <= known.deleted, L6, || {
            format!(
                "{id} begins at {} on node {node}; records were deleted before {}",
                held.start, known.deleted
            )
        })?;
        let regained = held.truncated.iter().find(|batch| {
            let is_back = held.batches.get(&batch.base) == Some(*batch);
            is_back && known.committed.contains_key(&batch.base) && !unchecked.contains(&batch.base)
        });
        ensure(regained.is_none(), L1, || {
            format!("node {node} is in sync with {id}, but briefly truncated {regained:?}")
        })?;
        let version = (contents.number, held.truncations);
        let was_checked = known.checked.insert(*node, version) == Some(version);
        if was_checked {
            unchecked
                .iter()
                .try_for_each(|base| has(id, *node, held, known, *base))?;
        } else {
            let all = known.committed.keys();
            all.copied()
                .try_for_each(|base| has(id, *node, held, known, base))?;
        }
    }
    Ok(())
}

/// Checks that a replica has the batch committed at `base`, unless that batch is below its start offset.
fn has(
    id: PartitionId,
    node: NodeId,
    held: &ReplicaContents,
    known: &PartitionHistory,
    base: Offset,
) -> Result<(), Violation> {
    let Some(committed) = known.committed.get(&base) else {
        return Ok(());
    };
    let there = held.batches.get(&base).map(|batch| batch.number);
    let is_there = there == Some(committed.number);
    ensure(is_there || committed.end <= held.start, L1, || {
        format!(
            "node {node} is in sync with {id} and ends at {}; at {base} it has {there:?}, committed is {committed:?}",
            held.end
        )
    })
}
