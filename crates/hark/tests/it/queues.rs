//! `hark sub --queue`, and the commands of `hark group` for queues.

use std::fs;
use std::io::{BufReader, Read as _};
use std::path::Path;
use std::process::{Command, Stdio};

use expect_test::expect;
use serde_json::{Value, json};

use crate::support::{
    Answer, Node, Process, Signal, hark, lines, next_line, node, run, signal, until,
};

/// A job that runs until the test creates the file `go`, or removes its directory.
const BLOCKED_JOB: &str =
    "touch started$HARK_OFFSET; while [ -e data ] && [ ! -e go ]; do sleep 0.05; done";

/// Publishes lines to the topic `jobs`, and creates the queue `q` with these options.
fn prepare(node: &Node, lines: &str, options: &str) {
    node.run_with_input("pub jobs", lines).exits(0);
    node.ok(&format!("group create q --queue --topic jobs {options}"));
}

fn worker(node: &Node, directory: &Path, command: &str, options: &str) -> Command {
    let mut worker = node.hark(&format!("sub jobs --queue q {options} --exec"));
    worker.arg(command).current_dir(directory);
    worker
}

fn drain(node: &Node, directory: &Path, command: &str) -> Answer {
    let mut worker = worker(node, directory, command, "--until end --consumer w");
    run(&mut worker).exits(0)
}

fn start(mut worker: Command, directory: &Path, jobs: u32) -> Process {
    let process = Process(worker.stderr(Stdio::piped()).spawn().unwrap());
    until("the jobs have started", || {
        (0..jobs).all(|offset| directory.join(format!("started{offset}")).exists())
    });
    process
}

fn queue(node: &Node) -> Value {
    node.json("group describe q")["queue"].take()
}

#[test]
fn printed_messages_are_acknowledged_and_no_more_are_taken_than_wanted() {
    let (_directory, node) = node();
    node.run_with_input("pub jobs", &lines(0..40)).exits(0);
    assert_eq!(node.ok("sub jobs --queue q -n 5"), lines(0..5));
    let state = queue(&node);
    assert_eq!(
        (&state["backlog"], &state["leased"]),
        (&json!(35), &json!(0))
    );
    assert_eq!(node.ok("sub jobs --queue q --until end"), lines(5..40));
    assert_eq!(queue(&node)["totals"]["acked"], 40);
    node.run("sub none --queue r --until end").exits(4);
    node.run("sub jobs --group q -n 1")
        .exits(5)
        .warns("--queue");
}

#[test]
fn a_message_that_is_not_read_from_the_pipe_is_given_back() {
    let (directory, node) = node();
    prepare(&node, "a\nb\n", "");
    let mut sub = Process(node.begin("sub jobs --queue q"));
    // Reads half of the first line, and closes the pipe.
    sub.0.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    assert_eq!(sub.0.wait().unwrap().code(), Some(0));
    let rest = drain(&node, directory.path(), "echo $(cat) $HARK_ATTEMPT");
    assert_eq!(rest.stdout, "a 1\nb 1\n");
}

#[test]
fn the_exit_code_selects_the_answer_and_failed_messages_are_redriven_or_discarded() {
    let (directory, node) = node();
    prepare(
        &node,
        "good\ninvalid\nbroken\n",
        "--max-attempts 2 --retry 1ms",
    );
    let command = "read -r job; echo $job $HARK_ATTEMPT; case $job in \
                   invalid) seq 5000 >&2; echo no such user >&2; exit 65;; broken) exit 3;; esac";
    let answer = drain(&node, directory.path(), command);
    assert_eq!(answer.stdout, "good 1\ninvalid 1\nbroken 1\nbroken 2\n");
    answer.warns("5000\nno such user\n");
    answer.warns("ended with 3 for offset 2 of partition 0: attempt 2 has failed");
    let commands = [
        "group messages q --state failed",
        "group list",
        "group describe q",
    ];
    expect![[r#"
        PARTITION  OFFSET  STATE   ATTEMPTS  WORKER  KEY  MESSAGE  REASON
        0          1       failed  1         w       -    invalid  no such user
        0          2       failed  2         w       -    broken   exit code 3

        QUEUE  STATE  TOPIC  BACKLOG  LEASED  FAILED
        q      idle   jobs   0        0       2

        QUEUE                q
        topic                jobs
        state                idle
        backlog              0
        ready                0
        blocked by a key     0
        waiting for a retry  0
        leased               0
        failed               2
        waiting takes        0
        totals               1 acked, 2 nacked, 0 expired, 2 failed, 0 lost

        2 messages have failed.
          Read the reasons and fix the cause; then redrive or discard the messages.

        SETTING       VALUE
        max-attempts  2
        lease         30s
        retry         1ms
        retry-max     5m
        key-order     true
        failed-topic  -
        max-open      100000
        paused        false
    "#]]
    .assert_eq(&commands.map(|it| node.ok(it)).join("\n"));

    assert_eq!(
        node.ok("group redrive q --max 1"),
        "redrove 1 message; 1 failed message left\n"
    );
    assert_eq!(node.ok("group discard q"), "discarded 1 message\n");
    let again = drain(&node, directory.path(), "echo $(cat) $HARK_ATTEMPT");
    assert_eq!(again.stdout, "invalid 1\n");
}

#[test]
fn a_worker_explains_that_failed_messages_block_the_queue() {
    let (directory, node) = node();
    prepare(&node, &lines(0..3), "--max-open 2");
    let log = directory.path().join("stderr");
    let mut worker = worker(&node, directory.path(), "exit 65", "--until end");
    worker.stderr(fs::File::create(&log).unwrap());
    let _worker = Process(worker.spawn().unwrap());
    until("the worker gives advice", || {
        fs::read_to_string(&log)
            .unwrap()
            .contains("Redrive or discard")
    });
}

#[test]
fn a_redrive_stops_when_the_queue_is_full() {
    let (directory, node) = node();
    prepare(&node, &lines(0..3), "--failed-topic dead");
    drain(&node, directory.path(), "exit 65");
    until("the failed messages have moved", || {
        let page = node.json("group messages q");
        page["messages"] == json!([])
    });
    node.ok("group config q --max-open 2");
    let full = node.run("group redrive q").exits(6);
    full.prints("redrove 2 messages; 1 failed message left");
    node.ok("group config q --max-open default --paused true");
    let done = node.json("group redrive q");
    assert_eq!(done, json!({"count": 1, "remaining": 0}));
    expect![[r#"
        QUEUE         q
        topic         jobs
        max-attempts  10
        lease         30s
        retry         1s
        retry-max     5m
        key-order     true
        failed-topic  dead
        max-open      100000
        paused        true
    "#]]
    .assert_eq(&node.ok("group config q"));
}

#[test]
fn the_job_of_a_killed_worker_goes_to_another() {
    let (directory, node) = node();
    let directory = directory.path();
    prepare(&node, "a\n", "--lease 1s --max-attempts 1000");
    let killed = start(worker(&node, directory, BLOCKED_JOB, ""), directory, 1);
    signal(&killed.0, Signal::KILL);
    let second = drain(&node, directory, "cat; [ $HARK_ATTEMPT -gt 1 ]");
    second.prints("a");
    assert_eq!(queue(&node)["totals"]["acked"], 1);
}

#[test]
fn a_worker_extends_its_leases_and_reports_a_lost_one() {
    let (directory, node) = node();
    let directory = directory.path();
    prepare(&node, "a\n", "--lease 6s");
    let mut slow = start(worker(&node, directory, BLOCKED_JOB, ""), directory, 1);
    let mut previous = u64::MAX;
    until("the lease is extended", || {
        let page = node.json("group messages q");
        let remaining = page["messages"][0]["remaining_ms"].as_u64().unwrap();
        std::mem::replace(&mut previous, remaining) < remaining
    });
    signal(&slow.0, Signal::STOP);
    assert_eq!(drain(&node, directory, "echo $HARK_ATTEMPT").stdout, "2\n");
    signal(&slow.0, Signal::CONT);
    let warning = next_line(&mut BufReader::new(slow.0.stderr.take().unwrap()));
    assert!(warning.contains("lost the lease for offset 0"), "{warning}");
}

#[test]
fn a_worker_takes_only_for_free_slots_and_finishes_its_jobs_after_sigterm() {
    let (directory, node) = node();
    let directory = directory.path();
    prepare(&node, &lines(0..5), "");
    let mut sub = start(
        worker(&node, directory, BLOCKED_JOB, "--jobs 2"),
        directory,
        2,
    );
    assert_eq!(queue(&node)["leased"], 2);
    signal(&sub.0, Signal::TERM);
    assert_eq!(queue(&node)["leased"], 2);
    fs::write(directory.join("go"), "").unwrap();
    assert_eq!(sub.0.wait().unwrap().code(), Some(0));
    let state = queue(&node);
    assert_eq!(
        (&state["totals"]["acked"], &state["leased"]),
        (&json!(2), &json!(0))
    );
}

#[test]
fn a_job_that_the_shutdown_kills_uses_no_attempt() {
    let (directory, node) = node();
    let directory = directory.path();
    prepare(&node, "a\n", "--max-attempts 1");
    let command = format!("{BLOCKED_JOB}; kill $$");
    let mut sub = start(worker(&node, directory, &command, ""), directory, 1);
    signal(&sub.0, Signal::INT);
    assert_eq!(queue(&node)["leased"], 1);
    fs::write(directory.join("go"), "").unwrap();
    assert_eq!(sub.0.wait().unwrap().code(), Some(130));
    assert_eq!(drain(&node, directory, "echo $HARK_ATTEMPT").stdout, "1\n");
}

#[test]
fn the_error_output_for_a_sealed_message_does_not_reach_the_node() {
    let (directory, node) = node();
    let directory = directory.path();
    let in_directory = |text| run(node.hark(text).current_dir(directory)).exits(0);
    in_directory("key new k");
    in_directory("pub jobs secret --seal k.pub");
    let mut sub = worker(&node, directory, "cat >&2; exit 65", "-n 1 --open k");
    run(&mut sub).exits(0).warns("secret");
    let page = node.json("group messages q");
    assert_eq!(page["messages"][0]["reason"], "exit code 65");
}

#[test]
fn options_that_do_not_apply_to_a_queue_are_refused() {
    for (command, expected) in [
        ("sub t --queue q --group g", "--group"),
        ("sub t --queue q --partition 0", "--partition"),
        ("sub t --queue q --no-commit", "--no-commit"),
        ("sub t --queue q --exec true --retries 1", "--max-attempts"),
        (
            "sub t --queue q --exec true --failed-topic f",
            "group config",
        ),
        ("sub t.* --queue q", "one topic"),
        ("group create q", "--queue"),
        ("group create q --queue --from latest", "--topic"),
        ("group messages q --state gone", "failed"),
    ] {
        run(&mut hark(command)).exits(2).warns(expected);
    }
}

#[test]
fn a_command_that_cannot_be_started_ends_the_worker_and_fails_no_job() {
    let (directory, node) = node();
    prepare(&node, "a\nb\n", "--max-attempts 1");
    fs::write(directory.path().join("script"), "").unwrap();
    for (command, cause) in [("./missing", "not found"), ("./script", "not executable")] {
        run(&mut worker(&node, directory.path(), command, "--jobs 2"))
            .exits(1)
            .warns(cause);
        let mut member = node.hark("sub jobs --group g --failed-topic dead --exec");
        run(member.arg(command).current_dir(directory.path()))
            .exits(1)
            .warns(cause);
    }
    node.run("topic describe dead").exits(4);
    let rest = drain(&node, directory.path(), "echo $(cat) $HARK_ATTEMPT");
    assert_eq!(rest.stdout, "a 1\nb 1\n");
}

#[test]
fn a_reset_is_previewed_and_a_queue_is_purged() {
    let (_directory, node) = node();
    prepare(&node, &lines(0..10), "");
    node.ok("sub jobs --group g -n 4");
    expect![[r#"
        PARTITION  FROM  TO  EFFECT
        0          4     5   skips 1 message
    "#]]
    .assert_eq(&node.ok("group reset g jobs --partition 0 --to 5 --dry-run"));
    assert_eq!(node.json("group describe g")["lag"], 6);
    assert_eq!(
        node.json("group reset g jobs --partition 0 --to 5")["lag"],
        5
    );
    assert_eq!(node.json("group purge q")["queue"]["backlog"], 0);
}

#[test]
fn chosen_jobs_are_discarded_and_a_topic_is_emptied_after_a_warning() {
    let (_directory, node) = node();
    prepare(&node, &lines(0..10), "");
    node.ok("sub jobs --queue q -n 1");
    until("the queue has opened its jobs", || {
        node.json("group messages q")["messages"][8].is_object()
    });
    node.ok("group discard q 0:3 0:4");
    assert_eq!(queue(&node)["backlog"], 7);
    node.run("group discard q 0:3")
        .exits(5)
        .warns("could not discard 1 message");

    node.run("topic config jobs --cleanup compact --dry-run")
        .exits(0)
        .warns("nothing was changed");
    node.run("topic config jobs --retention 1h")
        .exits(0)
        .warns("older");
    node.run("topic empty jobs")
        .exits(2)
        .warns("topic empty jobs --yes");
    assert_eq!(
        node.ok("topic empty jobs --yes"),
        "deleted 10 records of jobs\n"
    );
}

#[test]
fn the_commands_of_a_killed_worker_end_with_it() {
    let (directory, node) = node();
    prepare(&node, "a\nb\nc\nd\n", "");
    // The first job ends, so that the watchdog has to forget one of several commands.
    let command = format!("touch started$HARK_OFFSET; [ $HARK_OFFSET = 0 ] || ({BLOCKED_JOB})");
    let mut process = worker(&node, directory.path(), &command, "--jobs 3");
    process.stdout(Stdio::piped());
    let mut process = start(process, directory.path(), 4);
    process.0.kill().unwrap();
    // The commands have inherited the pipe, which ends with the last of them.
    let output = process.0.stdout.take().unwrap();
    let ended = std::thread::spawn(|| std::io::read_to_string(output));
    until("the commands have ended", || ended.is_finished());
}
