//! Reading from a follower instead of the leader.

use std::time::Duration;

use broker::{GroupPollRequest, MemberOptions, ReadStart};
use model::NodeId;
use test_broker::{options, until};

use super::Replicas;
use crate::fixtures::{from_replica, group_poll, poll, texts};

#[tokio::test(start_paused = true)]
async fn a_reader_that_prefers_a_node_reads_its_replicas() {
    let cluster = Replicas::new(3, Some(3), options()).await;
    let leader = cluster.leader();
    let near = cluster.other_than(leader);
    let broker = &cluster.node(near).broker;
    for text in ["a", "b"] {
        cluster.send(leader, text).await.unwrap();
    }
    // A follower learns the high watermark slightly later than the leader.
    let read = async || {
        let polled = broker.poll(from_replica(near, poll(&cluster.name, ReadStart::Earliest)));
        texts(&polled.await.unwrap().records)
    };
    assert_eq!(until(read, |it| it.len() >= 2).await, ["a", "b"]);

    // The follower serves reads even while the leader is unreachable.
    cluster.hub.cut(leader, true);
    let polled = broker.poll(from_replica(near, poll(&cluster.name, ReadStart::Earliest)));
    assert_eq!(texts(&polled.await.unwrap().records), ["a", "b"]);

    // So it does for a stream, which resolves its start first.
    let name = &cluster.name;
    let start = &ReadStart::Earliest;
    broker.resolve(name, start).await.unwrap_err();
    let cursor = broker.resolve_for(name, start, Some(near)).await.unwrap();
    let polled = broker.poll(from_replica(near, poll(name, ReadStart::Cursor(cursor))));
    assert_eq!(texts(&polled.await.unwrap().records), ["a", "b"]);

    // If the preferred node does not exist, the read falls back to the leader.
    cluster.hub.cut(leader, false);
    let gone = NodeId(9);
    let polled = broker.poll(from_replica(gone, poll(&cluster.name, ReadStart::Earliest)));
    assert_eq!(texts(&polled.await.unwrap().records), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_prefers_a_node_reads_its_replicas() {
    let cluster = Replicas::new(3, Some(3), options()).await;
    let delivered = || {
        let nodes = cluster.nodes.iter();
        Vec::from_iter(nodes.map(|node| node.monitor().counters().delivered.records))
    };
    let mut poll = GroupPollRequest {
        wait: Duration::from_secs(20),
        ..group_poll(&cluster.name, "one")
    };
    for node in [0_u16, 1, 2, 9] {
        let text = node.to_string();
        let before = delivered();
        cluster.send(cluster.leader(), &text).await.unwrap();
        let options = MemberOptions {
            prefer: Some(NodeId(node)),
            ..MemberOptions::default()
        };
        let answer = cluster.nodes[0].group_poll(poll.clone(), options);
        let polled = answer.await.unwrap().polled;
        assert_eq!(texts(&polled.records), [text]);
        poll.done = Some(polled.cursor);
        let served = delivered()
            .into_iter()
            .zip(before)
            .map(|(now, before)| now - before);
        let served = Vec::from_iter(served);
        assert_eq!(served.iter().sum::<u64>(), 1, "{served:?}");
        assert!(
            served.get(usize::from(node)).is_none_or(|it| *it == 1),
            "{served:?}"
        );
    }
}
