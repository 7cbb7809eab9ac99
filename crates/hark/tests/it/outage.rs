//! `hark pub` and `hark sub` across node restarts and lost responses.

use std::io::{BufReader, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, ChildStdin};

use serde_json::Value;
use sorted::SortedMap;
use tempfile::TempDir;

use crate::lossy::LossyProxy;
use crate::support::{
    Node, Signal, finish, free_address, lines, next_line, node, piped, run, run_with_input, signal,
    until, until_acknowledged,
};

const HALF: usize = 2000;

fn start_publisher(node: &Node, topic: &str, acks: &Path) -> (Child, ChildStdin) {
    let args = ["pub", topic, "--acks-file", acks.to_str().unwrap()];
    let mut publisher = node.begin(&args);
    let input = publisher.stdin.take().unwrap();
    (publisher, input)
}

/// Starts a node on a port that stays reserved while the node is down.
fn restartable_node() -> (TempDir, Node) {
    let data = test_support::memory_dir().unwrap();
    let node = Node::start_at(&free_address().to_string(), &data.path().join("data"), "");
    (data, node)
}

/// Starts a node that advertises its proxy. A publisher that knew the node's own address would send a slow batch there
/// too, and get the receipt that the proxy loses.
fn node_behind_proxy(loses: fn(u64) -> bool) -> (TempDir, Node, LossyProxy) {
    let data = test_support::memory_dir().unwrap();
    let address = free_address().to_string();
    let proxy = LossyProxy::to(&address, loses);
    let options = ["--advertise-http", proxy.url.trim_start_matches("http://")];
    let node = Node::start_at(&address, &data.path().join("data"), &options);
    (data, node, proxy)
}

fn restart(node: Node, data: &Path) -> Node {
    let address = node.address().to_owned();
    node.signal(Signal::KILL);
    assert_eq!(node.wait().0, None, "killed");
    Node::start_at(&address, &data.join("data"), "")
}

/// Asserts that a topic has `count` messages, and returns them by key in offset order.
fn by_key(node: &Node, topic: &str, count: usize) -> SortedMap<String, Vec<String>> {
    let described = node.json(&format!("topic describe {topic}"));
    let partitions = described["partitions"].as_array().unwrap().iter();
    let ends = partitions.map(|partition| partition["end"].as_u64().unwrap());
    assert_eq!(ends.sum::<u64>(), count as u64, "{described}");

    let count = count.to_string();
    let args = ["sub", topic, "--from", "earliest", "--json", "-n", &count];
    let mut keys: SortedMap<String, Vec<String>> = SortedMap::new();
    for line in node.ok(&[&args[..], &["-t", "30s"]].concat()).lines() {
        let record: Value = serde_json::from_str(line).unwrap();
        let text = |name: &str| record[name].as_str().unwrap_or_default().to_owned();
        keys.entry(text("key")).or_default().push(text("message"));
    }
    keys
}

/// Returns input for `--key-separator :`, and the expected messages by key.
fn keyed(count: usize) -> (String, SortedMap<String, Vec<String>>) {
    let mut keys: SortedMap<String, Vec<String>> = SortedMap::new();
    let mut text = String::new();
    for n in 0..count {
        let key = format!("k{}", n % 13);
        let message = format!("line {n}");
        text.push_str(&format!("{key}:{message}\n"));
        keys.entry(key).or_default().push(message);
    }
    (text, keys)
}

#[test]
fn publisher_and_followers_survive_a_killed_node() {
    let (data, mut node) = restartable_node();
    node.ok("topic create t");
    let acks = data.path().join("acks");
    let count = (2 * HALF).to_string();
    let follow = format!("sub t --from earliest -n {count} -t 60");
    let alone = node.begin(&follow);
    let member = node.begin(&format!("{follow} --group g --consumer c"));
    // Wait for both to connect: a command that has never reached a server gives up quickly.
    until("both followers are there", || {
        node.json("status")["counters"]["polls_waiting"] == 2
    });
    let (publisher, mut input) = start_publisher(&node, "t", &acks);

    input.write_all(lines(0..HALF).as_bytes()).unwrap();
    until_acknowledged(&acks, HALF);
    node = restart(node, data.path());
    input.write_all(lines(HALF..2 * HALF).as_bytes()).unwrap();
    drop(input);

    let printed = finish(publisher).exits(0).stdout;
    assert!(
        printed.starts_with(&format!("published {count} lines")),
        "{printed}"
    );
    assert_eq!(finish(alone).exits(0).stdout, lines(0..2 * HALF));
    assert_eq!(finish(member).exits(0).stdout, lines(0..2 * HALF));
    let group = node.json("group describe g");
    assert_eq!(group["commits"][0]["lag"], 0);
}

/// An explicit `--retry-for` also covers a node that is down when the command starts.
#[test]
fn retry_for_waits_for_a_node_that_is_down_at_the_start() {
    let (data, node) = restartable_node();
    node.ok("topic create t");
    let address = node.address().to_owned();
    let begin = |args: &[&str]| {
        let mut command = node.begin(&[args, &["--retry-for", "60s"]].concat());
        let mut printed = BufReader::new(command.stderr.take().unwrap());
        (command, move || next_line(&mut printed))
    };
    node.signal(Signal::STOP);
    node.signal(Signal::KILL);
    until("it is gone", || TcpStream::connect(&address).is_err());
    let follow = ["sub", "t", "--from", "earliest", "-n", "1"];
    let (publisher, mut printed) = begin(&["pub", "t", "m"]);
    let (follower, mut also_printed) = begin(&follow);
    for line in [printed(), also_printed()] {
        assert!(line.contains("no server answers"), "{line}");
    }
    let _node = Node::start_at(&address, &data.path().join("data"), "");
    let printed = finish(publisher).exits(0).stdout;
    assert!(printed.starts_with("published to t"), "{printed}");
    assert_eq!(finish(follower).exits(0).stdout, "m\n");
}

/// Batches are in flight at every kill, so some of their responses are lost.
#[test]
fn lines_in_flight_at_a_kill_are_stored_once() {
    const PIECES: usize = 40;
    let (data, mut node) = restartable_node();
    node.ok("topic create t");
    let acks = data.path().join("acks");
    let (publisher, mut input) = start_publisher(&node, "t", &acks);
    for piece in 0..PIECES {
        let of_piece = piece * 50..(piece + 1) * 50;
        input.write_all(lines(of_piece).as_bytes()).unwrap();
        if piece == 0 {
            // Wait for the first receipt: a publisher that has never reached a server gives up.
            until_acknowledged(&acks, 50);
        }
        if piece % 10 == 5 {
            node = restart(node, data.path());
        }
    }
    drop(input);
    let printed = finish(publisher).exits(0).stdout;
    assert!(printed.starts_with("published 2000 lines"), "{printed}");
    let messages = by_key(&node, "t", PIECES * 50).remove("").unwrap();
    let expected: Vec<String> = lines(0..PIECES * 50).lines().map(str::to_owned).collect();
    assert_eq!(messages, expected);
}

#[test]
fn lines_whose_responses_are_lost_are_stored_once() {
    let (_data, node, proxy) = node_behind_proxy(|receipt| receipt % 3 == 1);
    node.ok("topic create t --partitions 4");
    let (text, expected) = keyed(20_000);
    let mut publish = node.hark("pub t --key-separator :");
    let answer = run_with_input(publish.env("HARK_SERVER", &proxy.url), &text).exits(0);
    assert!(
        answer.stdout.starts_with("published 20000 lines"),
        "{answer:?}"
    );
    answer.warns("trying again");
    answer.prints("sent again");
    assert!(proxy.lost() > 0);
    assert_eq!(by_key(&node, "t", 20_000), expected);
}

#[test]
fn a_message_whose_response_is_lost_is_stored_once() {
    let (_data, node, proxy) = node_behind_proxy(|receipt| receipt == 1);
    let answer = run(node.hark("pub t m").env("HARK_SERVER", &proxy.url));
    assert_eq!(
        (answer.code, answer.stdout.as_str()),
        (Some(0), "published to t, partition 0, offset 0\n"),
        "{answer:?}"
    );
    assert_eq!(proxy.lost(), 1);
    let messages = by_key(&node, "t", 1).remove("").unwrap();
    assert_eq!(messages, ["m"]);
}

#[test]
fn a_publisher_that_gives_up_reports_stored_and_uncertain_lines() {
    let (data, node, proxy) = node_behind_proxy(|receipt| receipt == 2);
    let acks = data.path().join("acks");
    let mut publish = node.hark("pub t --retry-for 0s --acks-file");
    publish.arg(&acks).env("HARK_SERVER", &proxy.url);
    let mut publisher = piped(&mut publish);
    let mut input = publisher.stdin.take().unwrap();
    input.write_all(b"one\ntwo\n").unwrap();
    until_acknowledged(&acks, 2);
    input.write_all(b"three\n").unwrap();
    let answer = finish(publisher).exits(1);
    let printed = answer.stdout;
    let why = answer.stderr;
    assert!(why.contains("line 3 of the input"), "{why}");
    assert!(printed.starts_with("published 2 lines"), "{printed}");
    assert!(printed.contains("1 more line sent"), "{printed}");
    assert_eq!(std::fs::read_to_string(&acks).unwrap(), "1 2\n");
}

#[test]
fn a_publisher_fails_when_its_topic_is_deleted_or_replaced() {
    for (recreated, code, name) in [(false, 4, "unknown_topic"), (true, 5, "topic_replaced")] {
        let (data, node) = node();
        let acks = data.path().join("acks");
        let (publisher, mut input) = start_publisher(&node, "t", &acks);
        input.write_all(b"one\n").unwrap();
        until_acknowledged(&acks, 1);
        node.ok("topic delete t --yes");
        if recreated {
            node.ok("topic create t");
        }
        input.write_all(b"two\n").unwrap();
        drop(input);
        let answer = finish(publisher).exits(code);
        let printed = answer.stdout;
        let why = answer.stderr;
        assert!(why.contains("line 2") && why.contains(name), "{why}");
        assert!(
            printed.starts_with("published 1 line ") && !printed.contains("more"),
            "{printed}"
        );
    }
}

#[test]
fn an_interrupt_stops_the_publisher_gracefully() {
    let (data, node) = node();
    let acks = data.path().join("acks");
    let (publisher, mut input) = start_publisher(&node, "t", &acks);
    input.write_all(b"one\n").unwrap();
    until_acknowledged(&acks, 1);
    signal(&publisher, Signal::INT);
    let printed = finish(publisher).exits(130).stdout;
    assert!(printed.starts_with("published 1 line "), "{printed}");
}
