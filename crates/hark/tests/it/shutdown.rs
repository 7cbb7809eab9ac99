//! A node's warnings at shutdown.

use crate::support::{Node, free_address, node, until};

fn use_it(node: &Node) {
    for (topic, mode) in [("spread", "gossip"), ("led", "leader")] {
        node.ok(&format!("topic create {topic} --mode {mode}"));
        node.ok(&format!("pub {topic} hello"));
        node.ok(&format!(
            "sub {topic} --group readers --from earliest --count 1"
        ));
    }
}

#[test]
fn a_single_node_stops_without_warnings() {
    let (_data, node) = node();
    use_it(&node);
    let printed = node.stop();
    assert!(!printed.contains("WARN"), "{printed}");
}

#[test]
fn a_node_warns_of_messages_that_no_other_node_has() {
    let data = test_support::memory_dir().unwrap();
    let peer = free_address().to_string();
    let first = Node::start(
        &data.path().join("first"),
        &format!("--peer-address {peer}"),
    );
    let joins = ["--peers", &peer, "--peer-address", "127.0.0.1:0"];
    let second = Node::start(&data.path().join("second"), &joins);
    first.ok("topic create spread --mode gossip");
    drop(second);
    until("the cluster notices", || {
        first.ok("node list").contains(" down ")
    });
    first.ok("pub spread hello");
    let printed = first.stop();
    let warnings = printed
        .lines()
        .filter(|it| it.contains("on this node only"));
    let topics = Vec::from_iter(warnings.map(|it| it.rsplit("topic=").next()));
    assert_eq!(topics, [Some("spread")], "{printed}");
}
