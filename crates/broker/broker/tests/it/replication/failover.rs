//! Calls that are in flight when their link is cut or their node is paused.

use std::time::Duration;

use broker::{GroupPollRequest, PollRequest, ReadStart};
use catalog::{Command, TopicSettings};
use futures_util::future::join;
use model::{Mode, NodeId, Offset, Timestamp, TopicId};
use test_broker::eventually;
use tokio::time::timeout;

use super::{Replicas, TIMEOUT};
use crate::calls::Calls as _;
use crate::cluster::{Hub, until_applied};
use crate::fixtures::{group_poll, poll, texts, three_replicas, topic};

/// Longer than a test may take, so a call that waits for its own timeout fails the test.
const LONG_POLL: Duration = Duration::from_secs(120);

/// Returns the node that is neither `node` nor its successor as leader.
fn bystander(node: NodeId) -> NodeId {
    NodeId(u16::from(node == NodeId(0)))
}

#[tokio::test(start_paused = true)]
async fn requests_on_a_cut_link_are_repeated_and_nothing_is_stored_twice() {
    let cluster = Replicas::new(3, Some(3), three_replicas()).await;
    let leader = cluster.leader();
    let through = bystander(cluster.leader());
    let broker = &cluster.node(through).broker;
    // Allocate producer ids, so that this node can forward publishes idempotently.
    broker.new_producer().await.unwrap();
    cluster.hub.reroute_answers(leader, 2);
    let receipt = cluster.send(through, "once").await.unwrap();
    assert_eq!((receipt.offset.get(), receipt.duplicate), (0, false));
    cluster.hub.reroute_answers(leader, 2);
    let last = broker.last(&cluster.name).await.unwrap().record;
    assert_eq!(texts(last.as_slice()), ["once"]);
    assert_eq!(cluster.read(leader).await, ["once"]);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_reader_moves_from_a_paused_leader_to_the_next() {
    let cluster = Replicas::new(3, Some(3), three_replicas()).await;
    let leader = cluster.leader();
    let through = bystander(cluster.leader());
    let waiting = PollRequest {
        wait: LONG_POLL,
        ..poll(&cluster.name, ReadStart::Earliest)
    };
    let broker = &cluster.node(through).broker;
    let fail_over = async {
        // The read has sent its fetch by then.
        tokio::time::sleep(Duration::from_millis(300)).await;
        cluster.hub.pause(leader);
        cluster.hub.fence(leader, true);
        assert_ne!(cluster.leader(), through);
        cluster.send_retrying(cluster.leader(), "after").await;
    };
    let read = timeout(TIMEOUT, join(broker.poll(waiting), fail_over)).await;
    assert_eq!(texts(&read.unwrap().0.unwrap().records), ["after"]);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_member_moves_from_a_paused_coordinator_to_the_next() {
    let cluster = Replicas::new(3, Some(3), three_replicas()).await;
    let first = group_poll(&cluster.name, "one");
    cluster.nodes[0].poll_group(first.clone()).await;
    let coordinator = cluster.replicated_coordinator().await;
    let through = bystander(coordinator);
    let broker = &cluster.node(through).broker;
    let member = async {
        loop {
            let waiting = GroupPollRequest {
                wait: LONG_POLL,
                ..first.clone()
            };
            let records = broker.poll_group(waiting).await.polled.records;
            if !records.is_empty() {
                return texts(&records);
            }
        }
    };
    let fail_over = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        cluster.hub.pause(coordinator);
        cluster.hub.fence(coordinator, true);
        cluster.send_retrying(through, "after").await;
    };
    let read = timeout(TIMEOUT, join(member, fail_over)).await;
    assert_eq!(read.unwrap().0, ["after"]);
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_was_placed_on_a_node_just_before_its_fence_fails_over() {
    let cluster = Replicas::new(3, Some(3), three_replicas()).await;
    cluster.hub.set_down(NodeId(2), true);
    let id = TopicId::from_bytes([7; 16]);
    let places = [[2, 0, 1], [0, 2, 1]].map(|nodes| nodes.map(NodeId).to_vec());
    let create = Command::PlaceTopic {
        id,
        name: topic("late"),
        places: places.to_vec(),
        copies: None,
        mode: Mode::Leader,
        settings: TopicSettings::default(),
        created: Timestamp::default(),
    };
    cluster.hub.agree(&create).unwrap();
    eventually("the fenced node is in no ISR", || {
        let catalog = cluster.hub.catalog();
        let mut states = catalog.topic_by_id(id).unwrap().partitions.iter();
        states.all(|state| state.leader.is_some() && !state.isr.contains(&NodeId(2)))
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_fails_over_before_it_is_opened_starts_at_offset_zero() {
    for replicas in [&[2, 0][..], &[2, 0, 1]] {
        let (hub, nodes) = Hub::with_options(3, three_replicas()).await;
        let name = topic("late");
        let create = Command::PlaceTopic {
            id: TopicId::from_bytes([7; 16]),
            name: name.clone(),
            places: vec![replicas.iter().copied().map(NodeId).collect()],
            copies: Some(replicas.len() as u16),
            mode: Mode::Leader,
            settings: TopicSettings::default(),
            created: Timestamp::default(),
        };

        // No task runs between these two steps, so the followers first see the topic with its second leader.
        hub.agree(&create).unwrap();
        hub.set_down(NodeId(2), true);
        until_applied(&nodes[..2]).await;

        let catalog = hub.catalog();
        let leader = catalog.topic(&name).unwrap().partitions[0].leader.unwrap();
        let described = nodes[usize::from(leader.0)].topic(&name).unwrap();
        let held = described.partitions[0].held.unwrap();
        assert_eq!(held.end, Offset::ZERO, "with the replicas {replicas:?}");
    }
}
