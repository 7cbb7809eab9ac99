//! Without failures, each message is processed exactly once and in order per key, across rebalances and changes of
//! partition count or mode.

use std::fs;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use sorted::SortedMap;
use tempfile::TempDir;

use crate::support::{Node, Process, SESSION, Signal, node, run_with_input, signal, until};

const KEYS: usize = 8;

/// A job that logs the start and end of message `$n` of `$key`. It blocks until the file `go` exists.
const JOB: &str = "echo $key begin $n >>log; until [ -e go ]; do sleep 0.05; done; sleep 0.02; echo $key end $n >>log";

struct Fixture {
    directory: TempDir,
    node: Node,
    /// The number of messages published per key so far.
    rounds: usize,
}

/// A `hark sub` process, and the worker that reads its output, if any.
struct Member(
    Process,
    #[expect(dead_code, reason = "killed when dropped")] Option<Process>,
);

impl Fixture {
    fn new() -> Self {
        let (directory, node) = node();
        node.ok("topic create jobs --partitions 4");
        Self {
            directory,
            node,
            rounds: 0,
        }
    }

    fn publish(&mut self, rounds: usize) {
        let mut lines = String::new();
        for key in 0..KEYS {
            lines.extend(
                (self.rounds..self.rounds + rounds).map(|n| format!("k{key}:k{key} {n}\n")),
            );
        }
        self.rounds += rounds;
        let mut publish = self.node.hark("pub jobs --key-separator :");
        run_with_input(&mut publish, &lines).exits(0);
    }

    /// Starts a member that runs commands if `words` has `--jobs`, and otherwise feeds a shell loop.
    fn join(&self, words: &str) -> Member {
        let mut sub = self.node.hark(&format!(
            "sub --group g --session-timeout {SESSION:?} {words}"
        ));
        sub.current_dir(self.directory.path());
        if words.contains("--jobs") {
            sub.args(["--exec", &format!("read -r key n; {JOB}")]);
            return Member(Process(sub.spawn().unwrap()), None);
        }
        let mut sub = Process(sub.stdout(Stdio::piped()).spawn().unwrap());
        let mut worker = Command::new("sh");
        worker.args(["-c", &format!("while read -r key n; do {JOB}; done")]);
        worker.stdin(sub.0.stdout.take().unwrap());
        let worker = worker.current_dir(self.directory.path()).spawn().unwrap();
        Member(sub, Some(Process(worker)))
    }

    fn until_members(&self, count: usize) {
        until(&format!("the group has {count} members"), || {
            let group = self.node.group("g");
            group["state"] == "stable" && group["members"].as_array().map(Vec::len) == Some(count)
        });
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }

    fn until_logged(&self, lines: usize) {
        until(&format!("{lines} lines are logged"), || {
            self.log().lines().count() >= lines
        });
    }

    fn go(&self) {
        fs::write(self.directory.path().join("go"), "").unwrap();
    }

    fn check(&self, members: impl IntoIterator<Item = Member>) {
        self.until_logged(2 * KEYS * self.rounds);
        members.into_iter().for_each(Member::stop);
        let log = self.log();
        let mut by_key = SortedMap::<_, Vec<_>>::new();
        for (key, step) in log.lines().filter_map(|line| line.split_once(' ')) {
            by_key.entry(key).or_default().push(step);
        }
        let expected = (0..self.rounds).flat_map(|n| [format!("begin {n}"), format!("end {n}")]);
        let expected = Vec::from_iter(expected);
        for (key, steps) in by_key {
            assert_eq!(steps, expected, "{key}");
        }
    }
}

impl Member {
    fn stop(mut self) {
        signal(&self.0.0, Signal::TERM);
        assert_eq!(self.0.0.wait().unwrap().code(), Some(0));
    }
}

fn everything_changes(words: &str) {
    let mut scene = Fixture::new();
    scene.publish(3);
    let first = scene.join(words);
    scene.until_logged(1);
    let others = [scene.join(words), scene.join(words)];
    scene.until_members(3);
    // The first jobs outlast the session timeout, which is also the rebalance timeout.
    sleep(SESSION + Duration::from_secs(1));
    scene.node.ok("topic config jobs --partitions 3");
    scene.publish(5);
    scene.go();
    scene.until_logged(2 * KEYS * 4);
    first.stop();
    scene.node.ok("topic mode jobs gossip");
    scene.publish(3);
    let last = scene.join(words);
    scene.node.ok("topic mode jobs leader");
    scene.publish(2);
    scene.check(others.into_iter().chain([last]));
}

#[test]
fn commands_keep_the_order_of_keys() {
    everything_changes("jobs --jobs 4");
}

#[test]
fn commands_for_a_pattern_keep_the_order_of_keys() {
    everything_changes("j* --jobs 2");
}

#[test]
fn workers_behind_pipes_keep_the_order_of_keys() {
    everything_changes("jobs");
}

#[test]
fn workers_behind_pipes_for_a_pattern_keep_the_order_of_keys() {
    everything_changes("j*");
}

#[test]
fn a_member_that_is_stopped_waits_for_its_busy_worker() {
    let mut scene = Fixture::new();
    scene.publish(2);
    let mut first = scene.join("jobs");
    scene.until_logged(1);
    signal(&first.0.0, Signal::TERM);
    let second = scene.join("jobs");
    // Wait longer than the 5 s grace period for idle workers: a busy worker must not be abandoned after it.
    sleep(Duration::from_secs(6));
    scene.go();
    assert_eq!(first.0.0.wait().unwrap().code(), Some(0));
    scene.check([second]);
}
