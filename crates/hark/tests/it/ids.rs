//! Message ids on the command line.

use serde_json::Value;

use crate::support::{node, run};

const READ: [&str; 4] = ["--from", "earliest", "--until", "end"];

#[test]
fn a_second_run_with_the_same_ids_stores_nothing() {
    let (_directory, node) = node();
    let publish = ["pub", "t", "one", "--id", "a", "-H", "h=v", "--key", "k"];
    assert_eq!(node.json(&publish)["duplicate"], Value::Null);
    assert!(node.ok(&publish).starts_with("already published to t"));
    let other = node.run("pub t two --id a").exits(5);
    other.warns("id_reused");
    node.run_with_input("pub t --id b", "x\n")
        .warns("--id-field");

    let lines = "{\"n\":1}\n{\"n\":2}\n{\"n\":1}\n{\"n\":3}\n";
    for _ in 0..2 {
        node.run_with_input("pub t --id-field n", lines).exits(0);
    }
    let stored = node.ok(&[&["sub", "t"][..], &READ].concat());
    assert_eq!(stored, "one\n{\"n\":1}\n{\"n\":2}\n{\"n\":3}\n");
}

#[test]
fn each_failure_of_a_message_with_an_id_reaches_the_failed_topic() {
    let (_directory, node) = node();
    node.ok("pub jobs bad --id a");
    for group in ["one", "two"] {
        let mut sub = node.hark(&format!("sub jobs --group {group} --retries 0"));
        run(sub
            .args(READ)
            .args(["--failed-topic", "failed", "--exec", "false"]))
        .exits(0);
    }
    let failed = node.ok(&[&["sub", "failed", "--output", "json"][..], &READ].concat());
    assert_eq!(
        failed.matches(r#""hark-failed-id":"a""#).count(),
        2,
        "{failed}"
    );
    assert!(!failed.contains("hark-id"), "{failed}");
}
