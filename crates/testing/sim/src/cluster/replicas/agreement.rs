//! A mock of Raft: one catalog that commits while the controller has a majority, and reaches nodes late or never.

use std::sync::Arc;
use std::time::Duration;

use catalog::{Catalog, Command, CommandOutcome, Refusal};
use model::{ClusterId, Instant, NodeId};
use tokio::time::sleep;

use super::super::links::Machine;
use super::access::a1_a_change_is_authorized;
use super::check::{L4, L5};
use super::world::{State, World};
use crate::check::{Violation, ensure};

/// Interval of the controller's election and fencing checks.
const BEAT: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct MockRaft {
    pub(super) newest: Arc<Catalog>,
    pub(super) controller: Option<Machine>,
    /// The last time that the controller had a majority.
    heard: Instant,
    /// The last time that the controller saw each machine.
    seen: Vec<Instant>,
}

impl MockRaft {
    pub(super) fn new(machines: usize, cluster: ClusterId) -> Self {
        let mut catalog = Catalog::default();
        // Cannot fail on an empty catalog.
        let _ = catalog.apply(&Command::Found { cluster });
        Self {
            newest: Arc::new(catalog),
            controller: None,
            heard: Instant::ZERO,
            seen: vec![Instant::ZERO; machines],
        }
    }
}

impl World {
    pub(super) async fn run_controller(self) {
        loop {
            sleep(BEAT).await;
            let now = self.now();
            let late = {
                let mut state = self.lock();
                state.elect(now);
                state.fence(now);
                state.late()
            };
            for machine in late {
                self.send_catalog(machine);
            }
        }
    }

    pub(super) fn send_catalog(&self, machine: Machine) {
        let (delay, catalog, process) = {
            let mut state = self.lock();
            let Some(controller) = state.agreement.controller else {
                return;
            };
            let place = &state.machines[machine];
            let Some(process) = place.process.as_ref().filter(|_| !place.is_cut_off) else {
                return;
            };
            let process = process.clone();
            let catalog = Arc::clone(&state.agreement.newest);
            let Some(delay) = state.links.stream(controller, machine) else {
                return;
            };
            (delay, catalog, process)
        };
        drop(tokio::spawn(async move {
            sleep(delay).await;
            if process.life.wait_while_paused().await {
                process.view.install(&catalog);
            }
        }));
    }

    /// Sends a command to the controller, or only reads the catalog if `command` is `None`. Returns `None` if no
    /// response arrives, in which case the command may still have been applied.
    pub(super) async fn agree(
        &self,
        from: Machine,
        command: Option<Command>,
    ) -> Option<(Arc<Catalog>, Result<CommandOutcome, Refusal>)> {
        let (controller, delay) = {
            let mut state = self.lock();
            let controller = state.agreement.controller?;
            if state.machines[from].is_cut_off {
                return None;
            }
            (controller, state.links.stream(from, controller)?)
        };
        sleep(delay).await;
        let life = {
            let state = self.lock();
            state.machines[controller].process.as_ref()?.life.clone()
        };
        // A paused controller handles the request when it resumes.
        if !life.wait_while_paused().await {
            return None;
        }
        let (catalog, outcome, delay) = {
            let mut state = self.lock();
            if state.agreement.controller != Some(controller) || !state.has_majority(controller) {
                return None;
            }
            let outcome = command.map_or(Ok(CommandOutcome::Done), |command| {
                let catalog = Arc::clone(&state.agreement.newest);
                let edge = catalog
                    .nodes()
                    .find(|it| state.is_edge(from) && it.is_edge());
                if let Some(edge) = edge {
                    catalog.edge_rights(edge.id).check_command(&command)?;
                }
                state.apply(&command)
            });
            let catalog = Arc::clone(&state.agreement.newest);
            (catalog, outcome, state.links.stream(controller, from))
        };
        if outcome.is_ok() {
            let machines = self.machine_count();
            (0..machines).for_each(|machine| self.send_catalog(machine));
        }
        sleep(delay?).await;
        Some((catalog, outcome))
    }
}

impl State {
    /// Commits a command and checks the invariants that it affects.
    pub(super) fn apply(&mut self, command: &Command) -> Result<CommandOutcome, Refusal> {
        let before = Arc::clone(&self.agreement.newest);
        let mut catalog = Catalog::clone(&before);
        let outcome = catalog.apply(command);
        match &outcome {
            Ok(_) if catalog.revision() > before.revision() => {
                self.note(format_args!("agreed {} {command:?}", catalog.revision()));
                self.report.merged += u64::from(matches!(command, Command::DiscardTopic { .. }));
            }
            _ => self.note(format_args!("{command:?}: {outcome:?}")),
        }
        self.report.stale_guards += u64::from(outcome == Err(Refusal::AccessChanged));
        let outcome = outcome?;
        let checked = l5_the_next_leader_was_in_sync(&before, &catalog)
            .and_then(|()| a1_a_change_is_authorized(&before, command));
        if let Err(violation) = checked {
            self.violation.get_or_insert(violation);
        }
        self.agreement.newest = Arc::new(catalog);
        self.check_replicas();
        Ok(outcome)
    }

    /// Returns whether `of` is running and connected to a majority of the registered hubs.
    fn has_majority(&self, of: Machine) -> bool {
        let is_there = |machine: Machine| {
            let process = self.machines[machine].process.as_ref();
            process.is_some_and(|process| process.life.runs())
                && self.links.are_connected(of, machine)
        };
        let nodes = self.agreement.newest.hubs();
        let voters: Vec<Machine> = nodes.filter_map(|node| self.machine_of(node.id)).collect();
        let there = voters.iter().filter(|machine| is_there(**machine)).count();
        let may_lead = voters.is_empty() || voters.contains(&of) && there > voters.len() / 2;
        is_there(of) && may_lead
    }

    fn elect(&mut self, now: Instant) {
        let controller = self.agreement.controller;
        if controller.is_some_and(|controller| self.has_majority(controller)) {
            self.agreement.heard = now;
            return;
        }
        let silence = Duration::from_millis(500 + self.rng.below(1500));
        if now.since(self.agreement.heard) < silence && controller.is_some() {
            return;
        }
        let next = (0..self.machines.len())
            .rev()
            .find(|machine| self.has_majority(*machine));
        if next != controller {
            self.note(format_args!("controller {next:?}"));
            self.agreement.controller = next;
            self.agreement.seen.fill(now);
        }
    }

    /// Fences hubs that have been unreachable for three seconds, and unfences them when they return.
    fn fence(&mut self, now: Instant) {
        let Some(controller) = self
            .agreement
            .controller
            .filter(|it| self.has_majority(*it))
        else {
            return;
        };
        let newest = Arc::clone(&self.agreement.newest);
        for node in newest.hubs() {
            let Some(machine) = self.machine_of(node.id) else {
                continue;
            };
            let process = self.machines[machine].process.as_ref();
            let is_seen = process.is_some_and(|process| process.life.runs())
                && !self.machines[machine].is_cut_off
                && self.links.are_connected(controller, machine);
            if is_seen {
                self.agreement.seen[machine] = now;
            }
            let silence = now.since(self.agreement.seen[machine]);
            let is_down = silence > Duration::from_secs(3);
            if node.fenced != is_down && (is_seen || is_down) {
                let fence = Command::Fence {
                    id: node.id,
                    incarnation: node.incarnation,
                    fenced: is_down,
                };
                // A refusal only means that the node's state has changed.
                let _ = self.apply(&fence);
            }
        }
    }

    fn late(&self) -> Vec<Machine> {
        let newest = self.agreement.newest.revision();
        let is_late = |machine: &Machine| {
            let process = self.machines[*machine].process.as_ref();
            process.is_some_and(|process| process.view.catalog().revision() < newest)
        };
        (0..self.machines.len()).filter(is_late).collect()
    }

    pub(super) fn id_of(&self, machine: Machine) -> NodeId {
        self.machines[machine].id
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
