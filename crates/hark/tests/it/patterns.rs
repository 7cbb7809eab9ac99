//! `hark sub` with several topics and with patterns.

use std::io::{BufReader, read_to_string};
use std::process::{Command, Stdio};

use serde_json::Value;
use sorted::SortedSet;

use crate::support::{
    EXPIRING_TIMEOUT, Node, Running, Signal, cluster, finish, lines, next_line, node, piped, run,
    signal, until,
};

/// The consumer modes of `hark sub`. Each prints `TOPIC:MESSAGE`.
pub(crate) const CONSUMER_MODES: [&[&str]; 5] = [
    &["--topic-separator", ":"],
    &["--topic-separator", ":", "--order", "hlc"],
    &["--topic-separator", ":", "--group", "piped"],
    &["--exec", "echo $HARK_TOPIC:$(cat)"],
    &["--exec", "echo $HARK_TOPIC:$(cat)", "--group", "run"],
];

pub(crate) fn sub(node: &Node, words: &str, way: &[&str]) -> Command {
    let mut command = node.hark("sub");
    command.args(words.split_whitespace()).args(way);
    command
}

pub(crate) fn publish(node: &Node, topic: &str, input: &str) {
    node.run_with_input(&format!("pub {topic}"), input).exits(0);
}

#[test]
fn new_and_recreated_topics_are_read_from_their_first_message() {
    let (_directory, node) = node();
    publish(&node, "orders.eu", "old\n");
    let readers = CONSUMER_MODES
        .map(|way| Running::start(&mut sub(&node, "orders.* audit orders.eu -f earliest", way)));
    let mut expected = Vec::new();
    let mut arrives = |topic: &str, message: &str| {
        if message != "old" {
            publish(&node, topic, message);
        }
        expected.push(format!("{topic}:{message}"));
        readers
            .iter()
            .for_each(|reader| reader.until_printed(expected.last().unwrap()));
    };
    arrives("orders.eu", "old");
    publish(&node, "orders", "no match");
    arrives("audit", "named");
    arrives("orders.us", "new");
    node.ok("topic delete orders.us --yes");
    arrives("orders.eu", "meanwhile");
    arrives("orders.us", "again");
    for (mut reader, way) in readers.into_iter().zip(CONSUMER_MODES) {
        signal(&reader.process.0, Signal::TERM);
        assert_eq!(reader.process.0.wait().unwrap().code(), Some(0), "{way:?}");
        assert_eq!(reader.lines(), expected, "{way:?}");
    }
    for group in ["piped", "run"] {
        let group = node.json(&format!("group describe {group}"));
        assert_eq!(
            (&group["members"], &group["lag"]),
            (&Value::Array(Vec::new()), &0.into()),
            "{group}"
        );
    }
}

#[test]
fn the_count_covers_all_topics_and_a_group_resumes_after_it() {
    let (_directory, node) = node();
    for topic in ["t.a", "t.b", "t.c"] {
        publish(&node, topic, &lines(0..20));
    }
    for way in CONSUMER_MODES {
        let read = |end| {
            let words = format!("t.* -f earliest -t 60 {end}");
            run(&mut sub(&node, &words, way)).exits(0).stdout
        };
        let first = read("-n 25");
        let rest = read("--until end");
        assert_eq!(first.lines().count(), 25, "{way:?}");
        let all = if way.contains(&"--group") {
            first + &rest
        } else {
            rest
        };
        for topic in ["t.a:", "t.b:", "t.c:"] {
            let of_topic = all.lines().filter_map(|line| line.strip_prefix(topic));
            assert!(of_topic.eq(lines(0..20).lines()), "{way:?} {topic}\n{all}");
        }
    }
    let json: Value = serde_json::from_str(&node.ok("sub *.b -f 19 -n 1 --json")).unwrap();
    assert_eq!(
        (&json["topic"], &json["message"]),
        (&"t.b".into(), &"line 19".into())
    );
}

#[test]
fn the_limit_on_concurrent_jobs_covers_all_topics() {
    let (directory, node) = node();
    for topic in ["a", "b", "c"] {
        publish(&node, topic, &lines(0..5));
    }
    let alone = [
        "--exec",
        "mkdir busy && sleep 0.02 && rmdir busy && echo $HARK_TOPIC",
    ];
    let mut command = sub(&node, "* -f earliest --until end --retries 0", &alone);
    let answer = run(command.current_dir(directory.path())).exits(0);
    assert_eq!(answer.stdout.lines().count(), 15);
}

#[test]
fn unmatched_patterns_and_invalid_options_are_reported() {
    let (_directory, node) = node();
    // Retry: the timeout may pass before the node's first response.
    until("the pattern is reported", || {
        let answer = run(&mut sub(&node, "x.* -n 1 -t 200ms", &[]));
        answer.exits(7).stderr.contains("no topic matches yet")
    });
    let cases = [
        ("x.* --until end", 0, "no topic matches"),
        ("x.* y --until end", 4, "'y'"),
        ("a b -p 0", 2, "--partition"),
        ("x.>*", 2, "a pattern may also have"),
        ("a b --exec true --failed-topic b", 2, "--failed-topic"),
    ];
    for (words, code, cause) in cases {
        run(&mut sub(&node, words, &[])).exits(code).warns(cause);
    }
    // The failed topic is not consumed, although it matches the pattern.
    publish(&node, "x.in", "poison");
    let words = "x.* -f earliest -n 2 --exec false --retries 0 --failed-topic x.failed";
    run(&mut sub(&node, words, &["-t", EXPIRING_TIMEOUT])).exits(7);
    assert_eq!(node.ok("sub x.failed -f earliest --until end"), "poison\n");
}

#[test]
fn a_group_is_not_assigned_its_failed_topic() {
    let (_directory, node) = node();
    node.ok("topic create x.failed");
    publish(&node, "x.in", "poison");
    let words = "x.* --group g --exec false --retries 0";
    let failed = run(&mut sub(&node, words, &[])).exits(1);
    failed.warns("offset 0 of partition 0 of 'x.in'");
    let _member = Running::start(&mut sub(&node, words, &["--failed-topic", "x.failed"]));
    let record = node.json("sub x.failed -f earliest -n 1 -t 60");
    assert_eq!(record["headers"]["hark-failed-topic"], "x.in");
    assert_eq!(assigned_topics(&node), ["x.in"]);
}

/// Returns the topics in which the first member of the group `g` has partitions.
fn assigned_topics(node: &Node) -> Vec<String> {
    let group = node.json("group describe g");
    let assignment = group["members"][0]["assignment"].as_object().into_iter();
    assignment.flat_map(|it| it.keys().cloned()).collect()
}

#[test]
fn a_member_that_restarts_under_its_name_gives_up_its_old_topics() {
    let (_directory, node) = node();
    publish(&node, "old", "no");
    publish(&node, "t.new", "yes");
    let last_run = r#"{"group":"g","consumer":"c","topic":"old","session_timeout_ms":60000}"#;
    let url = format!("{}/subscribe", node.url);
    crate::http::post(&url, "application/json", last_run).ok();
    let member = Running::start(&mut sub(&node, "t.* -g g --consumer c", &[]));
    member.until_printed("yes");
    assert_eq!(assigned_topics(&node), ["t.new"]);
}

#[test]
fn a_topic_is_read_across_a_change_of_its_id() {
    let (_directory, node) = node();
    publish(&node, "t.a", "1");
    publish(&node, "t.b", "1");
    node.ok("topic config t.a --partitions 2");
    publish(&node, "t.a", "2");
    let uncommitted = ["--topic-separator", ":", "--group", "g", "--no-commit"];
    for way in CONSUMER_MODES.into_iter().chain([&uncommitted[..]]) {
        let read = run(&mut sub(&node, "t.* -f earliest --until end", way)).exits(0);
        assert_eq!(
            read.stdout.replace("t.b:1\n", ""),
            "t.a:1\nt.a:2\n",
            "{way:?}"
        );
        assert_eq!(read.stdout.lines().count(), 3, "{way:?}");
    }
}

#[test]
fn a_member_reaches_the_end_although_some_topic_always_has_a_new_message() {
    let (_directory, node) = node();
    publish(&node, "t.a", "m");
    publish(&node, "t.b", "m");
    // Each message causes one in the other topic.
    let exec = format!(
        "[ $HARK_TOPIC = t.a ] && to=t.b || to=t.a; '{}' --server {} pub $to m >/dev/null || exit; sleep 0.2",
        env!("CARGO_BIN_EXE_hark"),
        node.url
    );
    run(node.hark("sub t.* --group g --until end --exec").arg(exec)).exits(0);
}

#[test]
fn until_end_ignores_new_topics_and_survives_a_revoked_right() {
    let (directory, node) = node();

    // More than the command fetches ahead.
    publish(&node, "t.open", &lines(0..250));
    publish(&node, "t.closed", "no");
    node.admin("acl allow anonymous read t.* --group *");
    node.admin("user add root --admin --no-password");
    let exec = [
        "--exec",
        "echo $HARK_TOPIC; until [ -e go ]; do sleep 0.05; done",
    ];
    let readers = ["", "--group g"].map(|group| {
        let mut command = sub(
            &node,
            &format!("t.* -f earliest --until end {group}"),
            &exec,
        );
        let reader = Running::start(command.current_dir(directory.path()));
        until("a command runs", || !reader.lines().is_empty());
        reader
    });
    node.admin("pub t.late no");
    node.admin("acl deny anonymous read t.closed");
    std::fs::write(directory.path().join("go"), "").unwrap();
    for mut reader in readers {
        assert_eq!(reader.process.0.wait().unwrap().code(), Some(77));
        let count = |topic| reader.lines().iter().filter(|it| *it == topic).count();
        until("all lines arrive", || count("t.open") == 250);
        assert_eq!(count("t.late"), 0);
    }
}

#[test]
fn a_matching_topic_without_read_access_is_skipped() {
    let (_directory, node) = node();
    publish(&node, "t.open", "yes");
    publish(&node, "t.closed", "no");
    node.admin("acl allow anonymous write t.*");
    node.admin("acl allow anonymous read t.open");
    node.admin("user add root --admin --no-password");
    let read = run(&mut sub(&node, "t.* -f earliest --until end", &[])).exits(77);
    assert_eq!(read.stdout, "yes\n");
    read.warns("'t.closed' is left out");
    run(&mut sub(&node, "t.* --group forbidden", &[])).exits(77);
}

#[test]
fn a_topic_is_resumed_when_read_access_is_restored() {
    let (_directory, node) = node();

    node.admin("acl allow anonymous read t.* --group *");
    node.admin("user add root --admin --no-password");
    node.admin("pub t.open hello");
    node.admin("pub t.closed before");
    let readers = CONSUMER_MODES.map(|way| {
        let mut command = sub(&node, "t.* -f earliest", way);
        Running::start(command.stderr(Stdio::piped()))
    });
    let until_printed = |line| readers.iter().for_each(|it| it.until_printed(line));
    until_printed("t.closed:before");
    for group in ["piped", "run"] {
        until("it is committed", || {
            let group = node.admin(&format!("--output json group describe {group}"));
            serde_json::from_str::<Value>(&group).is_ok_and(|group| group["lag"] == 0)
        });
    }
    node.admin("acl deny anonymous read t.closed");
    node.admin("pub t.closed meanwhile");
    let readers = readers.map(|mut reader| {
        let mut printed = BufReader::new(reader.process.0.stderr.take().unwrap());
        let line = next_line(&mut printed);
        assert!(line.contains("'t.closed' is left out"), "{line}");
        (reader, printed)
    });
    node.admin("acl remove anonymous read t.closed");
    node.admin("pub t.closed after");
    for ((mut reader, _said), way) in readers.into_iter().zip(CONSUMER_MODES) {
        reader.until_printed("t.closed:after");
        signal(&reader.process.0, Signal::TERM);
        assert_eq!(reader.process.0.wait().unwrap().code(), Some(0), "{way:?}");
        let mut lines = reader.lines();
        lines.retain(|line| line != "t.open:hello");
        let expected = ["t.closed:before", "t.closed:meanwhile", "t.closed:after"];
        assert_eq!(lines, expected, "{way:?}");
    }
}

#[test]
fn members_share_small_topics_and_miss_nothing_when_a_node_dies() {
    let (_directory, nodes) = cluster();
    let topics = Vec::from_iter((0..6).map(|number| format!("t.{number}")));
    topics
        .iter()
        .for_each(|topic| drop(nodes[0].ok(&format!("topic create {topic}"))));
    let members = [1, 2].map(|at| Running::start(&mut sub(&nodes[at], "t.*", CONSUMER_MODES[2])));
    until("each has three topics", || {
        let group = nodes[1].group("piped");
        let shares = group["members"].as_array().into_iter().flatten();
        shares
            .map(|it| it["assignment"].as_object().unwrap().len())
            .eq([3, 3])
    });
    let mut expected = SortedSet::new();
    for round in ["before", "after"] {
        for topic in &topics {
            publish(&nodes[1], topic, round);
            expected.insert(format!("{topic}:{round}"));
        }
        until(round, || {
            expected == members.iter().flat_map(Running::lines).collect()
        });
        if round == "before" {
            nodes[0].signal(Signal::KILL);
        }
    }
}

#[test]
fn a_group_that_starts_at_latest_reads_a_new_topic_from_its_beginning() {
    let (_directory, node) = node();
    let words = "t.* -f latest";
    let first = Running::start(&mut sub(&node, words, CONSUMER_MODES[2]));
    until("the first member reads", || {
        publish(&node, "t.old", "hello");
        !first.lines().is_empty()
    });
    signal(&first.process.0, Signal::STOP);
    publish(&node, "t.new", "first");
    let second = Running::start(&mut sub(&node, words, CONSUMER_MODES[2]));
    until("the second member joins", || {
        node.group("piped")["members"][1].is_object()
    });
    signal(&first.process.0, Signal::CONT);
    until("a member has the first message", || {
        [first.lines(), second.lines()]
            .concat()
            .contains(&"t.new:first".to_owned())
    });
}

#[test]
fn until_end_finishes_the_other_topics_when_one_is_deleted() {
    let (_directory, node) = node();
    for topic in ["t.a", "t.b"] {
        publish(&node, topic, &lines(0..50));
    }
    let mut reader = piped(&mut sub(&node, "t.* --until end", CONSUMER_MODES[2]));
    let mut output = BufReader::new(reader.stdout.take().unwrap());
    let mut read = String::new();
    while !read.contains("t.b:line 3") {
        read += &next_line(&mut output);
    }
    node.ok("topic delete t.b --yes");
    read += &read_to_string(output).unwrap();
    finish(reader).exits(0);
    assert_eq!(read.matches("t.a:").count(), 50);
}
