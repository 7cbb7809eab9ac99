//! Runs a step on machines through the system's `ssh`, so that the user's keys and configuration hold.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use terminal::exit::Outcome;
use terminal::text::quoted;

use crate::file::Host;
use crate::step::{BEGINNING, Step, Upload};

/// With many machines at once nobody can answer questions, and a dead machine must not hold up the others.
const OPTIONS: [&str; 5] = [
    "BatchMode=yes",
    "ConnectTimeout=10",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=4",
    "LogLevel=ERROR",
];
/// A longer line comes in pieces.
const LINE_BYTES_MAX: u64 = 1 << 20;
/// In place of an exit code: the step has not begun.
pub(crate) const UNREACHABLE: i32 = -1;
/// How `ssh` itself fails, also when it loses its connection.
const SSH_FAILED: i32 = 255;

/// What a machine has to say.
#[derive(Debug)]
pub(crate) enum News {
    /// A line of standard output, with its end.
    Out(Vec<u8>),
    /// The same of standard error.
    Err(Vec<u8>),
    /// The exit code; the last news.
    Ended(i32),
}

/// Runs the step on these hosts, `at_once` at a time, and tells `hear` the news of each by its position. An error of
/// `hear` ends each step at its next line, and begins no other.
pub(crate) fn visit(
    hosts: &[&Host],
    step: &Step,
    at_once: usize,
    mut hear: impl FnMut(usize, News) -> Outcome,
) -> Outcome {
    let next = AtomicUsize::new(0);
    thread::scope(|scope| {
        let (tell, news) = sync_channel(256);
        for _ in 0..at_once.min(hosts.len()) {
            let (tell, next) = (tell.clone(), &next);
            scope.spawn(move || {
                loop {
                    let at = next.fetch_add(1, Ordering::Relaxed);
                    let Some(host) = hosts.get(at) else { return };
                    let code = run(host, step, at, &tell).unwrap_or_else(|error| {
                        let why = format!("cannot run ssh: {error}\n");
                        // Nobody listens any more, which the next line finds out too.
                        let _ = tell.send((at, News::Err(why.into())));
                        UNREACHABLE
                    });
                    if tell.send((at, News::Ended(code))).is_err() {
                        return;
                    }
                }
            });
        }
        drop(tell);
        news.into_iter().try_for_each(|(at, news)| hear(at, news))
    })
}

fn run(host: &Host, step: &Step, at: usize, tell: &SyncSender<(usize, News)>) -> io::Result<i32> {
    let mut ssh = Command::new("ssh");
    for option in host.ssh_options.iter().map(String::as_str).chain(OPTIONS) {
        ssh.args(["-o", option]);
    }
    // The user's login shell may be another one.
    let command = format!("sh -c {}", quoted(&step.script(host)));
    ssh.args(["-T", "--", &host.destination, &command]);
    ssh.stdin(match step {
        Step::Upload(Upload { file, .. })
        | Step::Run {
            input: Some(file), ..
        } => File::open(file)?.into(),
        _ => Stdio::null(),
    });
    let mut child = ssh.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let (out, err) = (child.stdout.take(), child.stderr.take());
    let mut has_begun = false;
    thread::scope(|scope| {
        scope.spawn(|| pass_on(err, |line| tell.send((at, News::Err(line))).is_ok()));
        let hear = |line: Vec<u8>| {
            if has_begun {
                return tell.send((at, News::Out(line))).is_ok();
            }
            has_begun = line.trim_ascii_end().ends_with(BEGINNING.as_bytes());
            true
        };
        if !pass_on(out, hear) {
            // It may have ended by itself.
            let _ = child.kill();
        }
    });
    let code = child.wait()?.code().unwrap_or(SSH_FAILED);
    Ok(if has_begun { code } else { UNREACHABLE })
}

/// Whether all lines were wanted.
fn pass_on(from: Option<impl Read>, mut tell: impl FnMut(Vec<u8>) -> bool) -> bool {
    let Some(mut from) = from.map(BufReader::new) else {
        return true;
    };
    loop {
        let mut line = Vec::new();
        match (&mut from)
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut line)
        {
            Ok(0) | Err(_) => return true,
            Ok(_) if tell(line) => {}
            Ok(_) => return false,
        }
    }
}
