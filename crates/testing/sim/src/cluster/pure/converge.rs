//! Checks that the cluster recovers and converges after faults stop.

use std::time::Duration;

use model::NodeId;
use peer::membership::Liveness;
use sorted::SortedMap;

use super::super::check::{E6, M1, M3, V1, V3, V6};
use super::super::membership::Process;
use super::super::voters::check_voters_and_leader;
use super::world::World;
use crate::Violation;
use crate::check::ensure;

/// Time within which a leader must be elected.
const AVAILABLE: Duration = Duration::from_secs(10);
/// Time allowed for convergence: failure detection, fencing, voter changes and a leadership transfer.
const SETTLE_TIME: Duration = Duration::from_secs(70);

impl World {
    /// Heals all links, resumes or restarts all processes, waits, and checks the final state.
    pub(super) fn converge(&mut self) -> Result<(), Violation> {
        self.links.heal();
        self.note(format_args!("calm"));
        for machine in 0..self.machines.len() {
            match self.process_on(machine) {
                Some(id) if !self.is_running(id) => self.resume(id),
                None if !self.machines[machine].retired => {
                    self.start(machine);
                }
                _ => {}
            }
        }
        self.run(AVAILABLE, |_| Ok(()))?;
        let command = self.generator.topic();
        let leader = self.agreement.leader;
        ensure(leader.is_some(), V1, || "there is no leader".to_owned())?;
        self.command_of_operator(&command)?;
        self.run(SETTLE_TIME, |_| Ok(()))?;
        self.check_end()
    }

    fn resume(&mut self, id: Process) {
        if let Some(process) = self.processes.get_mut(&id) {
            process.paused = false;
        }
        self.gossips.resume(self.now, id, &mut self.links);
    }

    fn check_end(&self) -> Result<(), Violation> {
        let serving = self.m3_one_process_serves_a_node()?;
        self.v3_catalogs_converge(&serving)?;
        self.v6_membership_is_accurate(&serving)?;
        self.e6_the_log_is_whole()?;
        let leader = self.agreement.leader.and_then(|id| self.raft_id(id));
        let catalog = self.ledger.catalog();
        let voters = &self.agreement.voters;
        check_voters_and_leader(catalog, &serving.into_keys().collect(), voters, leader)
    }

    /// Checks M3: at most one process serves each node. Returns the serving processes.
    fn m3_one_process_serves_a_node(&self) -> Result<SortedMap<NodeId, Process>, Violation> {
        let mut serving = SortedMap::new();
        for (id, process) in &self.processes {
            let Some((node, incarnation)) = process.serves else {
                continue;
            };
            let other = serving.insert(node, *id);
            ensure(other.is_none(), M3, || {
                format!("processes {other:?} and {id} both serve node {node}")
            })?;
            let known = self.ledger.catalog().node(node);
            let is_it =
                known.is_some_and(|it| it.boot == process.boot && it.incarnation == incarnation);
            ensure(is_it, M3, || {
                format!("process {id} serves, and is not in {known:?}")
            })?;
        }
        Ok(serving)
    }

    fn v3_catalogs_converge(&self, serving: &SortedMap<NodeId, Process>) -> Result<(), Violation> {
        for id in serving.values() {
            let process = &self.processes[id];
            let applied = process.applied;
            let last = self.agreement.log.len();
            ensure(applied == last, V3, || {
                format!("process {id} is at {applied} of {last}")
            })?;
            ensure(process.catalog == *self.ledger.catalog(), M1, || {
                format!("process {id} has another catalog")
            })?;
        }
        Ok(())
    }

    /// Checks that membership reports each node's true liveness (V6), and that exactly the stopped nodes are fenced.
    fn v6_membership_is_accurate(
        &self,
        serving: &SortedMap<NodeId, Process>,
    ) -> Result<(), Violation> {
        for node in self.ledger.catalog().nodes() {
            let is_up = serving.contains_key(&node.id);
            for by in serving.values() {
                let rows = self.gossips.rows(*by);
                let row = rows.iter().find(|row| row.id == node.id);
                let right = row.is_some_and(|row| match row.liveness {
                    Liveness::Alive => is_up && row.incarnation == Some(node.incarnation),
                    Liveness::Suspected => false,
                    Liveness::Down | Liveness::NeverSeen => !is_up,
                });
                ensure(right, V6, || {
                    format!("process {by} sees {row:?} of {node:?}")
                })?;
            }
            ensure(node.fenced != is_up, V6, || {
                format!("up: {is_up}, and {node:?}")
            })?;
        }
        Ok(())
    }

    /// Checks E6: replaying the log reproduces the catalog.
    fn e6_the_log_is_whole(&self) -> Result<(), Violation> {
        let mut again = catalog::Catalog::default();
        for command in &self.agreement.log {
            let _ = again.apply(command);
        }
        ensure(again == *self.ledger.catalog(), E6, || {
            "replaying the log gives a different catalog".to_owned()
        })
    }
}
