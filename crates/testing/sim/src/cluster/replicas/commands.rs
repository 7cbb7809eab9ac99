//! Commits commands to the catalog, and checks the invariants that they affect.

use catalog::{Catalog, Command, CommandOutcome, Refusal};

use super::access::a1_a_change_is_authorized;
use super::check::{L4, L5};
use super::world::State;
use crate::check::{Violation, ensure};

impl State {
    pub(super) fn apply(&mut self, command: &Command) -> Result<CommandOutcome, Refusal> {
        let before = self.cluster.catalog();
        let outcome = self.cluster.commit(command);
        let catalog = self.cluster.catalog();

        if catalog.revision() > before.revision() {
            self.note(format_args!("agreed {} {command:?}", catalog.revision()));
            self.report.merged += u64::from(matches!(command, Command::DiscardTopic { .. }));
        } else {
            self.note(format_args!("{command:?}: {outcome:?}"));
        }
        self.report.stale_guards += u64::from(outcome == Err(Refusal::AccessChanged));
        let outcome = outcome?;

        let checked = l5_the_next_leader_was_in_sync(&before, &catalog)
            .and_then(|()| a1_a_change_is_authorized(&before, command));
        if let Err(violation) = checked {
            self.violation.get_or_insert(violation);
        }
        self.check_replicas();
        Ok(outcome)
    }
}

/// Checks L4 and L5: a new leader comes from the ISR and has a higher leader epoch.
fn l5_the_next_leader_was_in_sync(before: &Catalog, after: &Catalog) -> Result<(), Violation> {
    for (topic, index, state) in after.partitions() {
        let Some(old) = before
            .topic_by_id(topic.id)
            .and_then(|topic| topic.partition(index))
        else {
            continue;
        };
        if old.leader == state.leader {
            continue;
        }
        let place = || format!("{} {}: {old:?} became {state:?}", topic.name, index);
        ensure(state.leader_epoch > old.leader_epoch, L4, place)?;
        let was_in_sync = state.leader.is_none_or(|leader| old.isr.contains(&leader));
        ensure(was_in_sync, L5, place)?;
    }
    Ok(())
}
