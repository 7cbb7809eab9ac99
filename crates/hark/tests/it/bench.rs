//! Smoke tests of `hark bench` with tiny workloads. They check that results exist, not their values.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;
use test_support::scaled;

use crate::support::{Process, Signal, hark, run, signal, unreachable_url, until};

fn measured(args: &str) -> Vec<(String, f64)> {
    let directory = tempfile::tempdir().unwrap();
    let json = directory.path().join("results.json");
    let mut command = hark(&format!("bench {args} --limits-for 20ms --json"));
    run(command.arg(&json).arg("--dir").arg(directory.path())).exits(0);
    let left: Vec<_> = fs::read_dir(directory.path()).unwrap().collect();
    assert_eq!(left.len(), 1, "only the results stay: {left:?}");
    let report: Value = serde_json::from_slice(&fs::read(json).unwrap()).unwrap();
    assert_eq!(report["debug_build"], cfg!(debug_assertions));
    let results = report["results"].as_array().unwrap();
    let row = |row: &Value| {
        (
            row["name"].as_str().unwrap().to_owned(),
            row["value"].as_f64().unwrap(),
        )
    };
    results.iter().map(row).collect()
}

/// Honouring `HARK_SERVER` would fill a topic on a node that is in real use.
#[test]
fn a_server_from_the_environment_is_ignored() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = hark("bench http --bytes 1MB --limits-for 20ms");
    command.env("HARK_SERVER", unreachable_url());
    let answer = run(command.arg("--dir").arg(directory.path())).exits(0);
    answer.warns("from HARK_SERVER");

    command.args(["--server", &unreachable_url()]);
    run(&mut command).exits(1);
}

#[test]
fn server_options_that_a_benchmark_cannot_use_are_refused() {
    for (line, code, cause) in [
        ("latency --server 127.0.0.1:1", 2, "does not use --server"),
        ("disk --server 127.0.0.1:1", 2, "does not use --server"),
        ("http --token-file token", 2, "does not use --token-file"),
        ("http --server https://127.0.0.1:1", 78, "without TLS"),
        ("http --server 127.0.0.1:1,127.0.0.1:2", 78, "one node"),
    ] {
        let answer = run(&mut hark(&format!("bench {line}")));
        answer.exits(code).warns(cause);
    }
}

#[test]
fn empty_workloads_are_rejected() {
    let cases = [
        "produce --partitions 0",
        "produce --bytes 0",
        "latency --count 0",
        "idle --rounds 0",
        "partitions --records 0",
        "disk --limits-for 0",
    ];
    for args in cases {
        let answer = run(&mut hark(&format!("bench {args}"))).exits(2);
        answer.warns(args.split(' ').nth(1).unwrap());
    }
}

#[test]
fn every_benchmark_reports_results_and_the_machine_baseline() {
    let cases = [
        ("disk", "machine: memory copy"),
        ("produce --bytes 4MB --partitions 3", "its slowest tenth"),
        ("consume --bytes 4MB --bursts 2", "read the tail"),
        ("partitions --bytes 1MB --many 20", "to 20 partition(s)"),
        ("http --bytes 4MB", "publish NDJSON over HTTP"),
        ("latency --count 20", "publish over HTTP, p99"),
        (
            "latency --count=200 --every=1ms --beside=1MB",
            "another client, to another topic",
        ),
        (
            "latency --count=20 --nodes=2 --mode=gossip --store=sqlite --delivery",
            "publish to delivery, p99",
        ),
        ("idle --count 30 --rounds 2", "one publish reaches all, p99"),
        ("start --bytes 4MB --unsettled 2MB", "after a kill"),
        (
            "cluster --nodes 1 --topics 20 --rounds 1 --idle 200ms",
            "16 at a time",
        ),
        ("failover --rounds 1", "leader killed"),
        (
            "grow --nodes 2 --topics 5 --bytes 10MB",
            "until 5 topics have all copies in sync",
        ),
    ];
    for (args, name) in cases {
        let results = measured(args);
        assert!(results.len() >= 3, "{results:?}");
        let found = results.iter().find(|(found, _)| found.contains(name));
        assert!(
            found.is_some_and(|(_, value)| *value > 0.0),
            "{args:?}: {results:?}"
        );
    }
}

fn processes_with(path: &Path) -> usize {
    let path = path.to_str().unwrap();
    let processes = fs::read_dir("/proc").unwrap();
    let lines = processes.filter_map(|it| fs::read(it.unwrap().path().join("cmdline")).ok());
    lines
        .filter(|line| String::from_utf8_lossy(line).contains(path))
        .count()
}

fn holds(directory: &Path, name: &str) -> bool {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut paths = entries.map(|entry| entry.path());
    paths.any(|path| path.ends_with(name) || holds(&path, name))
}

#[test]
fn an_interrupted_benchmark_leaves_no_nodes_and_no_data() {
    // Each case: the arguments, a file that exists once the benchmark runs, and the number of processes.
    let cases = [
        ("disk --limits-for=1h", "limit", 1),
        (
            "produce --bytes=1000GB --limits-for=20ms",
            "00000000.journal",
            1,
        ),
        (
            "latency --count=1000000 --nodes=2 --limits-for=20ms",
            "journal",
            3,
        ),
    ];
    let signals = [Signal::INT, Signal::TERM, Signal::HUP];
    for ((args, file, processes), one) in cases.into_iter().zip(signals) {
        for stop in scaled(vec![one], signals.to_vec()) {
            let directory = tempfile::tempdir().unwrap();
            let mut command = hark(&format!("bench {args}"));
            command.arg("--dir").arg(directory.path());
            let bench = Process(command.stderr(Stdio::null()).spawn().unwrap());
            until("it measures", || {
                holds(directory.path(), file) && processes_with(directory.path()) == processes
            });
            signal(&bench.0, stop);
            until("all have ended", || processes_with(directory.path()) == 0);
            let left = fs::read_dir(directory.path()).unwrap().count();
            assert_eq!(left, 0, "{args}, {stop:?}");
        }
    }
}

#[test]
fn an_unwritable_results_file_is_refused_before_measuring() {
    let mut command = hark("bench disk --limits-for=1h --json=no/such.json");
    let answer = run(&mut command).exits(78);
    answer.warns("no/such.json: no such directory");
}
