//! Catalog commands and small helpers for the tests.

use std::time::Duration;

use catalog::{Catalog, Command, CommandOutcome, NodeState, RaftId, TopicSettings};
use model::{Mode, NodeId, Timestamp, TopicId};

pub(crate) fn topic(n: u32) -> Command {
    let mut id = [0; 16];
    id[..4].copy_from_slice(&n.to_be_bytes());
    Command::CreateTopic {
        id: TopicId::from_bytes(id),
        name: format!("t{n}").parse().unwrap(),
        partitions: 3,
        replication_factor: 1,
        mode: Mode::Leader,
        settings: TopicSettings::default(),
        created: Timestamp::from_millis(1).unwrap(),
        preferred_leader: None,
    }
}

pub(crate) fn first_of(outcome: &CommandOutcome) -> u64 {
    match outcome {
        CommandOutcome::ProducerIds { first, .. } => *first,
        other => panic!("not producer ids: {other:?}"),
    }
}

pub(crate) fn has_topic(catalog: &Catalog, n: u32) -> bool {
    catalog.topic(&format!("t{n}").parse().unwrap()).is_some()
}

pub(crate) fn remove_node(id: u16) -> Command {
    Command::RemoveNode {
        id: NodeId(id),
        lose_partitions: false,
    }
}

pub(crate) fn set_state(id: u16, state: NodeState) -> Command {
    let id = NodeId(id);
    Command::SetNodeState { id, state }
}

/// Returns the Raft id of a node's first disk.
pub(crate) fn raft(id: u16) -> RaftId {
    RaftId::new(NodeId(id), 0)
}

pub(crate) async fn sleep_secs(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

pub(crate) async fn sleep_ms(millis: u64) {
    tokio::time::sleep(Duration::from_millis(millis)).await;
}

/// Runs in a new runtime with paused time, so that no state leaks between runs.
pub(crate) fn run_paused<T>(future: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build();
    runtime.unwrap().block_on(future)
}
