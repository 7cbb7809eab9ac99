//! Restrictions on edge nodes: refuses requests that an edge node may not make, and erases credentials that it may no
//! longer store.

use catalog::{Command, EdgeRefusal, RaftId, Refusal, is_edge_boot};
use model::BootId;
use openraft::async_runtime::WatchReceiver as _;

use crate::Change;
use crate::control::Inner;
use crate::raft_types::Position;
use crate::rpc::{Request, Response};
use crate::rpc_server::leader_of;

impl Inner {
    /// Returns a refusal if the sender is an edge node that may not make this request. Returns `None` for all other
    /// requests.
    pub(crate) fn refuse_edge(
        &self,
        from: RaftId,
        boot: BootId,
        request: &Request,
    ) -> Option<Response> {
        let catalog = self.views.catalog.borrow().clone();
        if !is_edge_boot(boot) && !catalog.is_edge(from.node()) {
            return None;
        }

        let response = match request {
            Request::Read
            | Request::GetBootId
            | Request::Status
            | Request::Users
            | Request::GetRollback => return None,
            Request::Append(_)
            | Request::Vote(_)
            | Request::PreVote(_)
            | Request::Snapshot(_)
            | Request::Transfer(_) => {
                if self.votes_or_leads(from) {
                    return None;
                }
                Response::Failed(EdgeRefusal::HubOnly.to_string())
            }
            Request::Propose(proposal) => {
                // Let an undecodable command pass here, because the leader refuses it later.
                let command = Command::decode(&proposal.command).ok()?;
                let rights = catalog.edge_rights(from.node());
                // Index 0, because a refused proposal has no entry to wait for.
                Response::Proposed(0, Err(rights.check_command(&command).err()?.into()))
            }
        };

        if let Some(suppressed) = self.edge_refusal_log.permit() {
            tracing::warn!(
                suppressed,
                "refused a change of the cluster by edge node {}",
                from.node()
            );
        }
        Some(response)
    }

    /// Refuses to confine an edge node to certain users while it is still a voter from its time as a hub, because a
    /// voter needs the whole, unredacted log.
    pub(crate) fn check_confinement(&self, command: &Command) -> Option<Refusal> {
        let Command::ConfineNode { id, changes } = command.unguarded() else {
            return None;
        };
        let catalog = self.views.catalog.borrow().clone();
        let node = catalog.node(*id).filter(|it| it.is_edge())?;
        (changes.users.is_some() && self.votes_or_leads(node.raft_id())).then(|| {
            Refusal::Invalid(format!(
                "node {id} still votes; try again when its vote has moved to a hub"
            ))
        })
    }

    /// If this node is confined to certain users, erases the remains of purged log entries and replaced snapshots from
    /// the store's files. They may contain credentials that the node must no longer have.
    ///
    /// `erased` is the position up to which the log had been purged at the last erasure. It is `None` after startup, so
    /// the node always erases once, in case the previous process exited before it could.
    pub(crate) fn erase_withheld(&self, erased: &mut Option<Position>) {
        let Some(running) = self.engine.get() else {
            return;
        };
        let purged = running.raft.metrics().borrow_watched().purged;
        let catalog = self.views.catalog.borrow().clone();
        let confinement = catalog.confinement(running.me.node());
        if *erased != purged && confinement.is_some_and(|it| it.users_changed.is_some()) {
            *erased = purged;
            self.writer.submit(vec![Change::Erase], Box::new(|_| {}));
        }
    }

    /// Returns whether a node is a voter or the leader. A hub that restarts as an edge node remains a voter until the
    /// controller has demoted it.
    fn votes_or_leads(&self, node: RaftId) -> bool {
        self.engine.get().is_some_and(|running| {
            let metrics = running.raft.server_metrics();
            let membership = metrics.borrow_watched().membership_config.clone();
            let mut voters = membership.voter_ids();
            voters.any(|it| it == node.0) || leader_of(running) == Some(node)
        })
    }
}
