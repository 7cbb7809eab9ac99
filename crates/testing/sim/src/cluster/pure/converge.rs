//! Checks that the cluster recovers and converges after faults stop.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use catalog::NodeState;
use model::{NodeId, limits};
use peer::membership::Liveness;

use super::super::check::{B3, E6, M1, M3, V1, V2, V3, V6};
use super::super::membership::Process;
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
        self.b3_voter_set_is_complete(&serving)?;
        self.v2_the_highest_leads(&serving)
    }

    /// Checks M3: at most one process serves each node. Returns the serving processes.
    fn m3_one_process_serves_a_node(&self) -> Result<BTreeMap<NodeId, Process>, Violation> {
        let mut serving = BTreeMap::new();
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

    fn v3_catalogs_converge(&self, serving: &BTreeMap<NodeId, Process>) -> Result<(), Violation> {
        for id in serving.values() {
            let Some(process) = self.processes.get(id) else {
                continue;
            };
            let (applied, last) = (process.applied, self.agreement.log.len());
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
        serving: &BTreeMap<NodeId, Process>,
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

    fn b3_voter_set_is_complete(
        &self,
        serving: &BTreeMap<NodeId, Process>,
    ) -> Result<(), Violation> {
        let voters = &self.agreement.voters;
        let fit = self.fit(serving);
        let names: BTreeSet<_> = self
            .ledger
            .catalog()
            .nodes()
            .map(|node| node.raft_id())
            .collect();
        let unknown = voters.difference(&names).next();
        ensure(unknown.is_none(), B3, || {
            format!("{unknown:?} is a voter but not a registered node")
        })?;
        let live = fit
            .iter()
            .filter(|id| voters.iter().any(|voter| voter.node() == **id));
        let wanted = limits::voters_among(fit.len());
        let live = live.count();
        ensure(live >= wanted, B3, || {
            format!("{live} of {fit:?} vote, and {wanted} should: {voters:?}")
        })
    }

    fn v2_the_highest_leads(&self, serving: &BTreeMap<NodeId, Process>) -> Result<(), Violation> {
        let fit = self.fit(serving);
        let voters = self.agreement.voters.iter().map(|voter| voter.node());
        let highest = voters.filter(|id| fit.contains(id)).max();
        let leader = self
            .agreement
            .leader
            .and_then(|leader| self.raft_id(leader));
        let leader = leader.map(catalog::RaftId::node);
        ensure(leader == highest || highest.is_none(), V2, || {
            format!("{leader:?} leads, and {highest:?} should")
        })
    }

    /// Returns the nodes that are eligible to vote.
    fn fit(&self, serving: &BTreeMap<NodeId, Process>) -> BTreeSet<NodeId> {
        let catalog = self.ledger.catalog();
        let active = |id: &&NodeId| {
            catalog
                .node(**id)
                .is_some_and(|node| node.state == NodeState::Active)
        };
        serving.keys().filter(active).copied().collect()
    }
}
