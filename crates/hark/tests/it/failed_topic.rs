//! `hark sub --exec --failed-topic` (a dead-letter topic): no message blocks the worker, and every failed message can
//! be traced.

use std::path::Path;

use serde_json::{Value, json};

use crate::support::{Answer, Node, node, run};

fn publish(node: &Node, topic: &str, bad: &Value) {
    node.publish_records(topic, &[bad.clone(), json!({"message": "good"})]);
}

/// Runs a worker that accepts only the good message, and asserts that it processes that message.
fn work(node: &Node, directory: &Path, topic: &str, failed: &str, options: &[&str]) -> Answer {
    let mut sub = node.hark(&format!("sub {topic} --group g --until end"));
    sub.args(["--retries", "0", "--failed-topic", failed]);
    sub.args(["--exec", "grep -ax good"]).args(options);
    let answer = run(sub.current_dir(directory)).exits(0);
    assert_eq!(answer.stdout, "good\n", "{topic}");
    answer
}

fn only_record(node: &Node, topic: &str) -> Value {
    node.json(&format!("sub {topic} --from earliest --until end"))
}

fn many_headers(count: usize) -> Value {
    (0..count).map(|n| (format!("h{n}"), json!("v"))).collect()
}

#[test]
fn a_failed_message_is_stored_without_the_parts_that_do_not_fit() {
    let (directory, node) = node();
    let long = |bytes: usize| "x".repeat(bytes);
    // Each case: the failed topic's options, the message, and the parts that must be omitted.
    let cases = [
        ("", json!({"message": long(1_500_000)}), ""),
        (
            "",
            json!({"message": "a", "key": "\0", "headers": {"h": long(200_000)}}),
            "",
        ),
        ("", json!({"message": null, "key": "k"}), ""),
        ("--cleanup compact", json!({"message": "no key"}), ""),
        (
            "",
            json!({"message": "a", "headers": many_headers(1024)}),
            "headers",
        ),
        (
            "--max-message-bytes 1KiB",
            json!({"message": long(900), "key": "k"}),
            "message",
        ),
        (
            "--max-message-bytes 1KiB",
            json!({"message": long(900), "key": "k", "headers": {"h": long(900)}}),
            "message,headers",
        ),
        (
            "--max-message-bytes 1KiB",
            json!({"message": "a", "key": long(900)}),
            "message,headers,key",
        ),
    ];
    for (number, (options, bad, omitted)) in cases.into_iter().enumerate() {
        let topic = format!("t{number}");
        let failed = format!("failed{number}");
        node.ok(&format!("topic create {topic} --max-message-bytes 2MiB"));
        if !options.is_empty() {
            node.ok(&format!("topic create {failed} {options}"));
        }
        publish(&node, &topic, &bad);
        work(&node, directory.path(), &topic, &failed, &[]);
        let record = only_record(&node, &failed);
        let header = |name: &str| record["headers"][format!("hark-failed-{name}")].as_str();
        let place = ["topic", "partition", "offset"].map(header);
        assert_eq!(place, [Some(&*topic), Some("0"), Some("0")]);
        assert_eq!(header("omitted").unwrap_or_default(), omitted, "{topic}");
        for part in ["message", "key"]
            .into_iter()
            .filter(|it| !omitted.contains(it))
        {
            assert!(record[part] == bad[part], "{topic}: {part}");
        }
    }
}

#[test]
fn a_failed_topic_with_the_lowest_size_limit_gets_only_a_reference() {
    let (directory, node) = node();
    let long = "n".repeat(249);
    let cut = format!("{}*/0/0", "n".repeat(51));
    for (failed, topic, expected) in [("a", "jobs", "jobs/0/0"), ("b", &long, &cut)] {
        node.ok(&format!("topic create {failed} --max-message-bytes 128"));
        publish(&node, topic, &json!({"message": "bad"}));
        work(&node, directory.path(), topic, failed, &[]).warns(topic);
        assert_eq!(only_record(&node, failed)["message"], expected);
    }
}

#[test]
fn write_access_to_the_failed_topic_is_enough_for_an_oversized_message() {
    let (directory, node) = node();
    node.ok("topic create jobs --max-message-bytes 2MiB");
    node.ok("topic create failed");
    publish(&node, "jobs", &json!({"message": "x".repeat(1_500_000)}));
    node.admin("acl allow anonymous read * --group *");
    node.admin("acl allow anonymous write failed");
    node.admin("user add root --admin --no-password");
    // An error that a smaller record cannot avoid stops the command, even with a topic pattern.
    let words = "sub j* -f earliest --retries 0 --failed-topic forbidden --exec false";
    let refused = node.run(words).exits(77);
    refused.warns("cannot set offset 0");
    work(&node, directory.path(), "jobs", "failed", &[]).warns("without its message");
    let record = only_record(&node, "failed");
    assert_eq!(record["headers"]["hark-failed-omitted"], "message");
}

#[test]
fn a_message_that_cannot_be_opened_is_set_aside_sealed() {
    let (directory, node) = node();
    let hark = |words: &str| {
        let mut command = node.hark(words);
        run(command.current_dir(directory.path())).exits(0).stdout
    };
    hark("key new ours");
    hark("key new theirs");
    hark("pub jobs secret --seal theirs");
    hark("pub jobs plain");
    hark("pub jobs good --seal ours");
    let answer = work(
        &node,
        directory.path(),
        "jobs",
        "failed",
        &["--open", "ours"],
    );
    answer.warns("sealed for other keys");
    let read = hark("sub failed -f earliest --until end --open theirs --unopened show");
    assert_eq!(read, "secret\nplain\n");
    let last = node.json("last failed");
    assert_eq!(last["headers"]["hark-failed-unopened"], "it is not sealed");
}
