//! Conditional publishes on the command line.

use crate::support::node;

#[test]
fn a_version_holds_until_its_key_changes() {
    let (_directory, node) = node();
    let receipt = node.json("pub t one --key k --if-version absent");
    let version = receipt["version"].as_str().unwrap();
    assert_eq!(node.json("last t --key k")["version"], version);

    let publish = format!("pub t --key k --if-version {version}");
    let published = node.run_with_input(&publish, "two\r\nthree\n").exits(0);
    published.prints("published 2 messages");
    let refused = node.run_with_input(&publish, "four\nfive\n").exits(5);
    refused.warns("condition_failed");

    node.run("pub t x --if-version absent")
        .exits(2)
        .warns("--key");
    node.run("pub t x --key k --if-version 7")
        .exits(2)
        .warns("version");

    node.run("pub t x --key k --if-version present --acks 1")
        .exits(5)
        .warns("in-sync");

    let stored = node.ok("sub t --from earliest --until end --require-current");
    assert_eq!(stored, "one\ntwo\nthree\n");
}
