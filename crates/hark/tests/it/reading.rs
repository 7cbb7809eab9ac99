//! `hark sub`: start positions, exit conditions, and the resulting group state.

use std::io::{BufRead as _, BufReader, read_to_string};
use std::process::Child;
use std::sync::mpsc;
use std::thread::spawn;

use crate::support::{
    EXPIRING_TIMEOUT, Node, Process, Signal, TIMEOUT, hark, next_line, node, run, signal,
    unreachable_url, until,
};

/// Publishes the numbers `0..count`, each padded to `length` characters.
fn numbers(node: &Node, topic: &str, count: usize, length: usize) {
    let lines: String = (0..count).map(|n| format!("{n:<length$}\n")).collect();
    node.run_with_input(&format!("pub {topic}"), &lines)
        .exits(0);
}

fn end(child: Child) -> (Option<i32>, String) {
    let mut child = Process(child);
    until("it ends", || child.0.try_wait().unwrap().is_some());
    let stderr = child.0.stderr.as_mut().unwrap();
    let printed = read_to_string(stderr).unwrap();
    (child.0.wait().unwrap().code(), printed)
}

fn count_to_end(node: &Node, more: &str) -> usize {
    let read = format!("sub t --until end --from earliest -t 60 {more}");
    node.ok(&read).lines().count()
}

/// Returns a group's member count and its committed offset in partition 0.
fn group(node: &Node, name: &str) -> (usize, Option<u64>) {
    let group = node.group(name);
    let members = group["members"].as_array().map_or(0, Vec::len);
    (members, group["commits"][0]["offset"].as_u64())
}

#[test]
fn a_reader_that_ends_early_loses_nothing() {
    let (_data, node) = node();
    numbers(&node, "t", 500, 10);
    let mut sub = node.begin("sub t --group g");
    let mut output = BufReader::with_capacity(11, sub.stdout.take().unwrap());
    let line = next_line(&mut output);
    drop(output);
    assert_eq!((line.trim(), end(sub)), ("0", (Some(0), String::new())));
    assert_eq!(group(&node, "g").0, 0, "it has left");
    // The reader may not have finished the message, so it is redelivered.
    let next = node.ok("sub t --group g -n 1");
    assert_eq!(next.trim(), "0");
    let next = node.ok("sub t --group g -n 499");
    let numbers: Vec<usize> = next
        .lines()
        .map(|line| line.trim().parse().unwrap())
        .collect();
    assert_eq!(numbers, (1..500).collect::<Vec<_>>());
}

#[test]
fn a_member_can_prefer_a_replica_and_read_without_committing() {
    let (_data, node) = node();
    numbers(&node, "t", 700, 1);
    let read = |more: &[&str]| {
        let mut member = node.hark("sub t --group g --prefer-replica 0 -t 30");
        let output = run(member.args(more)).exits(0).stdout;
        Vec::from_iter(output.lines().map(|line| line.parse::<usize>().unwrap()))
    };
    assert_eq!(read(&["-n", "2"]), [0, 1]);
    node.ok("topic config t --partitions 2");
    numbers(&node, "t", 1, 1);
    let rest = Vec::from_iter((2..700).chain([0]));
    assert_eq!(read(&["--no-commit", "--until", "end"]), rest);
    assert_eq!(
        read(&["--no-commit", "-n", "120", "--exec", "cat; echo"]),
        rest[..120]
    );
    assert_eq!(read(&["-n", "1"]), [2]);
    node.run("sub t --no-commit").exits(2);
}

#[test]
fn sub_exits_when_its_output_pipe_closes() {
    let (_data, node) = node();
    node.ok("topic create t");
    for args in ["sub t", "sub t --group g"] {
        let mut sub = node.begin(args);
        drop(sub.stdout.take());
        assert_eq!(end(sub), (Some(0), String::new()), "{args:?}");
    }
    until("it leaves", || group(&node, "g").0 == 0);
}

#[test]
fn sub_leaves_its_group_and_exits_on_a_signal() {
    let (_data, node) = node();
    numbers(&node, "t", 3, 1);
    for (name, stop, code) in [("int", Signal::INT, 130), ("term", Signal::TERM, 0)] {
        for args in ["--from earliest", &format!("--group {name}")] {
            let mut sub = node.begin(&format!("sub t {args}"));
            let output = BufReader::new(sub.stdout.take().unwrap());
            let (sender, lines) = mpsc::channel();
            let reader = spawn(move || output.lines().for_each(|line| sender.send(line).unwrap()));
            for _ in 0..3 {
                lines.recv_timeout(TIMEOUT).unwrap().unwrap();
            }
            // Signal twice, as when both a terminal and a script forward the signal.
            signal(&sub, stop);
            signal(&sub, stop);
            assert_eq!(end(sub), (Some(code), String::new()), "{args:?}");
            reader.join().unwrap();
        }
        assert_eq!(group(&node, name), (0, Some(3)));
    }
}

#[test]
fn a_member_that_is_stopped_before_its_first_message_leaves_its_group() {
    let (_data, node) = node();
    node.ok("topic create t");
    for (name, options) in [("printing", ""), ("running", "--exec cat")] {
        let sub = node.begin(&format!("sub t --group {name} {options}"));
        until("it is a member", || group(&node, name).0 == 1);
        signal(&sub, Signal::INT);
        assert_eq!(end(sub), (Some(130), String::new()));
        assert_eq!(group(&node, name).0, 0, "{name}");
    }
}

#[test]
fn sub_times_out_even_if_its_output_is_blocked() {
    let (_data, node) = node();
    numbers(&node, "t", 300, 1000);
    let read = format!("sub t --from earliest -t {EXPIRING_TIMEOUT}");
    for (group, mut sub) in ["", "-g g"].map(|it| (it, node.begin(&format!("{read} {it}")))) {
        let output = sub.stdout.take();
        assert_eq!(end(sub), (Some(0), String::new()), "{group:?}");
        drop(output);
    }
    assert_eq!(group(&node, "g"), (0, None), "nothing is committed");
}

#[test]
fn until_end_stops_at_the_end_of_the_topic() {
    let (_data, node) = node();
    node.ok("topic create t --partitions 3");
    let read = |more: &str| count_to_end(&node, more);
    assert_eq!(read(""), 0, "an empty topic");
    numbers(&node, "t", 1200, 1);
    assert_eq!(node.ok("sub t --until end"), "");
    assert_eq!(read(""), 1200);
    assert_eq!(read("--order hlc"), 1200);
    assert_eq!(read("--group g"), 1200);
    assert_eq!(read("--group g"), 0, "the group has read all");
    let one = read("--partition 1");
    let others = read("--partition 0,2");
    assert!(
        one > 0 && others > 0 && one + others == 1200,
        "{one} {others}"
    );
    assert_eq!(read("-p 0 -p 2"), others);
    node.run("sub t --partition 3").exits(4);
}

#[test]
fn until_end_includes_the_predecessors_of_a_topic() {
    let (_data, node) = node();
    node.ok("topic create t --partitions 3");
    let read = |more: &str| count_to_end(&node, more);
    // The session outlasts `--timeout`, so a member must not wait for it in a predecessor. It needs `/proc` for that.
    let session = if cfg!(target_os = "linux") { 120 } else { 5 };
    let as_member = |group: usize| read(&format!("--group {group} --session-timeout {session}s"));
    for (change, count) in [
        ("topic config t --partitions 5", 10),
        ("topic mode t gossip", 20),
    ] {
        numbers(&node, "t", 10, 1);
        node.ok(change);
        assert_eq!(read(""), count, "{change:?}");
        assert_eq!(read("--order hlc"), count, "{change:?}");
        assert_eq!(as_member(count), count, "{change:?}");
    }
    numbers(&node, "t", 3, 1);
    assert_eq!(read(""), 23);
    assert_eq!(as_member(10), 13);
}

#[test]
fn from_accepts_a_date_or_an_age() {
    let (_data, node) = node();
    numbers(&node, "t", 2, 1);
    let cases = [
        ("1h", "0\n1\n"),
        ("2020-01-31", "0\n1\n"),
        ("2999-01-01", ""),
        ("0ms", ""),
    ];
    for (from, expected) in cases {
        for group in [&[][..], &["--group", from]] {
            let args = [&["sub", "t", "--from", from, "--until", "end"], group].concat();
            assert_eq!(node.ok(&args), expected, "{args:?}");
        }
    }
}

#[test]
fn an_invalid_start_position_is_rejected_before_connecting() {
    let answer = run(hark("sub t --from yesterday").env("HARK_SERVER", unreachable_url())).exits(2);
    for allowed in ["earliest", "latest", "an offset", "1h", "2026-01-31"] {
        assert!(answer.stderr.contains(allowed), "{allowed}: {answer:?}");
    }
}
