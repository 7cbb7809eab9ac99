//! Registers a node each time that its process starts (a *boot*), and checks its id against its data directory.

use alloc::format;
use alloc::sync::Arc;

use model::limits::{ADDRESS_BYTES_MAX, KNOWN_BOOTS_MAX, NODES_MAX, RACK_BYTES_MAX};
use model::{Incarnation, NodeId, Site, Slot};

use super::{check_count, check_text, limit};
use crate::{Catalog, CommandOutcome, Node, NodeState, Refusal, Registration, is_edge_boot};

impl Catalog {
    pub(super) fn register(
        &mut self,
        registration: &Registration,
    ) -> Result<CommandOutcome, Refusal> {
        check(registration)?;
        let has_hub = self.hubs().any(|hub| hub.storage != registration.storage);
        if is_edge_boot(registration.boot) && !has_hub {
            let why = "the cluster would have only edge nodes; start this one without --edge, or add another node first";
            return Err(Refusal::Invalid(why.into()));
        }
        match (
            self.node_of_storage(registration.storage).cloned(),
            registration.id,
        ) {
            (Some(node), _) => self.register_again(&node, registration),
            (None, Some(id)) => self.register_as(id, registration),
            (None, None) => self.register_new(self.lowest_free(registration.site)?, registration),
        }
    }

    /// Registers a known data directory, unless it is a stale copy or is in use.
    fn register_again(
        &mut self,
        node: &Node,
        registration: &Registration,
    ) -> Result<CommandOutcome, Refusal> {
        if registration.id.is_some_and(|id| id != node.id) {
            let registered = node.id;
            return Err(Refusal::OtherId { registered });
        }
        if node.awaits_disk {
            return Err(Refusal::DiskForgotten(node.id));
        }
        if node.boot == registration.boot {
            return self.registered(node);
        }
        if registration.holder_is_alive {
            let peer = node.addresses.peer.clone();
            return Err(Refusal::AlreadyRunning(node.id, peer));
        }
        if !registration.known_boots.contains(&node.boot) {
            return Err(Refusal::OldCopy(node.id));
        }
        self.record_boot(node, registration)
    }

    fn register_as(
        &mut self,
        id: NodeId,
        registration: &Registration,
    ) -> Result<CommandOutcome, Refusal> {
        if self.is_removed(id) {
            return Err(Refusal::Removed(id));
        }
        let Some(holder) = self.node(id).cloned() else {
            return self.register_new(id, registration);
        };
        if holder.awaits_disk {
            self.record_boot(&holder, registration)
        } else if registration.holder_is_alive {
            Err(Refusal::IdTaken(id, holder.addresses.peer.clone()))
        } else {
            Err(Refusal::OtherDisk {
                id,
                registered: holder.storage,
                given: registration.storage,
            })
        }
    }

    fn register_new(
        &mut self,
        id: NodeId,
        registration: &Registration,
    ) -> Result<CommandOutcome, Refusal> {
        check_count("nodes", self.nodes.len(), NODES_MAX)?;
        if self.confinement(id).is_some() && !is_edge_boot(registration.boot) {
            return Err(Refusal::Invalid(format!(
                "node {id} is confined, so it must be an edge node; start it with --edge or another id, or run `hark node unconfine {}`",
                id.argument()
            )));
        }

        let slot = Slot(self.next_slot);
        let blank = Node {
            id,
            slot,
            storage: registration.storage,
            disk: 0,
            awaits_disk: false,
            boot: registration.boot,
            incarnation: Incarnation(0),
            addresses: registration.addresses.clone(),
            rack: registration.rack.clone(),
            state: NodeState::Active,
            fenced: false,
            joined: registration.at,
        };

        let outcome = self.record_boot(&blank, registration)?;
        self.next_slot = self.next_slot.saturating_add(1);
        Ok(outcome)
    }

    /// Records a validated boot as the node's next incarnation.
    fn record_boot(
        &mut self,
        node: &Node,
        registration: &Registration,
    ) -> Result<CommandOutcome, Refusal> {
        let node = Node {
            storage: registration.storage,
            awaits_disk: false,
            boot: registration.boot,
            incarnation: Incarnation(node.incarnation.0.saturating_add(1)),
            addresses: registration.addresses.clone(),
            rack: registration.rack.clone(),
            fenced: false,
            ..node.clone()
        };
        let outcome = self.registered(&node)?;
        Arc::make_mut(&mut self.nodes).insert(node.id, Arc::new(node));
        self.changed();
        Ok(outcome)
    }

    fn registered(&self, node: &Node) -> Result<CommandOutcome, Refusal> {
        Ok(CommandOutcome::Registered {
            cluster: self.cluster.ok_or(Refusal::Founding)?,
            id: node.id,
            raft_id: node.raft_id(),
            slot: node.slot,
            incarnation: node.incarnation,
        })
    }

    fn lowest_free(&self, site: Site) -> Result<NodeId, Refusal> {
        let mut ids = site.ids().map(NodeId);
        let free = ids.find(|id| self.is_free(*id));
        free.ok_or(Refusal::SiteFull(site))
    }
}

fn check(registration: &Registration) -> Result<(), Refusal> {
    check_text(
        "the peer address",
        &registration.addresses.peer,
        ADDRESS_BYTES_MAX,
    )?;
    check_text(
        "the HTTP address",
        &registration.addresses.http,
        ADDRESS_BYTES_MAX,
    )?;
    check_text(
        "a rack",
        registration.rack.as_deref().unwrap_or_default(),
        RACK_BYTES_MAX,
    )?;
    if registration.known_boots.len() > KNOWN_BOOTS_MAX {
        let message = format!("a node names at most {KNOWN_BOOTS_MAX} earlier starts");
        return Err(limit(message));
    }
    Ok(())
}
