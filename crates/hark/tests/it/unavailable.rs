//! Commands report incomplete results when the only replica of some partitions is down.

use serde_json::Value;
use tempfile::TempDir;

use crate::cluster_commands::until_formed;
use crate::support::{
    EXPIRING_TIMEOUT, Node, Process, Signal, cluster_with, free_address, hark, run, until,
};

/// Starts three nodes and sends `signal` to node 2. `t` has one message in each of six partitions, two of which are now
/// unavailable.
fn without_one(signal: Signal) -> (TempDir, Vec<Node>) {
    let (directory, nodes) = cluster_with("--failure-timeout 3s");
    until_formed(&nodes);
    nodes[0].ok("topic create t --partitions 6 --rf 1");
    for partition in 0..6 {
        let text = partition.to_string();
        nodes[0].ok(&format!("pub t {text} --partition {text}"));
    }
    nodes[2].signal(signal);
    until("its partitions are known to be away", || {
        nodes[0].json("status")["partitions_unavailable"] == 2
    });
    (directory, nodes)
}

fn named(answer: &Value) -> Vec<u64> {
    let unavailable = answer["unavailable"].as_array().unwrap();
    assert!(unavailable.iter().all(|it| it["node"] == 2), "{answer}");
    let partitions = unavailable.iter().map(|it| it["partition"].as_u64());
    partitions.map(Option::unwrap).collect()
}

#[test]
fn incomplete_results_are_never_shown_as_complete() {
    let (_directory, nodes) = without_one(Signal::KILL);
    let node = &nodes[0];
    let described = node.json("topic describe t");
    let away = named(&described);
    assert_eq!(away.len(), 2);
    let names = format!("partitions {} and {}", away[0], away[1]);

    let read = [
        "sub",
        "t",
        "--from",
        "earliest",
        "--timeout",
        EXPIRING_TIMEOUT,
    ];
    let answer = node.run(&read).exits(6);
    assert_eq!(answer.stdout.lines().count(), 4, "{answer:?}");
    let warnings = answer.stderr.matches(&names).count();
    assert_eq!(warnings, 2, "once on the way, and at the end: {answer:?}");
    answer.warns("node 2");

    let topics = node.json("topic list");
    assert_eq!(named(&topics["topics"][0]), away);
    let listed = node.run("topic list");
    assert_eq!(listed.code, Some(0));
    listed.prints(" 4+ ");
    listed.warns(&names);
    let status = node.ok("status");
    let says = "2 partitions of 6 cannot be read or written: node 2 is down";
    assert!(status.contains(says), "{status}");
}

#[test]
fn reading_until_the_end_waits_for_a_leader() {
    let (_directory, nodes) = without_one(Signal::STOP);
    let read = ["sub", "t", "-f", "earliest", "--until", "end"];
    let mut retrying = nodes[0].hark(&read);
    let retrying = std::thread::spawn(move || run(retrying.args(["--retry-for", "60s"])));
    nodes[0].run(&read).exits(6).warns("leader_unavailable");
    nodes[2].signal(Signal::CONT);
    assert_eq!(retrying.join().unwrap().exits(0).stdout.lines().count(), 6);
}

#[test]
fn status_names_the_peers_that_a_node_waits_for() {
    let directory = tempfile::tempdir().unwrap();
    let [http, other] = [(); 2].map(|()| free_address().to_string());
    let mut serve = hark(&format!("serve --http {http} --peers {other} --data"));
    serve.arg(directory.path().join("data"));
    serve.args(["--peer-address", "127.0.0.1:0"]);
    let process = Process(serve.stderr(std::process::Stdio::null()).spawn().unwrap());
    let mut status = hark(&format!("status --server {http}"));
    until("it says for whom it waits", || {
        let answer = run(&mut status);
        answer.code == Some(6) && answer.stderr.contains(&format!("waiting for {other}"))
    });
    drop(process);
}
