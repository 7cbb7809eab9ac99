//! Process registration. Mirrors both the joining side and the controller side of `control`.

use catalog::{Addresses, Command, CommandOutcome, RaftId, Refusal, Registration};
use model::{Site, Timestamp};
use peer::membership::{Liveness, MemberId};

use super::super::clocks::ClockErrors;
use super::super::membership::{Process, address_of};
use super::world::World;
use crate::Violation;

impl World {
    pub(super) fn register(&mut self, id: Process) -> Result<(), Violation> {
        let process = &self.processes[&id];
        let boot = process.boot;
        let on = process.machine;
        let disk = &mut self.machines[on].disk;
        if !disk.tried.contains(&boot) {
            disk.tried.push(boot);
        }
        let mut registration = Registration {
            id: disk.member.map(RaftId::node).or(self.machines[on].wanted),
            site: Site::EVERYWHERE,
            storage: self.machines[on].disk.storage,
            boot,
            known_boots: self.machines[on].disk.known_boots(boot),
            addresses: Addresses {
                peer: address_of(on).to_string(),
                http: String::new(),
            },
            rack: on.is_multiple_of(2).then(|| "even".to_owned()),
            holder_is_alive: false,
            at: Timestamp::default(),
        };
        registration.holder_is_alive = self.holder_is_alive(&registration);
        match self.propose(id, &Command::Register(registration))? {
            Some(Ok(outcome)) => self.registered(id, &outcome),
            // The process tries again.
            None | Some(Err(Refusal::Limit(_) | Refusal::NoPlace)) => {}
            Some(Err(refusal)) => self.retire(id, refusal),
        }
        Ok(())
    }

    /// Returns whether another live process holds the node id. Like the real controller, asks that process first and
    /// falls back on membership.
    fn holder_is_alive(&self, start: &Registration) -> bool {
        let catalog = self.ledger.catalog();
        let holder = match start.id {
            Some(id) => catalog.node(id),
            None => catalog.node_of_storage(start.storage),
        };
        let Some(holder) = holder.filter(|holder| holder.boot != start.boot) else {
            return false;
        };
        let Some(leader) = self.agreement.leader else {
            return true;
        };
        let rows = self.gossips.rows(leader);
        let row = rows.iter().find(|row| row.id == holder.id);
        let of_boot = self
            .processes
            .iter()
            .find(|(_, process)| process.boot == holder.boot);
        let Some((process, _)) = of_boot.filter(|(id, _)| self.is_running(**id)) else {
            return false;
        };
        self.are_connected(leader, *process) || row.is_none_or(|row| row.liveness != Liveness::Down)
    }

    fn registered(&mut self, id: Process, outcome: &CommandOutcome) {
        let CommandOutcome::Registered {
            id: node,
            raft_id,
            incarnation,
            ..
        } = *outcome
        else {
            return;
        };
        let Some(process) = self.processes.get_mut(&id) else {
            return;
        };
        process.serves = Some((node, incarnation));
        let boot = process.boot;
        let on = process.machine;
        let disk = &mut self.machines[on].disk;
        disk.member = Some(raft_id);
        disk.confirmed = Some((boot, incarnation));
        disk.tried.clear();
        let me = MemberId {
            node,
            incarnation,
            boot,
            renewals: 0,
            address: address_of(on),
        };
        self.gossips
            .start(self.now, id, on, ClockErrors::default(), me);
        self.update_members(id);
        self.note(format_args!(
            "process {id} serves node {node} as {incarnation}"
        ));
    }
}
