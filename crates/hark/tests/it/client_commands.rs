//! Basic client commands against a single node.

use serde_json::Value;

use crate::support::{
    EXPIRING_TIMEOUT, Node, finish, node, piped, run, run_with_input, unreachable_url,
};

#[test]
fn topics_are_created_described_changed_and_deleted() {
    let (_data, node) = node();
    node.ok("topic create orders --partitions 3 --retention 7d");
    let topic = node.json("topic describe orders");
    assert_eq!(topic["partitions"].as_array().unwrap().len(), 3);
    assert_eq!(topic["config"]["retention_ms"], 604_800_000);

    let shown = node.ok("topic config orders --segment-bytes 1MiB");
    assert!(shown.contains("segment-bytes      1.00 MiB"), "{shown}");
    assert!(shown.contains("retention          7d"), "{shown}");
    let shown = node.ok("topic config orders --retention default");
    assert!(
        shown.contains("retention          no limit (default)"),
        "{shown}"
    );

    let shown = node.ok("topic config orders --cleanup compact");
    assert!(shown.contains("cleanup            compact"), "{shown}");

    let list = node.ok("topic list");
    assert!(
        list.starts_with("TOPIC") && list.contains("orders"),
        "{list}"
    );
    for (text, total) in [("RDER", 1), ("other", 0)] {
        let list = node.json(&format!("topic list --contains {text}"));
        assert_eq!(list["total"], total);
    }
    node.ok("topic delete orders --yes");
    assert_eq!(node.json("topic list")["topics"], Value::Array(vec![]));
}

#[test]
fn a_missing_resource_exits_with_4_and_a_conflict_with_5() {
    let (_data, node) = node();
    node.ok("topic create there");
    let cases = [
        ("topic describe gone", 4, "unknown_topic"),
        ("topic delete gone --yes", 4, "unknown_topic"),
        ("topic config gone", 4, "unknown_topic"),
        ("group describe gone", 4, "unknown_group"),
        ("pub there m --partition 7", 4, "unknown_partition"),
        ("topic create there", 5, "topic_exists"),
        ("topic create t --partitions 0", 5, "invalid_partitions"),
    ];
    for (args, code, name) in cases {
        let answer = node.run(args).exits(code);
        answer.warns(name);
        assert_eq!(answer.stdout, "", "{args:?}");
    }
}

#[test]
fn a_published_message_is_read_with_its_key_and_headers() {
    let (_data, node) = node();
    let receipt = node.ok("pub t hello --key k -H a=1 -H b=x=y");
    assert_eq!(receipt, "published to t, partition 0, offset 0\n");
    assert_eq!(node.ok("sub t --from earliest -n 1"), "hello\n");
    let json = node.ok("sub t --from 0 -n 1 --json");
    let record: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(record["message"], "hello");
    assert_eq!(record["key"], "k");
    assert_eq!(record["headers"], serde_json::json!({"a": "1", "b": "x=y"}));
}

#[test]
fn last_prints_the_newest_message_of_a_topic_or_key() {
    let (_data, node) = node();
    node.ok("topic create t");
    for (key, message) in [("a b&c", "1"), ("a b&c", "2"), ("d", "3")] {
        node.ok(&["pub", "t", message, "--key", key]);
    }
    assert_eq!(node.ok("last t"), "3\n");
    assert_eq!(node.ok(&["last", "t", "--key", "a b&c"]), "2\n");
    let json = node.json("last t --key d");
    assert_eq!((&json["message"], &json["key"]), (&"3".into(), &"d".into()));
    let answer = node.run("last t --key e").exits(4);
    answer.warns("no message with the key 'e'");
}

#[test]
fn a_negative_number_is_a_message_and_not_an_option() {
    let (_data, node) = node();
    node.ok("pub t -5");
    assert_eq!(node.ok("sub t --from earliest -n 1"), "-5\n");
}

#[test]
fn published_lines_are_read_in_order_per_key() {
    let (data, node) = node();
    node.ok("topic create lines --partitions 4");
    let input: String = (0..5000)
        .map(|n| format!("key{}\tline {n}\n", n % 7))
        .collect();
    let acks = data.path().join("acks");
    let mut publish = node.hark(&["pub", "lines", "--key-separator", "\\t", "--acks-file"]);
    let answer = run_with_input(publish.arg(&acks), &input).exits(0);
    assert!(
        answer.stdout.starts_with("published 5000 lines"),
        "{answer:?}"
    );
    let acks = std::fs::read_to_string(acks).unwrap();
    assert!(
        acks.starts_with("1 ") && acks.ends_with(" 5000\n"),
        "{acks}"
    );

    for group in ["", "--group readers"] {
        let read = "sub lines --from earliest -n 5000 --key-separator \\t";
        let output = node.ok(&format!("{read} {group}"));
        assert_eq!(by_key(&output), by_key(&input), "{group:?}");
    }
}

fn by_key(text: &str) -> sorted::SortedMap<&str, Vec<&str>> {
    let mut keys = sorted::SortedMap::new();
    for line in text.lines() {
        let (key, message) = line.split_once('\t').unwrap();
        keys.entry(key).or_insert_with(Vec::new).push(message);
    }
    keys
}

#[test]
fn a_rejected_line_is_named_and_earlier_lines_are_stored() {
    let (_data, node) = node();
    let mut publish = node.hark("pub t --key-separator :");
    let answer = run_with_input(&mut publish, "a:1\nb:2\nnothing\nc:3\n").exits(5);
    answer.warns("line 3");
    assert!(answer.stdout.starts_with("published 2 lines"), "{answer:?}");

    let mut publish = node.hark("pub t");
    let large = "x".repeat(2 << 20);
    let answer = run_with_input(&mut publish, &format!("small\n{large}\nsmall\n")).exits(5);
    assert!(answer.stderr.contains("line 2"), "{}", answer.stderr);
    assert!(answer.stdout.starts_with("published 1 line "), "{answer:?}");
}

#[test]
fn a_failed_publish_lists_the_missing_lines() {
    let (_data, node) = node();
    let large = "x".repeat(2 << 20);
    let input = format!("six by\n{large}\nthree\nfour\n");
    let mut publish = node.hark("pub t --output json");
    let answer = run_with_input(&mut publish, &input);
    assert_eq!(answer.code, Some(5), "{}", answer.stderr);
    let summary: Value = serde_json::from_str(&answer.stdout).unwrap();
    let expected = serde_json::json!({"topic": "t", "lines": 1, "bytes": 6, "recognised": 0,
        "uncertain": 0, "uncertain_lines": [], "missing": 3, "missing_lines": [[2, 4]]});
    assert_eq!(summary, expected);

    let answer = node.run_with_input("pub t", &input);
    let printed = answer.stdout.lines().collect::<Vec<_>>();
    assert!(
        printed[0].starts_with("published 1 line (6 B) to t"),
        "{printed:?}"
    );
    assert_eq!(printed[1..], ["3 lines not published: 2-4"]);
}

#[test]
fn a_file_is_published_as_one_message() {
    let (data, node) = node();
    let path = data.path().join("message");
    let text = "\u{feff}one\r\ntwo\r\n";
    std::fs::write(&path, text).unwrap();
    node.ok(&["pub", "t", "--file", path.to_str().unwrap(), "--key", "k"]);
    node.run_with_input("pub t --file -", text).exits(0);
    for from in ["0", "1"] {
        let json = node.ok(&format!("sub t --from {from} -n 1 --json"));
        let record: Value = serde_json::from_str(&json).unwrap();
        assert_eq!(record["message"], text);
    }
    let answer = node.run("pub t --file /nowhere/message").exits(1);
    answer.warns("/nowhere/message");
}

#[test]
fn a_message_of_one_mebibyte_fits() {
    let (data, node) = node();
    let path = data.path().join("message");
    std::fs::write(&path, vec![b'x'; 1 << 20]).unwrap();
    let key = "k".repeat(1000);
    node.ok(&["pub", "t", "--file", path.to_str().unwrap(), "--key", &key]);
}

#[test]
fn a_message_above_the_size_limit_of_its_topic_is_refused() {
    let (_data, node) = node();
    node.ok("topic create t --max-message-bytes 200B");
    let answer = node.run(&["pub", "t", &"x".repeat(200)]).exits(5);
    answer.warns("message_too_large");
    node.ok(&["pub", "t", &"x".repeat(100)]);
}

#[test]
fn an_unknown_topic_is_refused_without_auto_creation() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), "--no-auto-create-topics");
    for args in ["pub t m", "pub t"] {
        let answer = node.run_with_input(args, "line\n").exits(4);
        answer.warns("unknown_topic");
    }
}

#[test]
fn binary_messages_are_read_unchanged() {
    let (_data, node) = node();
    let mut publish = node.hark("pub t");
    let mut child = piped(&mut publish);
    std::io::Write::write_all(&mut child.stdin.take().unwrap(), b"\xff\x00\xfe\n").unwrap();
    assert!(child.wait().unwrap().success());
    let output = node.hark("sub t --from earliest -n 1").output().unwrap();
    assert_eq!(output.stdout, b"\xff\x00\xfe\n");
}

#[test]
fn a_group_resumes_at_its_commit_and_can_be_reset() {
    let (_data, node) = node();
    for message in ["one", "two", "three"] {
        node.ok(&format!("pub t {message}"));
    }
    let read = |count: &str| node.ok(&format!("sub t --group g -n {count} -t 20"));
    assert_eq!(read("2"), "one\ntwo\n");
    assert_eq!(read("1"), "three\n");

    let group = node.json("group describe g");
    assert_eq!(group["commits"][0]["offset"], 3);
    assert_eq!(group["members"], Value::Array(vec![]), "it has left");
    assert!(node.ok("group list").contains("empty"));
    for (option, text, total) in [
        ("--topic", "t", 1),
        ("--topic", "u", 0),
        ("--contains", "x", 0),
    ] {
        assert_eq!(
            node.json(&format!("group list {option} {text}"))["total"],
            total
        );
    }
    node.ok("group reset g t --from 1");
    let shown = node.ok("group describe g");
    let is_diagnosed = shown.contains("oldest unread") && shown.contains("but no members");
    assert!(is_diagnosed, "{shown}");
    assert_eq!(read("1"), "two\n");
    node.ok("group delete g");
    node.run("group describe g").exits(4);
}

#[test]
fn a_timeout_before_the_count_exits_with_7() {
    let (_data, node) = node();
    node.ok("pub t only");
    let read = format!("sub t --from earliest -t {EXPIRING_TIMEOUT}");
    let cases = [("-n 2", 7), ("-n 2 --group g", 7), ("", 0)];
    for (sub, code) in cases.map(|(more, code)| (node.begin(&format!("{read} {more}")), code)) {
        assert_eq!(finish(sub).exits(code).stdout, "only\n");
    }
}

#[test]
fn an_unreachable_server_is_skipped() {
    let (_data, node) = node();
    let servers = format!("{},{}", unreachable_url(), node.url);
    run(node.hark("topic create t").env("HARK_SERVER", servers)).exits(0);
}

#[test]
fn status_shows_the_node() {
    let (_data, node) = node();
    let status = node.ok("status");
    for word in ["NODE", "health", "ok", "store", "log"] {
        assert!(status.contains(word), "{status}");
    }
    assert_eq!(node.json("status")["node"], "node");
}

#[test]
fn an_automatically_created_topic_is_reported() {
    let (_data, node) = node();
    let publish = |input: &str| node.run_with_input("pub ordres", input);
    let first = publish("one\n");
    let says = "created topic 'ordres' with 1 partition";
    first.warns(says);
    assert_eq!(
        (first.code, publish("two\n").stderr.as_str()),
        (Some(0), "")
    );
}
