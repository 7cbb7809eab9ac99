//! Reports the progress of a topic's latest change of mode or partition count.

use std::sync::Arc;

use broker_api::{
    GroupCommit, GroupDescription, GroupFilter, GroupList, SwitchProgress, SwitchState,
};
use broker_nodes::watchdog::rpc::time;
use broker_partitions::topic::Topic;
use broker_partitions::topic::gossiped::origin_of;
use broker_topics::chain::Chain;
use catalog::{Catalog, SuccessorLink};
use links::prelude::*;
use model::{Mode, NodeId, TopicName};
use sorted::SortedSet;
use tasks::join_all;
use tokio::time::timeout;

use super::Admin;

const LISTED_GROUPS_MAX: usize = 50;

impl Admin {
    pub(super) async fn switch_progress(
        &self,
        topic: &Arc<Topic>,
        is_visible: impl Fn(&str) -> bool,
    ) -> Option<SwitchProgress> {
        let catalog = self.node.catalog();
        let before = catalog.before(topic.id);
        let predecessor = catalog.topic_by_id(*before.last()?)?;
        let succession = catalog.succession(predecessor.id)?;

        let closing = closing_nodes(&catalog, predecessor, succession);
        let states = catalog
            .nodes()
            .map(|node| self.switch_state(node.id, &closing));
        let list = Box::pin(self.groups_reading(&topic.name));
        let list = timeout(self.remote.report_timeout(), list);
        let (nodes, list) = tokio::join!(join_all(states), list);

        let chain = self.topics.chain(topic);
        let mut groups: Vec<_> = list
            .iter()
            .flat_map(|list| &list.groups)
            .filter(|group| is_visible(&group.name))
            .map(|group| (group.name.clone(), earlier_records(&chain, group)))
            .filter(|(_, left)| *left != Some(0))
            .collect();
        let groups_total = groups.len();
        groups.truncate(LISTED_GROUPS_MAX);

        let has_all_groups = list.is_ok_and(|list| list.silent.is_empty());
        Some(SwitchProgress {
            from: predecessor.mode,
            from_partitions: succession.partitions,
            time: succession.since,
            is_done: succession.is_complete() && has_all_groups && groups_total == 0,
            nodes,
            groups,
            groups_total,
            has_all_groups,
        })
    }

    /// Returns the groups that read a topic, sorted by name and with their lags.
    async fn groups_reading(&self, topic: &TopicName) -> GroupList {
        let filter = GroupFilter {
            topic: Some(topic.clone()),
            ..GroupFilter::default()
        };
        let mut index = self.groups.index(&filter).await;
        let names = index.names();
        let groups = self.groups.describe(&mut index, &names, |_| true).await;
        let silent = index.silent;
        GroupList { groups, silent }
    }

    async fn switch_state(
        &self,
        node: NodeId,
        closing: &SortedSet<NodeId>,
    ) -> (NodeId, SwitchState) {
        let responds = async || {
            timeout(self.remote.report_timeout(), time(&self.remote, node))
                .await
                .is_ok_and(|it| it.is_some())
        };
        let state = if !closing.contains(&node) {
            SwitchState::Switched
        } else if node == self.node.id() || responds().await {
            SwitchState::Pending
        } else {
            SwitchState::Unreachable
        };
        (node, state)
    }
}

/// Returns the nodes that still have to close partitions of a predecessor.
fn closing_nodes(
    catalog: &Catalog,
    predecessor: &catalog::Topic,
    succession: &SuccessorLink,
) -> SortedSet<NodeId> {
    let mut nodes = SortedSet::new();
    for index in succession.open_partitions() {
        match (predecessor.mode, predecessor.partition(index)) {
            (Mode::Gossip, _) => nodes.extend(origin_of(catalog, index)),
            (Mode::Leader, Some(state)) if state.leader.is_none() => nodes.extend(&state.isr),
            (Mode::Leader, state) => nodes.extend(state.and_then(|state| state.leader)),
        }
    }
    nodes
}

/// Returns the number of records from before a topic's latest change that a group has not committed yet, or `None` if a
/// leader did not respond.
fn earlier_records(chain: &Chain, group: &GroupDescription) -> Option<u64> {
    let of_topic = group
        .positions()
        .filter(|it| it.topic == chain.current().name);
    let remaining = |position: &GroupCommit| {
        let logs = chain.logs(position.partition).ok()?;
        let earlier = logs.iter().filter(|log| log.topic.is_closed());
        let unread = earlier.map(|log| log.span.limit().since(log.span.raise(position.offset)));
        match unread.sum() {
            0 => Some(0),
            // `offsets` is only an upper bound, because it includes offsets that were skipped or whose records were
            // deleted.
            offsets => position.lag.map(|lag| lag.min(offsets)),
        }
    };
    of_topic.map(remaining).sum()
}
