//! The route for the progress of a topic's replicas, and of its latest change of mode or partition count.

use std::borrow::Cow;

use broker::{NodeProgress, ReplicaRole, SwitchProgress, SwitchState};
use door_http::convert::{mode_name, node_names};
use door_http::door::Door;
use door_http::input::{NoQuery, TopicParam};
use door_http::reply::{self, Reply};
use http_api::{
    LogProgressAnswer, ModeName, NodeProgressAnswer, ProgressAnswer, ReplicaProgressAnswer,
    SwitchAnswer, SwitchGroupAnswer, SwitchNodeAnswer,
};
use model::Timestamp;

pub(crate) async fn progress(door: Door, TopicParam(topic): TopicParam, _: NoQuery) -> Reply {
    let progress = door.client().topic_progress(&topic).await?;
    let mode = mode_name(progress.mode);
    let logs = progress.logs.iter().map(|log| LogProgressAnswer {
        partition: log.partition.0,
        writer: log.writer.map(|node| node.0),
        records: log.records,
    });
    reply::ok(&ProgressAnswer {
        topic: topic.to_string(),
        mode,
        time: progress.time.as_millis(),
        node: door.client().node().0,
        logs: logs.collect(),
        nodes: progress.nodes.iter().map(node_answer).collect(),
        converged: progress.is_converged(),
        switch: progress.switch.map(|switch| switch_answer(switch, mode)),
        node_names: node_names(door.client()),
    })
}

fn node_answer(node: &NodeProgress) -> NodeProgressAnswer {
    let logs = node
        .behind
        .iter()
        .map(|(partition, behind)| ReplicaProgressAnswer {
            partition: partition.0,
            behind: *behind,
        });
    NodeProgressAnswer {
        node: node.node.0,
        role: Cow::Borrowed(match node.role {
            ReplicaRole::Assigned => "assigned",
            ReplicaRole::Subscribed => "subscribed",
            ReplicaRole::Writer => "writer",
        }),
        reachable: node.is_reachable,
        heard: node.heard.map(Timestamp::as_millis),
        logs: logs.collect(),
    }
}

fn switch_answer(switch: SwitchProgress, to: ModeName) -> SwitchAnswer {
    let nodes = switch.nodes.iter().map(|(node, state)| SwitchNodeAnswer {
        node: node.0,
        state: Cow::Borrowed(match state {
            SwitchState::Switched => "switched",
            SwitchState::Pending => "pending",
            SwitchState::Unreachable => "unreachable",
        }),
    });
    let groups = switch.groups.into_iter();
    let groups = groups.map(|(name, remaining)| SwitchGroupAnswer { name, remaining });
    SwitchAnswer {
        from: mode_name(switch.from),
        to,
        from_partitions: switch.from_partitions,
        time: switch.time.as_millis(),
        done: switch.is_done,
        nodes: nodes.collect(),
        groups: groups.collect(),
        groups_total: switch.groups_total as u64,
        groups_incomplete: !switch.has_all_groups,
    }
}
