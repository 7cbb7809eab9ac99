//! `hark sub` on a topic that does not exist yet.

use std::fs::{self, File};
use std::io::{BufReader, read_to_string};
use std::process::Stdio;

use crate::support::{Node, Process, next_line, node, until};

#[test]
fn a_reader_waits_for_its_topic_with_a_notice_and_gets_all_messages() {
    let (data, node) = node();
    for (topic, args) in [
        ("alone", ""),
        ("by-time", "--order hlc"),
        ("group", "--group g --from latest"),
    ] {
        // No longer than one poll, so that a reader fails if the new topic does not wake it.
        let mut sub = node.hark(&format!("sub {topic} -n 2 --timeout 20s {args}"));
        // With a pipe, a group member would depend on what `/proc` shows of this process.
        let output = data.path().join(topic);
        sub.stdout(File::create(&output).unwrap());
        sub.stderr(Stdio::piped());
        let mut sub = Process(sub.spawn().unwrap());
        let mut printed = BufReader::new(sub.0.stderr.take().unwrap());
        let line = next_line(&mut printed);
        assert!(line.contains("does not exist yet"), "{line}");
        node.ok(&format!("pub {topic} first"));
        node.ok(&format!("pub {topic} second"));
        let rest = read_to_string(&mut printed).unwrap();
        let shown = fs::read_to_string(output).unwrap();
        assert_eq!(shown, "first\nsecond\n", "{topic}: {rest}");
        assert_eq!(rest, "", "it is said once");
    }
}

#[test]
fn a_missing_topic_is_named_when_the_command_ends() {
    let (data, node) = node();
    // Retry: the timeout may pass before the node's first response.
    until("the timeout names the topic", || {
        let answer = node.run("sub typo -n 1 --timeout 300ms");
        answer
            .exits(7)
            .stderr
            .contains("; topic 'typo' does not exist")
    });
    node.run("sub typo --until end").exits(4);
    drop((node, data));

    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), "--no-auto-create-topics");
    node.run("sub typo").exits(4);
}

#[test]
fn groups_named_dot_and_dot_dot_can_be_deleted() {
    let (_data, node) = node();
    node.ok("pub t m");
    for name in [".", ".."] {
        node.ok(&format!("sub t --group {name} -n 1"));
        assert!(node.ok(&format!("group describe {name}")).contains(name));
        node.ok(&format!("group delete {name}"));
    }
    assert!(!node.ok("group list").contains('.'));
}
