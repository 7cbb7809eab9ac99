//! Simulated machines, disks and processes.

use catalog::{Catalog, PeerIdentity, RaftId};
use control::decide::ControllerState;
use model::{BootId, ClusterId, Incarnation, Instant, NodeId, StorageId};
use simcluster::Machine;

#[derive(Debug, Clone)]
pub(super) struct PureMachine {
    pub(super) disk: Disk,
    pub(super) backup: Option<Disk>,
    /// The node id to request when joining.
    pub(super) wanted: Option<NodeId>,
    /// Set if the machine is unused or the cluster rejected its last process. Such a machine is not restarted.
    pub(super) retired: bool,
}

/// The state that `control` persists, updated in the same order.
#[derive(Debug, Clone)]
pub(super) struct Disk {
    pub(super) storage: StorageId,
    pub(super) member: Option<RaftId>,
    pub(super) confirmed: Option<(BootId, Incarnation)>,
    pub(super) tried: Vec<BootId>,
    /// Every boot on this disk or on the disk that it was copied from. Only the simulator knows this.
    pub(super) ancestors: Vec<BootId>,
    /// Length of the log on this disk.
    pub(super) holds: usize,
    /// Set if the disk is a copy or a restored backup, and so may lack entries that its node acknowledged.
    pub(super) lacks: bool,
}

impl Disk {
    pub(super) const fn empty(storage: StorageId) -> Self {
        Self {
            storage,
            member: None,
            confirmed: None,
            tried: Vec::new(),
            ancestors: Vec::new(),
            holds: 0,
            lacks: false,
        }
    }

    /// Returns the identity that a process on this disk presents in a handshake.
    pub(super) fn claim(&self, cluster: Option<ClusterId>, boot: BootId) -> PeerIdentity {
        PeerIdentity {
            cluster,
            id: self.member.map(RaftId::node),
            storage: self.storage,
            boot,
            known_boots: self.known_boots(boot),
            incarnation: self
                .confirmed
                .map_or(Incarnation(0), |(_, incarnation)| incarnation),
        }
    }

    pub(super) fn known_boots(&self, boot: BootId) -> Vec<BootId> {
        let confirmed = self.confirmed.map(|(confirmed, _)| confirmed);
        let known = confirmed.into_iter().chain(self.tried.iter().copied());
        known.filter(|known| *known != boot).collect()
    }
}

#[derive(Debug)]
pub(super) struct PureProcess {
    pub(super) machine: Machine,
    pub(super) boot: BootId,
    pub(super) started: Instant,
    /// The registered identity, or `None` before registration.
    pub(super) serves: Option<(NodeId, Incarnation)>,
    pub(super) paused: bool,
    /// The catalog after the first `applied` commands.
    pub(super) catalog: Catalog,
    pub(super) applied: usize,
    pub(super) memory: ControllerState,
}
