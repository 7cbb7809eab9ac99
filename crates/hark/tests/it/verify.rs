//! `hark verify`, against real nodes.

use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::local::{Local, free_base};
use crate::support::{
    Node, Process, Signal, finish, hark, node, run, signal, unreachable_url, until,
};

fn verified(command: &mut Command) -> Value {
    let answer = run(command).exits(0);
    let report: Value = serde_json::from_str(&answer.stdout).unwrap();
    assert_eq!(report["ok"], true, "{report}");
    assert_eq!(report["unanswered"], 0, "{report}");
    assert!(report["acknowledged"].as_u64().unwrap() > 1000, "{report}");
    report
}

#[test]
fn a_healthy_node_passes_and_the_topic_is_deleted() {
    let (_directory, node) = node();
    let args = ["verify", "--duration", "5s", "--rate", "1000"];
    let report = verified(node.hark(&args).args(["--output", "json"]));
    assert_eq!(report["delivered"], report["made"], "{report}");
    assert_eq!(report["read_again"], report["made"], "{report}");
    assert_eq!(report["replication_factor"], 1, "{report}");
    assert_eq!(node.json("topic list")["topics"], json!([]));

    let kept = "verify --topic mine --keep --duration 100ms";
    let shown = node.ok(kept);
    for word in ["mine", "lost", "duplicated", "to delivery", "unavailable"] {
        assert!(shown.contains(word), "{word}: {shown}");
    }
    // Its topic is always a new one.
    node.run(kept).exits(5);
}

#[test]
fn a_healthy_queue_passes_and_is_deleted_with_its_topics() {
    let (_directory, node) = node();
    let args = ["verify", "--queue", "--duration", "5s", "--rate", "200"];
    let report = node.json(&args);
    let count = |pointer| report.pointer(pointer).unwrap().as_u64().unwrap();
    assert_eq!(report["ok"], true, "{report}");
    assert_eq!(count("/problems/overlapping/count"), 0, "{report}");
    assert!(count("/queue/acked") > 0, "{report}");
    assert!(
        count("/queue/failed") >= count("/queue/rejected"),
        "{report}"
    );
    for (command, list) in [("topic", "topics"), ("group", "groups")] {
        assert_eq!(node.json(&[command, "list"])[list], json!([]));
    }
}

#[test]
fn lost_records_are_reported_and_their_topic_is_kept() {
    let data = test_support::memory_dir().unwrap();
    let options = ["--retention-interval", "100ms", "--segment-bytes", "64KiB"];
    let node = Node::start(&data.path().join("data"), &options);
    let child = node.begin("verify --topic holey --duration 10s --rate 1500");
    until("the topic is there", || {
        let topics = node.json("topic list")["topics"].clone();
        topics[0]["records"]
            .as_u64()
            .is_some_and(|records| records > 0)
    });
    let few = ["topic", "config", "holey", "--retention-bytes", "128KiB"];
    node.ok(&few);
    let answer = finish(child).exits(1);
    answer.prints("writer 0, number 0, partition");
    answer.warns(" lost");
    assert!(node.ok("topic list").contains("holey"));
}

#[test]
fn verify_with_kills_loses_nothing_and_restarts_every_node() {
    let directory = test_support::memory_dir().unwrap();
    let local = Local(directory.path());
    let base = free_base(3);
    local.run(&format!("up --base-port {base}")).exits(0);
    let command = |args: &[&str]| {
        let mut command = hark("verify --output json --dir");
        command.arg(directory.path()).args(args);
        command
    };
    let running = || {
        let status = run(hark("--output json local status --dir").arg(directory.path()));
        let status: Value = serde_json::from_str(&status.stdout).unwrap();
        let nodes = status["nodes"].as_array().unwrap();
        nodes.iter().filter(|node| node["running"] == true).count()
    };
    let kill = ["--faults", "kill", "--faults-every", "1s"];

    let report = verified(command(&kill).args(["--duration", "10s"]));
    assert_eq!(report["faults"][0]["fault"], "kill", "{report}");
    assert_eq!(report["replication_factor"], 3, "{report}");
    assert_eq!(running(), 3);

    let child = command(&kill).stderr(Stdio::null()).spawn().unwrap();
    let mut child = Process(child);
    until("a node is killed", || running() == 2);
    signal(&child.0, Signal::INT);
    assert_eq!(child.0.wait().unwrap().code(), Some(130));
    assert_eq!(
        running(),
        3,
        "it is started again when the run is interrupted"
    );

    let other = run(command(&kill).args(["--server", &unreachable_url()])).exits(5);
    other.warns("hark local");
}

#[test]
fn invalid_options_are_rejected_at_once() {
    let directory = test_support::memory_dir().unwrap();
    let cases = [
        ("--writers 0", 2, "--writers"),
        ("--workers 2", 2, "--queue"),
        ("--queue --workers 0", 2, "--workers"),
        ("--rate 0", 2, "--rate"),
        ("--size 10", 2, "--size"),
        ("--partitions 0", 2, "--partitions"),
        ("--duration 0s", 2, "--duration"),
        ("--faults flood", 2, "kill"),
        ("--faults kill", 4, "hark local"),
    ];
    for (args, code, says) in cases {
        let answer = run(hark(&format!("verify {args} --dir")).arg(directory.path()));
        answer.exits(code).warns(says);
    }
}
