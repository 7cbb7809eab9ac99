//! Helpers for running the binary.

use std::io::{BufRead, BufReader, Write as _, read_to_string};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use harness::Program;
pub(crate) use harness::{Process, Signal};
use rustix::process::{Pid, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use test_support::eventually;

/// The timeout of every wait. It is generous for loaded machines; conditions are polled, so it costs nothing.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// Long enough that no node counts as failed because the machine is busy. A killed node is still detected at once.
pub(crate) const FAILURE_TIMEOUT: (&str, &str) = ("HARK_FAILURE_TIMEOUT", "10s");
/// A duration for `--timeout` that must expire, but only after the command has done its work, also on a stalled machine.
pub(crate) const EXPIRING_TIMEOUT: &str = "8s";
/// A session timeout that is short, but outlasts two stalls of the machine in a row.
pub(crate) const SESSION: Duration = Duration::from_secs(5);

/// The arguments of a command: a string, which is split at white space, or a list.
pub(crate) trait Arguments {
    fn words(&self) -> Vec<&str>;
}

impl Arguments for str {
    fn words(&self) -> Vec<&str> {
        self.split_whitespace().collect()
    }
}

impl Arguments for String {
    fn words(&self) -> Vec<&str> {
        self.as_str().words()
    }
}

impl Arguments for [&str] {
    fn words(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl<const N: usize> Arguments for [&str; N] {
    fn words(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl Arguments for Vec<&str> {
    fn words(&self) -> Vec<&str> {
        self.clone()
    }
}

#[track_caller]
pub(crate) fn until(what: &str, holds: impl FnMut() -> bool) {
    eventually(what, TIMEOUT, holds);
}

/// Returns a `hark` command that ignores the developer's own settings.
pub(crate) fn hark(args: &(impl Arguments + ?Sized)) -> Command {
    test_support::reset_signals_for_children();
    let mut command = Program::at(env!("CARGO_BIN_EXE_hark")).command();
    let args = args.words();
    command.envs(args.contains(&"serve").then_some(FAILURE_TIMEOUT));
    command
        .env("COLUMNS", "100")
        .args(args)
        .stdin(Stdio::null());
    command
}

pub(crate) fn hark_serve(options: &(impl Arguments + ?Sized)) -> Command {
    let mut command = hark("serve --http 127.0.0.1:0");
    command.args(options.words());
    command
}

/// The exit code and the output of a command.
#[derive(Debug)]
pub(crate) struct Answer {
    /// The command, if it is known.
    command: String,
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Answer {
    #[track_caller]
    pub(crate) fn exits(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{}: {self:?}", self.command);
        self
    }

    #[track_caller]
    pub(crate) fn prints(&self, text: &str) {
        assert!(self.stdout.contains(text), "{text}: {self:?}");
    }

    #[track_caller]
    pub(crate) fn warns(&self, text: &str) {
        assert!(self.stderr.contains(text), "{text}: {self:?}");
    }
}

pub(crate) fn run(command: &mut Command) -> Answer {
    answer(format!("{command:?}"), command.output().unwrap())
}

pub(crate) fn run_with_input(command: &mut Command, input: &str) -> Answer {
    let mut child = piped(command);
    let mut stdin = child.stdin.take().unwrap();
    let input = input.to_owned();
    // Write from another thread: the command may fill its output pipe before it has read all input.
    let writer = thread::spawn(move || stdin.write_all(input.as_bytes()));
    let answer = finish(child);
    // A command that exits early closes the pipe; its output explains why.
    drop(writer.join().unwrap());
    answer
}

fn answer(command: String, output: Output) -> Answer {
    Answer {
        command,
        code: output.status.code(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

pub(crate) fn lines(range: std::ops::Range<usize>) -> String {
    range.map(|n| format!("line {n}\n")).collect()
}

pub(crate) fn until_acknowledged(acks: &Path, lines: usize) {
    until(&format!("{lines} lines are safe"), || {
        let acks = std::fs::read_to_string(acks).unwrap_or_default();
        acks.ends_with(&format!(" {lines}\n"))
    });
}

pub(crate) fn signal(child: &Child, signal: Signal) {
    kill_process(Pid::from_child(child), signal).unwrap();
}

pub(crate) fn piped(command: &mut Command) -> Child {
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command.stderr(Stdio::piped()).spawn().unwrap()
}

pub(crate) fn finish(child: Child) -> Answer {
    answer(String::new(), child.wait_with_output().unwrap())
}

pub(crate) fn next_line(from: &mut impl BufRead) -> String {
    let mut line = String::new();
    from.read_line(&mut line).unwrap();
    line
}

#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) process: Process,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Running {
    pub(crate) fn start(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let output = child.stdout.take().unwrap();
        let lines = Arc::<Mutex<Vec<_>>>::default();
        let printed = Arc::clone(&lines);
        let keep = move |line: Result<_, _>| printed.lock().unwrap().push(line.unwrap());
        thread::spawn(move || BufReader::new(output).lines().for_each(keep));
        Self {
            process: Process(child),
            lines,
        }
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.lines.lock().unwrap().clone()
    }

    pub(crate) fn until_printed(&self, line: &str) {
        until(line, || self.lines().iter().any(|it| it == line));
    }
}

#[derive(Debug)]
pub(crate) struct Node {
    process: Process,
    stdout: BufReader<ChildStdout>,
    pub(crate) banner: Value,
    pub(crate) url: String,
}

impl Node {
    pub(crate) fn start(data: &Path, options: &(impl Arguments + ?Sized)) -> Self {
        Self::start_at("127.0.0.1:0", data, options)
    }

    pub(crate) fn start_at(
        address: &str,
        data: &Path,
        options: &(impl Arguments + ?Sized),
    ) -> Self {
        let mut command = hark(&format!("--output json serve --http {address}"));
        let options = options.words();
        command.arg("--data").arg(data).args(&options);
        // On the default peer port, this node could be joined by a node of another test.
        if !options.contains(&"--peers-file") {
            command.env("HARK_PEER_ADDRESS", "127.0.0.1:0");
        }
        Self::spawn(command)
    }

    pub(crate) fn spawn(mut command: Command) -> Self {
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = Process(command.spawn().unwrap());
        let mut stdout = BufReader::new(process.0.stdout.take().unwrap());
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || {
            let line = next_line(&mut stdout);
            // The receiver is gone if the start has timed out.
            let _ = sender.send((stdout, line));
        });
        let Ok((stdout, line)) = receiver.recv_timeout(TIMEOUT) else {
            process.0.kill().unwrap();
            let printed = read_to_string(process.0.stderr.take().unwrap()).unwrap();
            panic!("the node printed no banner: {printed}");
        };
        if line.is_empty() {
            let printed = read_to_string(process.0.stderr.take().unwrap()).unwrap();
            panic!("the node did not start: {printed}");
        }
        let banner: Value = serde_json::from_str(&line).unwrap();
        let url = banner["http"].as_str().unwrap().to_owned();
        Self {
            process,
            stdout,
            banner,
            url,
        }
    }

    pub(crate) fn hark(&self, args: &(impl Arguments + ?Sized)) -> Command {
        let mut command = hark(args);
        command.env("HARK_SERVER", &self.url);
        command
    }

    pub(crate) fn run(&self, args: &(impl Arguments + ?Sized)) -> Answer {
        run(&mut self.hark(args))
    }

    pub(crate) fn run_with_input(&self, args: &(impl Arguments + ?Sized), input: &str) -> Answer {
        run_with_input(&mut self.hark(args), input)
    }

    #[track_caller]
    pub(crate) fn ok(&self, args: &(impl Arguments + ?Sized)) -> String {
        self.run(args).exits(0).stdout
    }

    /// Runs a command with the node's `admin.token`.
    #[track_caller]
    pub(crate) fn admin(&self, args: &str) -> String {
        let token = Path::new(self.banner["data"].as_str().unwrap()).join("admin.token");
        let mut command = self.hark(args);
        run(command.env("HARK_TOKEN_FILE", token)).exits(0).stdout
    }

    pub(crate) fn begin(&self, args: &(impl Arguments + ?Sized)) -> Child {
        piped(&mut self.hark(args))
    }

    /// Publishes over HTTP, which accepts records that `hark pub` cannot express.
    pub(crate) fn publish_records(&self, topic: &str, records: &[Value]) {
        let lines: String = records.iter().map(|it| format!("{it}\n")).collect();
        let url = format!("{}/topics/{topic}/records", self.url);
        crate::http::post(&url, "application/x-ndjson", &lines).ok();
    }

    #[track_caller]
    pub(crate) fn json(&self, args: &(impl Arguments + ?Sized)) -> Value {
        serde_json::from_str(&self.ok(&[vec!["--output", "json"], args.words()].concat())).unwrap()
    }

    /// Returns the description of a group, or null if it does not exist yet.
    pub(crate) fn group(&self, name: &str) -> Value {
        let answer = self.run(&format!("--output json group describe {name}"));
        serde_json::from_str(&answer.stdout).unwrap_or_default()
    }

    pub(crate) fn id(&self) -> u64 {
        self.banner["id"].as_u64().unwrap()
    }

    /// Returns the address of the client port.
    pub(crate) fn address(&self) -> &str {
        self.banner["address"].as_str().unwrap()
    }

    pub(crate) fn peer(&self) -> &str {
        self.banner["peer"].as_str().unwrap()
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.0.id()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal).unwrap();
    }

    /// Sends SIGTERM, and waits for exit code 0. Returns stderr.
    #[track_caller]
    pub(crate) fn stop(self) -> String {
        self.signal(Signal::TERM);
        let (code, printed) = self.complaint();
        assert_eq!(code, Some(0), "{printed}");
        printed
    }

    /// Waits for the node to exit. Returns the exit code and the stdout after the banner.
    pub(crate) fn wait(mut self) -> (Option<i32>, String) {
        let rest = read_to_string(self.stdout).unwrap();
        (self.process.0.wait().unwrap().code(), rest)
    }

    /// Waits for the node to exit. Returns the exit code and stderr.
    pub(crate) fn complaint(mut self) -> (Option<i32>, String) {
        let printed = read_to_string(self.process.0.stderr.take().unwrap()).unwrap();
        (self.process.0.wait().unwrap().code(), printed)
    }
}

pub(crate) fn node() -> (TempDir, Node) {
    let data = test_support::memory_dir().unwrap();
    let node = Node::start(&data.path().join("data"), "");
    (data, node)
}

/// Starts three nodes with the ids 0 to 2, in the directories `d0` to `d2`. `{name}` in `options` becomes A, B or C.
pub(crate) fn cluster_with(options: &str) -> (TempDir, Vec<Node>) {
    let directory = test_support::memory_dir().unwrap();
    let mut nodes = Vec::<Node>::new();
    for (id, name) in ["A", "B", "C"].into_iter().enumerate() {
        let mut options = options.replace("{name}", name);
        if let Some(first) = nodes.first() {
            options += &format!(" --peers {}", first.peer());
        }
        nodes.push(Node::start(
            &directory.path().join(format!("d{id}")),
            &options,
        ));
    }
    (directory, nodes)
}

pub(crate) fn cluster() -> (TempDir, Vec<Node>) {
    cluster_with("")
}

/// Returns whether any file below `path` contains `text`.
pub(crate) fn holds(path: &Path, text: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|it| holds(&it.path(), text)),
        Err(_) => String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).contains(text),
    }
}

pub(crate) fn unreachable_url() -> String {
    format!("http://{}", free_address())
}

/// Returns an address that no other test gets, even while nothing listens on it.
pub(crate) fn free_address() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], test_support::free_port().unwrap()))
}
