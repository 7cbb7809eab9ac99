//! Refuses the requests that an edge node may not make.

use catalog::{Command, EdgeRefusal, RaftId, is_edge_boot};
use model::BootId;
use openraft::async_runtime::WatchReceiver as _;

use crate::control::Inner;
use crate::rpc::{Request, Response};
use crate::rpc_server::leader_of;

impl Inner {
    /// Returns the refusal of a request from another node, if that is an edge node without the right.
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
                // The leader refuses a command that it cannot decode.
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

    /// A hub that restarts as an edge node has its vote until the controller has moved it.
    fn votes_or_leads(&self, node: RaftId) -> bool {
        self.engine.get().is_some_and(|running| {
            let metrics = running.raft.server_metrics();
            let membership = metrics.borrow_watched().membership_config.clone();
            let mut voters = membership.voter_ids();
            voters.any(|it| it == node.0) || leader_of(running) == Some(node)
        })
    }
}
