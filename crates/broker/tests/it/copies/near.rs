//! Reading from a copy instead of the leader.

use std::time::Duration;

use broker::Start;
use model::NodeId;

use super::Copies;
use crate::fetch::from_copy;
use crate::node::{options, poll, texts};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_prefers_a_node_reads_its_copies() {
    let copies = Copies::new(3, Some(3), options()).await;
    let leader = copies.leader();
    let near = copies.another_than(leader);
    let broker = &copies.nodes[usize::from(near.0)].broker;
    for text in ["a", "b"] {
        copies.say(leader, text).await.unwrap();
    }
    // A copy hears a moment later what is committed.
    let started = std::time::Instant::now();
    let mut read = Vec::new();
    while read.len() < 2 {
        let polled = broker.poll(from_copy(near, poll(&copies.name, Start::Earliest)));
        read = texts(&polled.await.unwrap().records);
        assert!(started.elapsed() < Duration::from_secs(20), "{read:?}");
    }
    assert_eq!(read, ["a", "b"]);

    // Without the leader its copies are read all the same.
    copies.hub.cut(leader, true);
    let polled = broker.poll(from_copy(near, poll(&copies.name, Start::Earliest)));
    assert_eq!(texts(&polled.await.unwrap().records), ["a", "b"]);

    // A node that does not answer is no reason not to read.
    copies.hub.cut(leader, false);
    let gone = NodeId(9);
    let polled = broker.poll(from_copy(gone, poll(&copies.name, Start::Earliest)));
    assert_eq!(texts(&polled.await.unwrap().records), ["a", "b"]);
}
