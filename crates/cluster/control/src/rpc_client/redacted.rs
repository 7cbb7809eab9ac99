//! Replicates to edge nodes, omitting the credentials that they may not have. [`applied`](crate::applied) does the
//! redaction.

use openraft::errors::RPCError;
use openraft::network::RPCTypes;
use openraft::raft::{AppendEntriesRequest, AppendResult};

use super::{RpcClient, failed, unexpected};
use crate::applied::RedactionError;
use crate::raft_types::{Snapshot, TypeConfig, Vote};
use crate::rpc::{AppendEntriesResponse, Request, Response};
use crate::runtime::compute;

type Append = AppendEntriesRequest<TypeConfig>;

impl RpcClient {
    /// Returns the redacted form of `request` if the receiver is confined to certain users.
    ///
    /// If the receiver is an edge node, confined or not, this first waits until the leader has applied the entries,
    /// because one of them may confine that node.
    pub(super) async fn redact_entries(
        &self,
        request: &Append,
    ) -> Result<Option<Append>, RPCError<TypeConfig>> {
        let Some(last) = request.entries.last().filter(|_| self.may_be_edge()) else {
            return Ok(None);
        };
        let views = &self.factory.views;
        if !views
            .wait_applied(last.log_id.index, self.factory.timeout())
            .await
        {
            return Err(failed(RedactionError::NotApplied));
        }
        let redacted = views.state.lock().redact_entries(self.to.node(), request);
        redacted.map_err(failed)
    }

    pub(super) fn redacted_snapshot(
        &self,
        vote: &Vote,
    ) -> Result<Option<Snapshot>, RPCError<TypeConfig>> {
        if !self.may_be_edge() {
            return Ok(None);
        }
        let state = &self.factory.views.state;
        let build = state.lock().redacted_snapshot(self.to.node(), vote);
        Ok(build.map_err(failed)?.map(compute))
    }

    /// Sends `redacted` in place of `request`, and returns the result as if `request` had been sent. Sends a snapshot
    /// if the node lacks entries that the redaction left out.
    pub(super) async fn append_redacted(
        &self,
        request: &Append,
        redacted: Append,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let is_shortened = redacted.prev_log_id != request.prev_log_id;
        let asked = Request::Append(redacted);
        let sent = self.send_request(&asked, RPCTypes::AppendEntries, self.factory.timeout());
        match sent.await? {
            Response::Appended(AppendEntriesResponse::Conflict) if is_shortened => {
                let snapshot = self.redacted_snapshot(&request.vote)?;
                let snapshot = snapshot.ok_or_else(|| failed(RedactionError::NotApplied))?;
                self.send_snapshot(request.vote, &snapshot).await?;
                Ok(Ok(request.last_log_id()))
            }
            Response::Appended(response) => {
                let result = response.result_of(request);
                result.ok_or_else(|| unexpected(&Response::Appended(response)))
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Returns whether the receiver must be treated as an edge node.
    ///
    /// An unknown node counts as an edge node, because a leader that has just restarted may not know a learner yet. A
    /// voter never counts as one, even if it has become an edge node. A voter cannot be confined to users, and holding
    /// its entries back until they are applied could block a commit that needs its acknowledgement.
    fn may_be_edge(&self) -> bool {
        let catalog = self.factory.views.catalog.borrow().clone();
        catalog.node(self.to.node()).is_none_or(|it| it.is_edge())
            && !self.factory.members.is_voter(self.to)
    }
}
