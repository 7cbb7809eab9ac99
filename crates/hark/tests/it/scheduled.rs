//! Delayed messages on the command line.

use crate::support::node;

#[test]
fn messages_are_scheduled_listed_and_cancelled() {
    let (_directory, node) = node();
    let later = ["pub", "t", "later", "--id", "a", "--delay", "1h"];
    assert!(node.ok(&later).starts_with("scheduled in t for "));
    assert!(node.ok(&later).starts_with("already scheduled"));
    assert!(node.ok("topic scheduled t").contains("later"));
    assert_eq!(node.ok("topic cancel t a"), "cancelled a\n");
    node.run("topic cancel t a").warns("unknown_message");

    let past = ["pub", "t", "--at", "2020-01-01T00:00:00Z"];
    node.run_with_input(&past, "one\ntwo\n").exits(0);
    let read = node.ok("sub t --from earliest -n 2");
    assert_eq!(read, "one\ntwo\n");
}
