//! `hark load` and `hark analyze`, against real nodes.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use test_support::running_time;

use crate::support::{
    Node, Signal, cluster, finish, node, piped, run, signal, unreachable_url, until,
};

fn command(node: &Node, dir: &Path, words: &str) -> Command {
    let mut command = node.hark(words);
    command.current_dir(dir);
    command
}

#[track_caller]
fn report(node: &Node, dir: &Path, words: &str, code: i32) -> Value {
    let answer = run(command(node, dir, words).env("HARK_OUTPUT", "json")).exits(code);
    serde_json::from_str(&answer.stdout).unwrap()
}

fn column(report: &Value, table: &str, field: &str) -> Vec<Value> {
    let rows = report[table].as_array().unwrap();
    rows.iter().map(|row| row[field].clone()).collect()
}

fn until_logged(log: &Path, event: &str) {
    let has = || fs::read_to_string(log).is_ok_and(|text| text.contains(event));
    until(event, has);
}

/// `hark load` leaves out nodes that its server lists as down, which a new node is until gossip has heard of it.
fn until_all_alive(node: &Node, count: usize) {
    until("the node sees all nodes alive", || {
        column(&node.json("status"), "nodes", "liveness") == vec!["alive"; count]
    });
}

#[test]
fn load_spreads_its_count_over_all_nodes_and_analyze_agrees() {
    let (dir, nodes) = cluster();
    let node = &nodes[0];
    let dir = dir.path();
    node.ok("topic create led -p 4");
    node.ok("topic create gossiped --mode gossip");
    until_all_alive(node, nodes.len());
    for topic in ["led", "gossiped"] {
        let words =
            format!("load {topic} -n 1000 -s 3 --receivers 2 --size 200B -m hello --log log");
        let analysis = report(node, dir, &words, 0);
        assert_eq!(analysis["verdict"], "correct", "{analysis}");
        assert_eq!(
            column(&analysis, "senders", "node"),
            ["node 0", "node 1", "node 2"]
        );
        assert_eq!(
            column(&analysis, "deliveries", "received"),
            [334, 333, 333, 334, 333, 333]
        );
        assert_eq!(report(node, dir, "analyze log", 0), analysis);
        let messages = node.ok(&format!("sub {topic} -f earliest -n 1000 -t 60"));
        assert!(
            messages
                .lines()
                .all(|it| it.len() == 200 && it.contains(" hello "))
        );
    }
}

#[test]
fn messages_go_through_the_named_node() {
    let (dir, nodes) = cluster();
    nodes[0].ok("topic create t --mode gossip");
    until_all_alive(&nodes[1], nodes.len());
    let analysis = report(&nodes[1], dir.path(), "load t -n 2 -s 2", 0);
    assert_eq!(column(&analysis, "senders", "node"), ["node 1", "node 2"]);
    for (topic, options) in [("one", ""), ("all", "-s 3 --no-spread")] {
        nodes[2].ok(&format!("topic create {topic} --mode gossip"));
        report(
            &nodes[2],
            dir.path(),
            &format!("load {topic} -n 9 {options}"),
            0,
        );
        let described = nodes[2].json(&format!("topic describe {topic}"));
        assert_eq!(column(&described, "partitions", "leader"), [2], "{topic}");
    }
}

#[test]
fn the_rate_and_the_duration_limit_a_run() {
    let (dir, node) = node();
    let analysis = report(&node, dir.path(), "load -d 5s -r 20 -s 2 --receivers 0", 0);
    assert!(
        (1..=102).contains(&analysis["acknowledged"].as_u64().unwrap()),
        "{analysis}"
    );
    assert_eq!(analysis["verdict"], "unchecked");
    let analysis = report(&node, dir.path(), "load -n 21 -r 20", 0);
    assert!(
        analysis["duration_ms"].as_u64().unwrap() >= 1000,
        "{analysis}"
    );
}

#[test]
fn logs_of_several_processes_are_compared() {
    let (dir, node) = node();
    let dir = dir.path();
    let receiver = piped(&mut command(&node, dir, "load t -s 0 -n 300 --log live"));
    until_logged(&dir.join("live"), "receiver");
    node.ok(&["pub", "t", "from somebody else"]);
    report(&node, dir, "load t -n 300 --receivers 0 --log sent", 0);
    finish(receiver).exits(0);
    let both = report(&node, dir, "analyze live sent --html new/folder/a.html", 0);
    assert!(dir.join("new/folder/a.html").is_file());
    assert_eq!(column(&both, "deliveries", "received"), [300]);
    assert_eq!(column(&both, "strange", "message"), ["from somebody else"]);
    assert_eq!(both["verdict"], "correct");

    // Duplicate one message, corrupt one, and delete the oldest records.
    let last = node.ok("last t --json");
    let last: Value = serde_json::from_str(&last).unwrap();
    let key = last["key"].as_str().unwrap();
    let message = last["message"].as_str().unwrap();
    node.ok(&["pub", "t", message, "-k", key]);
    node.ok(&["pub", "t", &message.replace(" w0 ", " w1 "), "-k", key]);
    let target = format!("{}/admin/topics/t/delete-records", node.url);
    crate::http::post(
        &target,
        "application/json",
        r#"{"partition":0,"before":11}"#,
    )
    .ok();
    report(&node, dir, "load t -s 0 --from earliest --log later", 1);
    let wrong = run(&mut command(&node, dir, "analyze sent later")).exits(1);
    wrong.prints("WRONG: 10 missing, 1 duplicated, 1 corrupted.");
}

#[test]
fn a_paused_node_counts_as_unavailable_and_an_interrupt_still_reports() {
    let (dir, node) = node();
    let log = dir.path().join("log");
    let dir = dir.path();
    let load = piped(&mut command(&node, dir, "load -d 1h -r 500 --log log"));
    until_logged(&log, "acknowledged");
    node.signal(Signal::STOP);
    // The outage counts from the next request, which a busy machine may delay.
    let end = running_time() + Duration::from_millis(1500);
    until("the pause is long enough", || running_time() > end);
    node.signal(Signal::CONT);
    signal(&load, Signal::INT);
    finish(load).exits(130).prints("Correct");
    let analysis = report(&node, dir, "analyze log", 0);
    assert!(
        analysis["unavailable_ms"].as_u64().unwrap() >= 900,
        "{analysis}"
    );
}

#[test]
fn the_log_of_verify_has_the_figures_of_its_report() {
    let (dir, node) = node();
    let verified = report(
        &node,
        dir.path(),
        "verify --duration 3s --rate 150 --log log",
        0,
    );
    let analysis = report(&node, dir.path(), "analyze log", 0);
    let sent = &verified["acknowledged"];
    assert_eq!(
        (&analysis["verdict"], &analysis["acknowledged"]),
        (&"correct".into(), sent)
    );
    assert_eq!(
        column(&analysis, "receivers", "received"),
        vec![sent.clone(); 3]
    );
}

#[test]
fn invalid_arguments_are_rejected_and_overwrite_nothing() {
    let (dir, node) = node();
    let dir = dir.path();
    report(&node, dir, "load -n 1 --log log", 0);
    let log = fs::read_to_string(dir.join("log")).unwrap();
    fs::write(dir.join("other"), "hello\n").unwrap();
    let cases = [
        ("load -s 0 --receivers 0", 2, "nothing to do"),
        ("load --size 100B -m hello", 2, "105 bytes"),
        ("load -r 0", 2, "--rate"),
        ("load --log no/where", 1, "no/where"),
        (
            &format!("load --log log --server {}", unreachable_url()),
            3,
            "127.0.0.1",
        ),
        ("analyze other", 5, "no log"),
        ("analyze log log", 5, "also in log"),
        ("analyze --html log other", 2, "overwrite"),
        ("analyze nowhere", 1, "nowhere"),
    ];
    for (words, code, cause) in cases {
        run(&mut command(&node, dir, words))
            .exits(code)
            .warns(cause);
    }
    assert_eq!(fs::read_to_string(dir.join("log")).unwrap(), log);
    // PowerShell redirection writes UTF-16 with CRLF.
    let utf_16 = format!("\u{feff}{}", log.replace('\n', "\r\n"));
    fs::write(
        dir.join("other"),
        Vec::from_iter(utf_16.encode_utf16().flat_map(u16::to_le_bytes)),
    )
    .unwrap();
    assert_eq!(report(&node, dir, "analyze other", 0)["verdict"], "correct");
}
