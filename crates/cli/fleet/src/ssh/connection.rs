//! Runs a step on one machine through the system's `ssh`, so that the user's keys and configuration apply.
//!
//! The login shell gets one short command that works in sh, csh and fish. It prints a marker on both output streams,
//! and only then is the script sent on standard input. This separates the output of shell profiles from the step's, and
//! keeps secrets off command lines. A connection that fails before the marker has done nothing, so it can be retried.

use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use super::OutputStream;
use super::logins::{LoginLimiter, Permit};
use crate::file::Host;
use crate::step::Step;

/// The default options of `ssh`. A host's own options override them.
const OPTIONS: [&str; 7] = [
    "BatchMode=yes",
    "ConnectTimeout=10",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=4",
    "LogLevel=ERROR",
    // The user's SSH configuration may set a remote command or port forwardings, which could break the step.
    "RemoteCommand=none",
    "ClearAllForwardings=yes",
];
const OUT_MARKER: &str = "hark-fleet-stdout-begins";
const ERR_MARKER: &str = "hark-fleet-stderr-begins";
/// Output lines longer than this are split.
const LINE_BYTES_MAX: u64 = 1 << 20;
const LOGIN_OUTPUT_BYTES_MAX: usize = 1 << 16;
/// The exit code of `ssh` when `ssh` itself fails or loses its connection.
const SSH_FAILED: i32 = 255;
/// The time after which a pending login releases its [`Permit`], so that slow hosts do not delay the other logins.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for a login, including the user's profile.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);
const RETRIES_MAX: u32 = 6;
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Messages of `ssh` when a server is at its limit of connections or sessions.
const DROPPED: [&str; 6] = [
    "exchange_identification",
    "Connection closed by",
    "Connection reset by",
    "Broken pipe",
    "Session open refused",
    "MaxStartups",
];
/// The messages of permanent failures, which are not retried. If such a failure occurs at a jump host, `ssh` also
/// prints one of the [`DROPPED`] messages, so this list takes precedence.
const FINAL: [&str; 8] = [
    "Permission denied",
    "authentication failures",
    "Host key verification failed",
    "Could not resolve",
    "Connection refused",
    "connect to host",
    "forwarding failed",
    "timed out",
];

#[derive(Debug)]
pub(super) enum StepEnd {
    Exited(i32),
    /// The step never started, for this reason.
    Unreachable(String),
}

/// Receives the output of a step. Returning false ends the step.
type OnLine<'a> = &'a (dyn Fn(OutputStream, Vec<u8>) -> bool + Sync);

/// Runs the step, and retries with backoff while a server drops the connection.
pub(super) fn run(host: &Host, step: &Step, logins: &LoginLimiter, on_line: OnLine<'_>) -> StepEnd {
    let mut retries = 0;
    loop {
        match attempt(host, step, logins.acquire(), on_line) {
            Ok(StepEnd::Unreachable(why)) if was_dropped(&why) && retries < RETRIES_MAX => {}
            Ok(ending) => return ending,
            Err(error) => return StepEnd::Unreachable(format!("cannot run ssh: {error}")),
        }
        logins.on_dropped();
        let percent = 50 + RandomState::new().hash_one(&host.name) % 50;
        thread::sleep((FIRST_RETRY_DELAY * (1 << retries)).mul_f64(percent as f64 / 100.0));
        retries += 1;
    }
}

fn was_dropped(why: &str) -> bool {
    let has = |words: &&str| why.contains(words);
    DROPPED.iter().any(has) && !FINAL.iter().any(has)
}

fn attempt(
    host: &Host,
    step: &Step,
    permit: Permit<'_>,
    on_line: OnLine<'_>,
) -> io::Result<StepEnd> {
    let script = step.script(host);
    let input = step.input().map(File::open).transpose()?;
    let mut child = command(host, script.len()).spawn()?;
    let stdin = child.stdin.take();
    let stdout = child.stdout.take();
    let stderr = child.stderr.take();
    let child = Mutex::new(child);

    let (started, start) = channel();
    let mut has_started = false;
    let mut is_late = false;
    let mut login_errors = Vec::new();
    thread::scope(|scope| {
        scope.spawn(|| match await_start(start, permit) {
            // Ignore write errors: a step may exit without reading all its input, and its exit code is what counts.
            Ok(()) => drop(send(stdin, &script, input)),
            Err(RecvTimeoutError::Timeout) => {
                is_late = true;
                kill(&child);
            }
            Err(RecvTimeoutError::Disconnected) => {}
        });

        scope.spawn(|| {
            let mut lines = lines(stderr);
            match skip_to_marker(&mut lines, ERR_MARKER) {
                Ok(()) => drop(lines.all(|line| on_line(OutputStream::Err, line))),
                Err(output) => login_errors = output,
            }
        });

        let mut lines = lines(stdout);
        has_started = skip_to_marker(&mut lines, OUT_MARKER).is_ok() && started.send(()).is_ok();
        drop(started);
        if !lines.all(|line| on_line(OutputStream::Out, line)) {
            kill(&child);
        }
    });

    let mut child = child.into_inner().unwrap_or_else(PoisonError::into_inner);
    let code = child.wait()?.code().unwrap_or(SSH_FAILED);
    Ok(match (is_late, has_started) {
        (true, _) => StepEnd::Unreachable(format!(
            "the login timed out after {} s; does a profile of the user wait for input?",
            LOGIN_TIMEOUT.as_secs()
        )),
        (false, true) => StepEnd::Exited(code),
        // At the log level used here, `ssh` prints nothing if the server closes the connection after the version exchange.
        (false, false) if code == SSH_FAILED && login_errors.trim_ascii().is_empty() => {
            StepEnd::Unreachable("Connection closed by the server during the login".to_owned())
        }
        (false, false) => StepEnd::Unreachable(String::from_utf8_lossy(&login_errors).into_owned()),
    })
}

fn command(host: &Host, script_bytes: usize) -> Command {
    let mut ssh = Command::new("ssh");
    for option in host.ssh_options.iter().map(String::as_str).chain(OPTIONS) {
        ssh.args(["-o", option]);
    }
    // `-o` options do not reach the `ssh` process for a jump host. These environment variables do reach it, and make it
    // decline every prompt.
    ssh.env("SSH_ASKPASS_REQUIRE", "force");
    ssh.env("SSH_ASKPASS", "false");
    // `dd bs=1` reads exactly the script, and leaves the rest of standard input to the step.
    let remote = format!(
        "exec sh -c 'echo {ERR_MARKER} >&2; echo {OUT_MARKER}; eval \"$(dd bs=1 count={script_bytes} 2>/dev/null)\"'"
    );
    ssh.args(["-T", "--", &host.destination, &remote]);
    ssh.stdin(Stdio::piped());
    ssh.stdout(Stdio::piped()).stderr(Stdio::piped());
    ssh
}

fn await_start(start: Receiver<()>, permit: Permit<'_>) -> Result<(), RecvTimeoutError> {
    let early = start.recv_timeout(PERMIT_TIMEOUT);
    drop(permit);
    early.or_else(|_| start.recv_timeout(LOGIN_TIMEOUT - PERMIT_TIMEOUT))
}

fn send(stdin: Option<ChildStdin>, script: &str, input: Option<File>) -> io::Result<()> {
    let mut stdin = stdin.ok_or(io::ErrorKind::BrokenPipe)?;
    stdin.write_all(script.as_bytes())?;
    input.map_or(Ok(()), |mut input| {
        io::copy(&mut input, &mut stdin).map(drop)
    })
}

fn kill(child: &Mutex<Child>) {
    // The process may have exited already.
    let _ = child.lock().unwrap_or_else(PoisonError::into_inner).kill();
}

/// Consumes lines up to the marker. If there is no marker, returns the beginning of the output.
fn skip_to_marker(lines: &mut impl Iterator<Item = Vec<u8>>, marker: &str) -> Result<(), Vec<u8>> {
    let mut skipped = Vec::new();
    for line in lines {
        // Match only the end of the line, because a shell profile's last line may lack its newline.
        if line.trim_ascii_end().ends_with(marker.as_bytes()) {
            return Ok(());
        }
        if skipped.len() < LOGIN_OUTPUT_BYTES_MAX {
            skipped.extend(line);
        }
    }
    Err(skipped)
}

fn lines(pipe: Option<impl Read>) -> impl Iterator<Item = Vec<u8>> {
    let mut pipe = pipe.map(BufReader::new);
    std::iter::from_fn(move || {
        let mut line = Vec::new();
        let read = pipe
            .as_mut()?
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut line);
        matches!(read, Ok(1..)).then_some(line)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dropped_connections_are_retried() {
        let closed = "kex_exchange_identification: Connection closed by remote host";
        let cases = [
            ("", true),
            ("Connection reset by 10.0.0.1 port 22", true),
            ("admin@bastion: Permission denied (publickey).", false),
            ("Host key verification failed.", false),
            (
                "ssh: connect to host bastion port 22: No route to host",
                false,
            ),
            ("stdio forwarding failed", false),
        ];
        for (at_jump_host, expected) in cases {
            let why = format!("{at_jump_host}\n{closed}");
            assert_eq!(was_dropped(&why), expected, "{why}");
        }
        assert!(!was_dropped("This account is currently not available."));
    }
}
