//! The progress of a topic's replicas, and of a change of its mode.

use broker::{Acks, Broker, GroupPollRequest, ReplicaRole, SwitchState, TopicProgress};
use model::{Mode, NodeId, TopicName};
use test_broker::until;

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{
    group_poll, numbered_texts, publish_of, replicated_topic, topic, topic_in_mode,
};
use crate::gossip::Reader;

async fn progress_until(
    broker: &Broker,
    name: &TopicName,
    holds: impl Fn(&TopicProgress) -> bool,
) -> TopicProgress {
    until(async || broker.topic_progress(name).await.unwrap(), holds).await
}

/// Returns each node's reachability, and the records that it lacks in all logs.
fn lacking(progress: &TopicProgress) -> Vec<(bool, Option<u64>)> {
    let nodes = progress.nodes.iter();
    nodes
        .map(|node| {
            (
                node.is_reachable,
                node.behind.iter().map(|(_, it)| *it).sum(),
            )
        })
        .collect()
}

fn records(progress: &TopicProgress) -> Vec<u64> {
    progress.logs.iter().map(|log| log.records).collect()
}

#[tokio::test(start_paused = true)]
async fn the_far_side_of_a_partition_falls_behind_and_converges() {
    let (hub, nodes, name) = Hub::with_gossip_topic(3, 3).await;
    nodes[0].send_texts(&name, &numbered_texts(0, 0..2)).await;
    progress_until(&nodes[0].broker, &name, TopicProgress::is_converged).await;
    let before = progress_until(&nodes[2].broker, &name, TopicProgress::is_converged).await;
    assert_eq!(records(&before), [2]);

    hub.part([NodeId(2)]);
    hub.move_to_minority(NodeId(2));
    tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    for round in 1..=2 {
        for (id, node) in nodes.iter().enumerate() {
            node.send_texts(&name, &numbered_texts(id, 0..3)).await;
        }
        let expected = [(true, Some(0)), (true, Some(0)), (false, Some(6 * round))];
        let near = progress_until(&nodes[0].broker, &name, |it| lacking(it) == expected).await;
        assert!(!near.is_converged() && near.nodes[2].heard.is_some());
        let far = nodes[2].topic_progress(&name).await.unwrap();
        let behind = (false, Some(3 * round));
        assert_eq!(lacking(&far), [behind, behind, (true, Some(0))]);
        assert!(far.nodes[0].heard < far.nodes[2].heard);
    }

    hub.part([]);
    hub.return_to_majority(NodeId(2));
    for node in &nodes {
        let healed = progress_until(&node.broker, &name, TopicProgress::is_converged).await;
        assert_eq!(records(&healed), [8, 6, 6]);
    }
}

#[tokio::test(start_paused = true)]
async fn progress_of_an_unreachable_node_falls_back_to_gossiped_offsets() {
    let (hub, nodes, name) = Hub::with_gossip_topic(2, 2).await;
    // The second push is sent only after the first was acknowledged.
    for _ in 0..2 {
        let publish = publish_of(&name, &["m"]);
        nodes[0].publish(publish, Acks::All).await.unwrap();
    }
    hub.part([NodeId(1)]);
    nodes[0].send_texts(&name, &numbered_texts(0, 0..5)).await;
    let progress = nodes[0].topic_progress(&name).await.unwrap();
    assert!(
        matches!(lacking(&progress)[1], (false, Some(5..=6))),
        "{progress:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn roles_are_reported_without_subscribing() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(4, 1).await;
    let assigned = nodes[0].topic_progress(&name).await.unwrap().nodes[0].node;
    let others = Vec::from_iter(nodes.iter().filter(|node| node.id != assigned));
    let [writer, reader, observer] = others[..] else {
        panic!("three nodes are not assigned")
    };
    writer.send_texts(&name, &numbered_texts(0, 0..3)).await;
    Reader::of(&reader.broker, &name, 3).await;
    let is_complete = |it: &TopicProgress| it.is_converged() && it.nodes.len() == 3;
    let progress = progress_until(&observer.broker, &name, is_complete).await;
    let mut expected = [
        (assigned, ReplicaRole::Assigned),
        (writer.id, ReplicaRole::Writer),
        (reader.id, ReplicaRole::Subscribed),
    ];
    expected.sort_by_key(|(node, _)| *node);
    assert_eq!(
        Vec::from_iter(progress.nodes.iter().map(|it| (it.node, it.role))),
        expected
    );
    assert_eq!(
        (progress.logs[0].writer, records(&progress)),
        (Some(writer.id), vec![3])
    );
    assert!(!observer.subscribers()[0].nodes.contains(&observer.id));
}

#[tokio::test(start_paused = true)]
async fn a_leader_remembers_a_follower_that_has_left_the_isr() {
    let (hub, nodes) = Hub::of(3).await;
    let name = topic("t");
    let created = nodes[0].create(replicated_topic("t", 1, 3)).await;
    let leader = usize::from(created.partitions[0].leader.unwrap().0);
    let lost = (leader + 1) % 3;
    let other = &nodes[(leader + 2) % 3].broker;
    other.send_texts(&name, &numbered_texts(0, 0..2)).await;
    hub.set_down(nodes[lost].id, true);
    other.send_texts(&name, &numbered_texts(0, 2..7)).await;
    let mut expected = [(true, Some(0)); 3];
    expected[lost] = (false, Some(5));
    let progress = other.topic_progress(&name).await.unwrap();
    assert_eq!(
        (lacking(&progress), records(&progress)),
        (expected.to_vec(), vec![7])
    );
    assert!(progress.nodes[lost].heard.is_some() && progress.switch.is_none());
    hub.set_down(nodes[lost].id, false);
    progress_until(other, &name, TopicProgress::is_converged).await;
}

#[tokio::test(start_paused = true)]
async fn a_switch_is_done_when_its_groups_have_committed_the_earlier_records() {
    for (from, to) in [(Mode::Leader, Mode::Gossip), (Mode::Gossip, Mode::Leader)] {
        let (_hub, nodes) = Hub::of(3).await;
        let name = topic("t");
        let broker = &nodes[0].broker;
        broker.create(topic_in_mode("t", from, None)).await;
        broker.send_texts(&name, &numbered_texts(0, 0..5)).await;
        let consume = async |max_records| {
            let poll = GroupPollRequest {
                max_records,
                ..group_poll(&name, "c")
            };
            let read = async || broker.poll_group(poll.clone()).await.polled;
            let cursor = until(read, |it| !it.records.is_empty()).await.cursor;
            broker.commit_as("c", cursor).await;
        };
        consume(2).await;
        let partitions = (to == Mode::Leader).then_some(3);
        let switched = broker.switch(&name, to, partitions).await;
        assert!(
            switched.partitions.iter().all(|it| it.held.is_some()),
            "{switched:?}"
        );
        broker.send_texts(&name, &numbered_texts(0, 5..9)).await;

        let has_groups =
            |it: &TopicProgress| it.switch.as_ref().is_some_and(|it| it.has_all_groups);
        let switch = progress_until(&nodes[1].broker, &name, has_groups)
            .await
            .switch
            .unwrap();
        assert_eq!(switch.groups, [("g".to_owned(), Some(3))], "{switch:?}");
        assert_eq!(
            (switch.from, switch.groups_total, switch.is_done),
            (from, 1, false)
        );
        consume(3).await;
        let is_done = |it: &TopicProgress| it.switch.as_ref().unwrap().is_done;
        let done = progress_until(&nodes[1].broker, &name, is_done).await;
        assert_eq!((done.mode, done.switch.unwrap().groups_total), (to, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_switch_lists_an_unreachable_origin_until_its_log_is_closed() {
    let (hub, nodes, name) = Hub::with_gossip_topic(3, 2).await;
    let broker = &nodes[0].broker;
    nodes[2].send_texts(&name, &numbered_texts(2, 0..2)).await;
    hub.cut(NodeId(2), true);
    broker.switch(&name, Mode::Leader, None).await;
    let switch = broker.topic_progress(&name).await.unwrap().switch.unwrap();
    let states = Vec::from_iter(switch.nodes.iter().map(|(_, state)| *state));
    let switched = SwitchState::Switched;
    let unreachable = SwitchState::Unreachable;
    assert_eq!(states, [switched, switched, unreachable]);
    assert!(!switch.is_done);
    hub.fence(NodeId(2), true);
    progress_until(broker, &name, |it| it.switch.as_ref().unwrap().is_done).await;
}
