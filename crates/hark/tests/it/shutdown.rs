//! A node's warnings at shutdown.

use test_support::eventually;

use crate::forming::free;
use crate::support::{Node, TIMEOUT, node};

fn use_it(node: &Node) {
    for (topic, mode) in [("spread", "gossip"), ("led", "leader")] {
        node.ok(&["topic", "create", topic, "--mode", mode]);
        node.ok(&["pub", topic, "hello"]);
        node.ok(&[
            "sub", topic, "--group", "readers", "--from", "earliest", "--count", "1",
        ]);
    }
}

fn stop_and_read_stderr(node: Node) -> String {
    node.signal("TERM");
    let (code, printed) = node.complaint();
    assert_eq!(code, Some(0), "{printed}");
    printed
}

#[test]
fn a_single_node_stops_without_warnings() {
    let (_data, node) = node();
    use_it(&node);
    let printed = stop_and_read_stderr(node);
    assert!(!printed.contains("WARN"), "{printed}");
}

#[test]
fn a_node_warns_of_messages_that_no_other_node_has() {
    let data = test_support::memory_dir().unwrap();
    let peer = free(1)[0].to_string();
    let first = Node::start(&data.path().join("first"), &["--peer-address", &peer]);
    let joins = ["--peers", &peer, "--peer-address", "127.0.0.1:0"];
    let second = Node::start(&data.path().join("second"), &joins);
    first.ok(&["topic", "create", "spread", "--mode", "gossip"]);
    drop(second);
    eventually("the cluster notices", TIMEOUT, || {
        first.ok(&["node", "list"]).contains(" down ")
    });
    first.ok(&["pub", "spread", "hello"]);
    let printed = stop_and_read_stderr(first);
    assert!(printed.contains("are on this node only"), "{printed}");
}
