//! A topic changes its mode twice while `hark pub` writes thousands of lines. A group and an SSE consumer on different
//! nodes must each receive every line exactly once.

use test_support::scaled;

use crate::fixtures::{Cluster, Publisher, Subscriber, run, source_lines};

const TOPIC: &str = "sources";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_changes_its_mode_while_it_is_written_and_read() {
    let count = scaled(6_000, 20_000);
    let mut lines = source_lines(count);
    let cluster = Cluster::form(3).await;
    let servers = cluster.servers();
    run(&servers, &format!("topic create {TOPIC} --partitions 6")).ok();

    let group = Subscriber::by_group(&[&cluster.nodes[2]], TOPIC);
    let events = Subscriber::by_sse(&cluster.nodes[1], TOPIC);

    let publisher = Publisher::start(&servers, TOPIC, &lines);
    for (turn, mode) in ["gossip", "leader"].into_iter().enumerate() {
        let before = events.len();
        publisher.release(count * (turn + 1) / 3);
        events.until_received(before + 1).await;
        let printed = run(&servers, &format!("topic mode {TOPIC} {mode}")).ok();
        assert!(printed.contains(mode), "{printed}");
    }
    publisher.finish().await;

    lines.sort_unstable();
    for (name, subscriber) in [("the group", group), ("the events", events)] {
        let mut received = subscriber.lines(count).await;
        received.sort_unstable();
        let difference = received.iter().zip(&lines).find(|(a, b)| a != b);
        assert_eq!((received.len(), difference), (count, None), "{name}");
    }
}
