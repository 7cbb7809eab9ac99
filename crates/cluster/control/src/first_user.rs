//! Detects that the cluster got its first user while this node was down.
//!
//! Without users, a catalog allows every client to connect. So a node that has missed the first user must not serve
//! clients before it has caught up.

use catalog::RaftId;
use model::NodeId;
use tasks::join_all;

use crate::Control;
use crate::control::Inner;
use crate::rpc::{Request, Response};

impl Control {
    /// Returns whether the local catalog has no users while one of `peers` has a newer catalog with users. Needs no
    /// majority. Ignores peers that do not answer, and releases that do not know the request.
    pub async fn has_missed_first_user(&self, peers: impl IntoIterator<Item = NodeId>) -> bool {
        let catalog = self.view();
        if catalog.has_users() {
            return false;
        }
        let me = self.identity().node();
        let timeout = self.inner.timings().call;
        // A peer that is missing from the catalog has joined while this node was down. To derive its Raft id, assume
        // that its disk was never replaced.
        let raft_id = |id| {
            catalog
                .node(id)
                .map_or_else(|| RaftId::new(id, 0), |it| it.raft_id())
        };
        let requests: Vec<_> = peers
            .into_iter()
            .filter(|id| Some(*id) != me)
            .map(|id| {
                self.inner
                    .send_request(raft_id(id), &Request::Users, timeout)
            })
            .collect();
        join_all(requests).await.iter().any(|answer| {
            matches!(answer, Ok(Response::Users(revision, true)) if *revision > catalog.revision())
        })
    }
}

impl Inner {
    pub(crate) fn users(&self) -> Response {
        let catalog = self.views.catalog.borrow().clone();
        let has_users = catalog.has_users();
        Response::Users(catalog.revision(), has_users)
    }
}
