//! Lists all groups by querying every coordinator node.

use broker_api::{GroupDescription, GroupList, UnreachableCoordinator};
use broker_remote::{no_leader, unexpected_response};
use model::NodeId;
use sorted::{Order as _, SortedSet};
use tasks::join_all;

use super::{GROUPS, Groups};
use crate::rpc::{Request, Response};

impl Groups {
    pub async fn all_groups(&self) -> GroupList {
        let (mut groups, mut silent) = self.groups_elsewhere().await;
        let (mine, _) = self.local_groups(None, usize::MAX).await;
        silent.extend(self.late_coordinators());
        groups.extend(mine);
        // A group that has just moved may be listed twice. Its last description wins.
        groups.reverse();
        groups.order_by(|a, b| a.name.cmp(&b.name));
        groups.dedup_by(|a, b| a.name == b.name);
        self.add_offsets_and_lags(&mut groups).await;
        GroupList { groups, silent }
    }

    /// Returns the other nodes that coordinate groups, and an entry for the groups without a coordinator, if any.
    pub(super) fn other_coordinators(&self) -> (Vec<NodeId>, Option<UnreachableCoordinator>) {
        let catalog = self.node.cluster.catalog();
        let states = GROUPS.states(&catalog);
        let is_leaderless = states.iter().any(|state| state.leader.is_none());
        let leaderless = is_leaderless.then(|| UnreachableCoordinator {
            node: None,
            reason: no_leader().into_text(),
        });
        let others =
            SortedSet::from_iter(states.iter().filter_map(|state| state.leader)).into_iter();
        let others = others.filter(|node| *node != self.node.cluster.me());
        (others.collect(), leaderless)
    }

    async fn groups_elsewhere(&self) -> (Vec<GroupDescription>, Vec<UnreachableCoordinator>) {
        let (others, leaderless) = self.other_coordinators();
        let revision = self.node.cluster.catalog().revision();
        let asked = others
            .into_iter()
            .map(|node| self.groups_on(node, revision));
        let (groups, silent): (Vec<_>, Vec<_>) = join_all(asked).await.into_iter().unzip();
        let silent = silent.into_iter().flatten().chain(leaderless);
        (groups.into_iter().flatten().collect(), silent.collect())
    }

    /// Fetches a node's groups page by page. On failure, returns the pages received so far and the reason.
    async fn groups_on(
        &self,
        node: NodeId,
        revision: u64,
    ) -> (Vec<GroupDescription>, Option<UnreachableCoordinator>) {
        let mut all: Vec<GroupDescription> = Vec::new();
        loop {
            let after = all.last().map(|group| group.name.clone());
            let request = Request::Groups { after };
            let limit = self.remote.request_timeout(node);
            let error = match self.remote.request(node, revision, request, limit).await {
                Ok(Response::Groups { groups, more }) => {
                    let more = more && !groups.is_empty();
                    all.extend(groups);
                    if more {
                        continue;
                    }
                    return (all, None);
                }
                Ok(_) => unexpected_response(node),
                Err(error) => error,
            };
            let silent = UnreachableCoordinator {
                node: Some(node),
                reason: error.into_text(),
            };
            return (all, Some(silent));
        }
    }
}
