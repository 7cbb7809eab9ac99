//! `hark sub --exec`: runs a command for each message, and commits the message if the command succeeds.

use std::fs;
use std::io::{BufReader, read_to_string};
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use crate::support::{
    Answer, Node, Process, SESSION, Signal, lines, next_line, node, run, signal, until,
};

fn publish(node: &Node, options: &str, input: &str) {
    let publish = format!("pub jobs {options}");
    node.run_with_input(&publish, input).exits(0);
}

fn exec(node: &Node, directory: &Path, command: &str, options: &str) -> Answer {
    let mut sub = node.hark(&format!("sub jobs --group g {options} --exec"));
    run(sub.arg(command).current_dir(directory))
}

fn committed(node: &Node) -> Option<u64> {
    let group = node.json("group describe g");
    assert_eq!(group["members"], Value::Array(Vec::new()), "it has left");
    group["commits"][0]["offset"].as_u64()
}

#[test]
fn a_command_gets_the_bytes_and_the_metadata_of_its_message() {
    let (directory, node) = node();
    let directory = directory.path();
    let bytes = b"\0 $(touch wrong)\n\xff\n";
    fs::write(directory.join("message"), bytes).unwrap();
    let file = directory.join("message");
    let mut publish = node.hark("pub jobs --header h=1 --file");
    run(publish.arg(file).args(["--key", "a b;'$(touch wrong)"])).exits(0);
    let command = "cat > got; printf '%s\\n' \"$HARK_TOPIC\" $HARK_PARTITION $HARK_OFFSET \"$HARK_KEY\" \
                   \"$HARK_HEADERS\" $HARK_ATTEMPT; echo told >&2";
    for group in ["", "--group g"] {
        let mut sub = node.hark(&format!("sub jobs --from earliest -n 1 {group} --exec"));
        let answer = run(sub.arg(command).current_dir(directory));
        let expected = "jobs\n0\n0\na b;'$(touch wrong)\n{\"h\":\"1\"}\n1\n";
        let code = answer.code;
        let stdout = answer.stdout;
        let stderr = answer.stderr;
        assert_eq!((code, &*stdout, &*stderr), (Some(0), expected, "told\n"));
        assert_eq!(fs::read(directory.join("got")).unwrap(), bytes);
        fs::remove_file(directory.join("got")).unwrap();
    }
    assert!(!directory.join("wrong").exists());
    assert_eq!(committed(&node), Some(1));
}

/// An empty command exits with 0, so every message would be committed unprocessed.
#[test]
fn an_empty_command_is_refused() {
    let (directory, node) = node();
    publish(&node, "", "1\n2\n");
    for command in ["", " "] {
        let answer = exec(&node, directory.path(), command, "--until end").exits(2);
        answer.warns("--exec");
    }
    let kept = node.ok("sub jobs --group g -n 2");
    assert_eq!(kept, "1\n2\n");
}

#[test]
fn a_failing_message_goes_to_the_failed_topic_or_stops_the_consumer() {
    let (directory, node) = node();
    publish(&node, "--key k --header h=1", "good\nbad\nlast\n");
    let command = "read -r job; echo $job; [ $job != bad ] || exit 3";
    let answer = exec(&node, directory.path(), command, "--retries 0");
    assert_eq!((answer.code, &*answer.stdout), (Some(1), "good\nbad\n"));
    for word in ["offset 1", "ended with 3", "--failed-topic"] {
        assert!(answer.stderr.contains(word), "{word}: {answer:?}");
    }
    assert_eq!(committed(&node), Some(1));

    let options = "--retries 1 --failed-topic dead --until end";
    let answer = exec(&node, directory.path(), command, options);
    assert_eq!(
        (answer.code, &*answer.stdout),
        (Some(0), "bad\nbad\nlast\n"),
        "{answer:?}"
    );
    assert_eq!(committed(&node), Some(3));
    let dead = node.json("sub dead --from earliest --until end");
    assert_eq!(
        (&dead["message"], &dead["key"]),
        (&"bad".into(), &"k".into())
    );
    let headers = serde_json::json!({
        "h": "1",
        "hark-failed-topic": "jobs",
        "hark-failed-partition": "0",
        "hark-failed-offset": "1",
        "hark-failed-timestamp": dead["headers"]["hark-failed-timestamp"],
        "hark-failed-group": "g",
        "hark-failed-exit-code": "3",
        "hark-failed-runs": "2",
    });
    assert_eq!(dead["headers"], headers);
}

#[test]
fn exec_waits_for_a_topic_that_does_not_exist_yet() {
    let (directory, node) = node();
    for (topic, group) in [("alone", ""), ("shared", "--group g")] {
        let mut sub = node.hark(&format!("sub {topic} -n 1 --exec cat {group}"));
        let sub = sub.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut sub = Process(sub.current_dir(directory.path()).spawn().unwrap());
        let mut errors = BufReader::new(sub.0.stderr.take().unwrap());
        let line = next_line(&mut errors);
        assert!(line.contains("does not exist yet"), "{line}");
        node.ok(&format!("pub {topic} first"));
        let printed = read_to_string(sub.0.stdout.take().unwrap()).unwrap();
        assert_eq!(printed, "first");
        assert_eq!(sub.0.wait().unwrap().code(), Some(0));
    }
}

#[test]
fn commands_run_concurrently_except_for_the_same_key() {
    let (directory, node) = node();
    publish(&node, "--key-separator :", "a:1\nb:2\na:3\nb:4\n");
    // Each command waits until a command for the other key has started, which proves that they run concurrently.
    let command = "read -r n; touch $HARK_KEY; i=0; while [ ! -e a ] || [ ! -e b ]; do \
                   i=$((i+1)); [ $i -lt 400 ] || exit 1; sleep 0.01; done; echo $HARK_KEY$n";
    let options = "--jobs 4 --retries 0 --until end";
    let answer = exec(&node, directory.path(), command, options).exits(0);
    for (key, expected) in [("a", ["a1", "a3"]), ("b", ["b2", "b4"])] {
        let of_key = answer.stdout.lines().filter(|line| line.starts_with(key));
        assert_eq!(Vec::from_iter(of_key), expected);
    }
    assert_eq!(committed(&node), Some(4));
}

#[test]
fn a_signal_lets_the_command_finish_and_begins_no_other() {
    let (directory, node) = node();
    publish(&node, "", "1\n2\n3\n");

    let command = "read -r n; touch begun; until [ -e go ]; do sleep 0.1; done; echo $n >> done";
    let mut sub = node.hark(&format!(
        "sub jobs -g g --session-timeout {SESSION:?} --exec"
    ));
    sub.arg(command);
    let sub = sub.current_dir(directory.path()).stderr(Stdio::piped());
    let mut sub = Process(sub.spawn().unwrap());
    until("the command runs", || {
        directory.path().join("begun").exists()
    });
    signal(&sub.0, Signal::TERM);
    // The command outlasts the session timeout.
    std::thread::sleep(SESSION + SESSION / 10);
    fs::write(directory.path().join("go"), "").unwrap();
    assert_eq!(sub.0.wait().unwrap().code(), Some(0));
    assert_eq!(
        fs::read_to_string(directory.path().join("done")).unwrap(),
        "1\n"
    );
    assert_eq!(committed(&node), Some(1));
}

#[test]
fn a_command_can_tell_a_deletion_from_an_empty_message() {
    let (directory, node) = node();
    let records = [Some(""), None].map(|it| serde_json::json!({"key": "k", "message": it}));
    node.publish_records("jobs", &records);
    let args = ["sub", "jobs", "-f", "earliest", "-n", "2", "--exec"];
    let mut sub = node.hark(&args);
    sub.arg("echo ${HARK_DELETED-unset}")
        .env("HARK_DELETED", "inherited");
    let answer = run(sub.current_dir(directory.path())).exits(0);
    assert_eq!(answer.stdout, "unset\n1\n");
}

/// `script` of util-linux provides the terminal.
#[test]
#[cfg(target_os = "linux")]
fn a_command_that_uses_the_terminal_fails_with_a_reason() {
    if !test_support::has_programs(&["script"]) {
        return;
    }
    let (_directory, node) = node();
    publish(&node, "", "1\n");
    for job in ["read -r word </dev/tty", "stty -echo </dev/tty; true"] {
        let sub = "\"$HARK\" sub jobs -f earliest -n 1 -t 60 --retries 0 --exec \"$JOB\"";
        let mut terminal = test_support::program("script");
        terminal.args(["-qec", sub, "/dev/null"]).envs([
            ("SHELL", "/bin/sh"),
            ("HARK", env!("CARGO_BIN_EXE_hark")),
            ("HARK_SERVER", &node.url),
            ("JOB", job),
        ]);
        let answer = run(&mut terminal).exits(1);
        answer.prints("tried to use the terminal");
    }
}

#[test]
fn exec_without_a_group_keeps_the_order_across_a_change_of_partitions() {
    let (_directory, node) = node();
    publish(&node, "--key k", "1\n2\n3\n4\n");
    node.ok("topic config jobs --partitions 3");
    publish(&node, "--key k", "5\n6\n");
    let args = ["sub", "jobs", "-f", "earliest", "--until", "end", "-j", "3"];
    let printed = node.ok(&[&args[..], &["--exec", "sleep 0.1; cat"]].concat());
    assert_eq!(printed, "123456");
}

#[test]
fn a_stopping_member_first_runs_the_messages_that_later_ones_overtook() {
    let (directory, node) = node();
    publish(&node, "--key-separator :", "a:1\na:2\nb:3\na:4\n");
    // The first message's command finishes only after the third has signalled `hark sub` to stop.
    let command = "read -r n; echo $n; case $n in \
                   1) until [ -e stopped ]; do sleep 0.02; done; sleep 0.5;; \
                   3) kill $PPID; touch stopped;; esac";
    let answer = exec(&node, directory.path(), command, "--jobs 2").exits(0);
    let mut ran = Vec::from_iter(answer.stdout.lines());
    ran.sort_unstable();
    assert_eq!((ran, committed(&node)), (vec!["1", "2", "3"], Some(3)));
}

/// Logs each message. The first of the key `slow` blocks until the file `go` exists.
const SLOW_KEY: &str = "read -r n; [ $HARK_KEY != slow ] || until [ -e go ]; do sleep 0.05; done; \
                        echo $n >>$HARK_TOPIC.$HARK_KEY";

fn spawn_slow_key(node: &Node, directory: &Path, options: &str) -> Process {
    let mut sub = node.hark(&format!("sub {options} --from earliest --jobs 2 --exec"));
    Process(sub.arg(SLOW_KEY).current_dir(directory).spawn().unwrap())
}

fn until_logged(directory: &Path, log: &str, count: usize) {
    let logged = || fs::read_to_string(directory.join(log)).unwrap_or_default();
    until(log, || logged().lines().count() >= count);
    assert_eq!(logged(), lines(0..count), "{log}");
}

#[test]
fn a_slow_key_delays_no_other_topic() {
    let (_directory, node) = node();
    node.run_with_input("pub a --key slow", &lines(0..230))
        .exits(0);
    node.run_with_input("pub b --key quick", &lines(0..230))
        .exits(0);
    for options in ["a b --until end", "*", "a b --until end -g g", "* -g h"] {
        let directory = test_support::memory_dir().unwrap();
        let directory = directory.path();
        let mut sub = spawn_slow_key(&node, directory, options);
        until_logged(directory, "b.quick", 230);
        if options.contains('*') {
            let new = format!("new{}", options.len());
            node.run_with_input(&format!("pub {new} --key quick"), &lines(0..5))
                .exits(0);
            until_logged(directory, &format!("{new}.quick"), 5);
        }
        fs::write(directory.join("go"), "").unwrap();
        until_logged(directory, "a.slow", 230);
        if options.contains('*') {
            signal(&sub.0, Signal::TERM);
        }
        assert_eq!(sub.0.wait().unwrap().code(), Some(0), "{options}");
        until_logged(directory, "b.quick", 230);
    }
}

#[test]
fn a_paused_topic_is_handed_over_without_a_repeat() {
    let (directory, node) = node();
    let directory = directory.path();
    node.ok("topic create a --partitions 2");
    for (topic, key) in [("a -p 0", "slow"), ("a -p 1", "slow"), ("b", "quick")] {
        let range = if topic == "a -p 1" { 150..300 } else { 0..150 };
        node.run_with_input(&format!("pub {topic} --key {key}"), &lines(range))
            .exits(0);
    }
    let options = format!("a b -g g --session-timeout {SESSION:?}");
    let _first = spawn_slow_key(&node, directory, &options);
    until_logged(directory, "b.quick", 150);
    let _second = spawn_slow_key(&node, directory, &options);
    until("both members have partitions", || {
        let group = node.group("g");
        let members = group["members"].as_array().into_iter().flatten();
        members
            .filter(|it| it["assignment"]["a"].is_array())
            .count()
            == 2
    });
    node.run_with_input("pub b --key quick", &lines(150..160))
        .exits(0);
    until_logged(directory, "b.quick", 160);
    fs::write(directory.join("go"), "").unwrap();
    until("all is committed", || node.group("g")["lag"] == 0);
    let logged = fs::read_to_string(directory.join("a.slow")).unwrap();
    let distinct = sorted::SortedSet::from_iter(logged.lines());
    assert_eq!((logged.lines().count(), distinct.len()), (300, 300));
}
