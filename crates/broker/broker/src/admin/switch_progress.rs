//! Reports how far a topic's latest change of mode or partition count has come.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_api::{
    GroupCommit, GroupDescription, GroupFilter, GroupList, SwitchProgress, SwitchState,
};
use broker_nodes::watchdog::rpc::time;
use broker_partitions::topic::Topic;
use broker_partitions::topic::gossiped::origin_of;
use catalog::{Catalog, SuccessorLink};
use futures_util::future::join_all;
use model::{Mode, NodeId, Offset, OriginEpoch, PartitionIndex, TopicName};
use tokio::time::timeout;

use super::Admin;

const LISTED_GROUPS_MAX: usize = 50;

/// The records of a topic from before its latest change.
struct EarlierRecords<'a> {
    topic: &'a TopicName,
    /// The first offset that the current topic may use. The offsets of all predecessors are lower.
    limit: Offset,
    successions: Vec<&'a Arc<SuccessorLink>>,
}

impl Admin {
    pub(super) async fn switch_progress(
        &self,
        topic: &Topic,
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
        let list = timeout(
            self.remote.report_timeout(),
            Box::pin(self.groups_reading(&topic.name)),
        );
        let (nodes, list) = tokio::join!(join_all(states), list);
        let earlier = EarlierRecords {
            topic: &topic.name,
            limit: OriginEpoch::after(Offset::ZERO, topic.created).first_offset(),
            successions: before
                .iter()
                .filter_map(|id| catalog.succession(*id))
                .collect(),
        };
        let groups = list.iter().flat_map(|list| &list.groups);
        let groups = groups.filter(|group| is_visible(&group.name));
        let groups = groups.map(|group| (group.name.clone(), earlier.remaining_for(group)));
        let mut groups: Vec<_> = groups.filter(|(_, left)| *left != Some(0)).collect();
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
        let groups = self.groups.describe_indexed(&mut index, &names).await;
        let silent = index.silent;
        GroupList { groups, silent }
    }

    async fn switch_state(
        &self,
        node: NodeId,
        closing: &BTreeSet<NodeId>,
    ) -> (NodeId, SwitchState) {
        let responds = async || {
            timeout(self.remote.report_timeout(), time(&self.remote, node))
                .await
                .is_ok_and(|it| it.is_some())
        };
        let state = match closing.contains(&node) {
            false => SwitchState::Switched,
            true if node == self.node.id() || responds().await => SwitchState::Pending,
            true => SwitchState::Unreachable,
        };
        (node, state)
    }
}

/// Returns the nodes that the open partitions of a predecessor wait for.
fn closing_nodes(
    catalog: &Catalog,
    predecessor: &catalog::Topic,
    succession: &SuccessorLink,
) -> BTreeSet<NodeId> {
    let partitions = (0..succession.partitions).map(PartitionIndex);
    let mut nodes = BTreeSet::new();
    for index in partitions.filter(|index| succession.end_of(*index).is_none()) {
        match (predecessor.mode, predecessor.partition(index)) {
            (Mode::Gossip, _) => nodes.extend(origin_of(catalog, index)),
            (Mode::Leader, Some(state)) if state.leader.is_none() => nodes.extend(&state.isr),
            (Mode::Leader, state) => nodes.extend(state.and_then(|state| state.leader)),
        }
    }
    nodes
}

impl EarlierRecords<'_> {
    /// Returns how many of these records a group has not committed, or `None` if a leader did not respond.
    fn remaining_for(&self, group: &GroupDescription) -> Option<u64> {
        let of_topic = |it: &&GroupCommit| it.topic == *self.topic;
        let commits = || group.commits.iter().filter(of_topic);
        // A group receives new records only after it has committed all earlier ones.
        let has_moved_on = commits().any(|it| it.offset > self.limit);
        let uncommitted = group.uncommitted.iter().filter(of_topic);
        let uncommitted = uncommitted.filter(|it| it.lag.is_some() || !has_moved_on);
        let unfinished = commits().filter(|it| !self.is_final(it)).chain(uncommitted);
        let earlier = unfinished.filter(|it| it.end.unwrap_or(it.offset) < self.limit);
        earlier.map(|it| it.lag).sum()
    }

    /// Returns true if a commit is at the final offset of a closed partition, which is known without its leader.
    fn is_final(&self, commit: &GroupCommit) -> bool {
        let mut successions = self.successions.iter();
        successions.any(|it| it.end_of(commit.partition) == Some(commit.offset))
    }
}
