//! Commits of `hark sub --group` when it pipes into workers that are slow, fail or are killed.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

use serde_json::Value;
use sorted::SortedMap;

use crate::support::{Node, Process, SESSION, Signal, TIMEOUT, node, piped, signal, until};

/// The processed messages as `(worker, message)`, in order.
type Handled = Arc<Mutex<Vec<(&'static str, String)>>>;

/// A `hark sub` process, and a thread that processes its output line by line.
struct Worker {
    sub: Process,
    program: JoinHandle<()>,
    is_killed: Arc<Mutex<bool>>,
}

impl Worker {
    fn start(node: &Node, name: &'static str, work: Duration, handled: &Handled) -> Self {
        let mut sub = member(node, "").stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(sub.stdout.take().unwrap());
        let is_killed: Arc<Mutex<bool>> = Arc::default();
        let handled = Arc::clone(handled);
        let killed = Arc::clone(&is_killed);
        let program = spawn(move || {
            for line in output.lines() {
                sleep(work);
                // A killed worker does not finish its current message.
                let killed = killed.lock().unwrap();
                if *killed {
                    return;
                }
                handled.lock().unwrap().push((name, line.unwrap()));
            }
        });
        Self {
            sub: Process(sub),
            program,
            is_killed,
        }
    }

    /// Kills `hark sub` and the worker together, as in a machine crash.
    fn kill(mut self) {
        *self.is_killed.lock().unwrap() = true;
        self.sub.0.kill().unwrap();
        self.program.join().unwrap();
    }

    fn stop(mut self) {
        signal(&self.sub.0, Signal::TERM);
        assert_eq!(self.sub.0.wait().unwrap().code(), Some(0));
        self.program.join().unwrap();
    }
}

fn member(node: &Node, options: &str) -> Command {
    node.hark(&format!(
        "sub jobs -g workers --session-timeout {SESSION:?} {options}"
    ))
}

fn publish(node: &Node, count: usize) {
    let lines: String = (0..count).map(|n| format!("job {n}\n")).collect();
    node.run_with_input("pub jobs", &lines).exits(0);
}

fn by_message(handled: &Handled) -> SortedMap<String, Vec<&'static str>> {
    let mut messages = SortedMap::new();
    for (name, message) in &*handled.lock().unwrap() {
        let who: &mut Vec<_> = messages.entry(message.clone()).or_default();
        who.push(*name);
    }
    messages
}

#[test]
fn every_message_is_processed_although_workers_stop_or_are_killed() {
    const MESSAGES: usize = 600;
    let (_data, node) = node();
    node.ok("topic create jobs --partitions 8");
    let handled = Handled::default();
    let work = Duration::from_millis;
    let [killed, stopped, lasting] = [("killed", 20), ("stopped", 10), ("lasting", 3)]
        .map(|(name, time)| Worker::start(&node, name, work(time), &handled));
    until("they share the topic", || {
        let group = node.group("workers");
        let members = group["members"].as_array().cloned().unwrap_or_default();
        let has_share = |member: &Value| member["assignment"]["jobs"].is_array();
        members.len() == 3 && members.iter().all(has_share)
    });
    publish(&node, MESSAGES);
    let has = |name| {
        let handled = handled.lock().unwrap();
        handled.iter().filter(|(who, _)| *who == name).count() > 5
    };
    until("all have work", || {
        has("killed") && has("stopped") && has("lasting")
    });
    killed.kill();
    stopped.stop();
    until("all is handled", || by_message(&handled).len() == MESSAGES);
    lasting.stop();
    let twice = by_message(&handled)
        .into_values()
        .filter(|who| who.len() > 1);
    for who in twice {
        // Only messages that the killed worker had processed but not committed may be duplicated.
        assert!(who.len() == 2 && who.contains(&"killed"), "{who:?}");
    }
}

#[test]
fn a_slow_worker_gets_every_message_once() {
    let (_data, node) = node();
    publish(&node, 100);
    let handled = Handled::default();
    // The whole backlog takes two session timeouts to process.
    let slow = Worker::start(&node, "slow", 2 * SESSION / 100, &handled);
    until("all is handled", || by_message(&handled).len() == 100);
    slow.stop();
    assert_eq!(handled.lock().unwrap().len(), 100);
    let group = node.json("group describe workers");
    assert_eq!(group["commits"][0]["lag"], 0, "{group}");
}

fn pipeline(node: &Node, script: &str, options: &str) -> (Process, Child) {
    let (from, to) = std::io::pipe().unwrap();
    let mut sub = member(node, options);
    let sub = sub.stdout(to).stderr(Stdio::piped()).spawn().unwrap();
    let mut worker = Command::new("sh");
    let worker = worker
        .args(["-c", script])
        .stdin(from)
        .stdout(Stdio::piped());
    (Process(sub), worker.spawn().unwrap())
}

fn committed(node: &Node) -> Option<u64> {
    node.group("workers")["commits"][0]["offset"].as_u64()
}

#[test]
fn a_message_is_committed_only_when_its_worker_reads_again() {
    let (_data, node) = node();
    publish(&node, 2);
    // The worker fails on the last job, after more than a session timeout.
    let script = "while read -r _ job; do [ \"$job\" != 0 ] || n=$((n+1)); [ \"$n\" != 2 ] || { sleep 5.5; exit 1; }; done";
    let (mut sub, mut worker) = pipeline(&node, script, "");
    until("all is committed while nothing follows", || {
        committed(&node) == Some(2)
    });
    publish(&node, 1);
    assert_eq!(worker.wait().unwrap().code(), Some(1));
    assert_eq!(sub.0.wait().unwrap().code(), Some(0));
    assert_eq!(committed(&node), Some(2));
    let next = node.ok("sub jobs --group workers -n 1 -t 60");
    assert_eq!(next, "job 0\n");
}

#[test]
fn a_worker_finishes_its_last_message_when_the_reading_ends() {
    // Each case: the `--count` option (SIGTERM if empty), the job, and the expected committed offset.
    for (count, job, expected) in [
        ("", "sleep 0.7", Some(1)),
        ("", "sleep 0.7; exit 1", None),
        ("-n 1", "sleep 0.7", Some(1)),
        ("-n 1", "sleep 0.7; exit 1", None),
    ] {
        let (_data, node) = node();
        publish(&node, 1);
        let script = format!("while read -r job; do echo begun; {job}; done");
        let (mut sub, mut worker) = pipeline(&node, &script, count);
        let mut printed = BufReader::new(worker.stdout.take().unwrap());
        printed.read_line(&mut String::new()).unwrap();
        if count.is_empty() {
            signal(&sub.0, Signal::TERM);
        }
        assert_eq!(sub.0.wait().unwrap().code(), Some(0));
        worker.wait().unwrap();
        assert_eq!(committed(&node), expected, "{count:?} {job}");
    }
}

#[test]
fn a_member_without_partitions_prints_advice() {
    let (_data, node) = node();
    node.ok("topic create jobs");
    let mut members = [0, 1].map(|_| pipeline(&node, "cat", ""));
    let helps = "hark topic config jobs --partitions 2";
    until("the group says so", || {
        let described = node.run("group describe workers");
        described.stdout.contains(helps)
    });
    let pipes = members
        .each_mut()
        .map(|(sub, _)| sub.0.stderr.take().unwrap());
    let (sender, receiver) = std::sync::mpsc::channel();
    for stderr in pipes {
        let sender = sender.clone();
        spawn(move || {
            let lines = BufReader::new(stderr).lines().map_while(Result::ok);
            lines.for_each(|line| drop(sender.send(line)));
        });
    }
    let printed = [0, 1].map(|_| receiver.recv_timeout(TIMEOUT).unwrap());
    assert!(
        printed[0].contains("'jobs' has 1 partition for 2 members"),
        "{printed:?}"
    );
    assert!(printed[1].contains(helps), "{printed:?}");
    for (sub, worker) in &mut members {
        sub.0.kill().unwrap();
        worker.wait().unwrap();
    }
}

#[test]
fn a_worker_that_is_busy_while_its_topic_is_replaced_gets_all_of_the_new_one() {
    let (_directory, node) = node();
    node.ok("pub jobs old");
    let mut sub = Process(piped(&mut member(&node, "-n 3 -t 60")));
    let mut lines = BufReader::new(sub.0.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "old");
    node.ok("topic delete jobs --yes");
    node.run_with_input("pub jobs", "first\nsecond\n").exits(0);
    assert_eq!(
        Vec::from_iter(lines.map(Result::unwrap)),
        ["first", "second"]
    );
}
