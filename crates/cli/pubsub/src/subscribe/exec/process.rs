//! A running command. It has its own process group, so Ctrl-C reaches only `hark sub`, which lets the command finish.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::Duration;

use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, WaitOptions, kill_process_group, waitpid};
use terminal::output::note;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

use super::watchdog::{self, WatchedProcessGroup};

pub(in crate::subscribe) const KILL_AFTER: Duration = Duration::from_secs(2);
/// A shell reports that a signal killed a process with an exit code of this value plus the signal's number.
pub(in crate::subscribe) const SIGNAL_BASE: i32 = 128;

/// A command and its descendants, which are sent SIGTERM if this is dropped while it runs.
#[derive(Debug)]
pub(super) struct Process {
    /// `None` once the command has exited.
    group: Option<Pid>,
    _watched: WatchedProcessGroup,
    exit_code: JoinHandle<io::Result<i32>>,
}

impl Process {
    pub(super) fn spawn(mut command: Command) -> io::Result<Self> {
        watchdog::start()?;
        let pid = Pid::from_child(&command.process_group(0).spawn()?);
        Ok(Self {
            group: Some(pid),
            _watched: WatchedProcessGroup::new(pid),
            exit_code: spawn_blocking(move || wait_for_exit(pid)),
        })
    }

    /// Returns the exit code as a shell reports it. Cancel safe.
    pub(super) async fn wait(&mut self) -> io::Result<i32> {
        let code = (&mut self.exit_code).await;
        self.group = None;
        code?
    }

    /// Sends SIGTERM to the command and its descendants, and SIGKILL once the command has exited or [`KILL_AFTER`] has
    /// passed.
    pub(super) async fn terminate(mut self) {
        let Some(group) = self.group else {
            return;
        };
        signal(group, Signal::TERM);
        let _ = timeout(KILL_AFTER, self.wait()).await;
        signal(group, Signal::KILL);
        self.group = None;
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(group) = self.group {
            signal(group, Signal::TERM);
        }
    }
}

/// Waits for the command to exit. Kills it if it uses the terminal: the kernel stops a background process group that
/// does so, and nothing would resume it.
fn wait_for_exit(pid: Pid) -> io::Result<i32> {
    let terminal_signals = [Signal::TTIN, Signal::TTOU].map(Signal::as_raw);
    let mut stopped_by = None;
    loop {
        let Some((_, status)) = retry_on_intr(|| waitpid(Some(pid), WaitOptions::UNTRACED))? else {
            continue;
        };
        if let Some(code) = status.exit_status() {
            return Ok(code);
        }
        if let Some(fatal) = status.terminating_signal() {
            return Ok(SIGNAL_BASE + stopped_by.unwrap_or(fatal));
        }
        stopped_by = status.stopping_signal();
        stopped_by = stopped_by.filter(|it| terminal_signals.contains(it));
        if stopped_by.is_some() {
            note(
                "hark: the command tried to use the terminal, which commands of --exec cannot do, and was killed; \
                 run it without prompts (sudo -n, ssh -o BatchMode=yes, gpg --batch)",
            );
            signal(pid, Signal::KILL);
        }
    }
}

fn signal(group: Pid, signal: Signal) {
    // The process group may have just exited.
    let _ = kill_process_group(group, signal);
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[tokio::test]
    async fn exit_codes_are_those_of_a_shell() {
        for (script, expected) in [("true", 0), ("exit 3", 3), ("kill -9 $$", 137)] {
            let mut process = Process::spawn(shell(script)).unwrap();
            assert_eq!(process.wait().await.unwrap(), expected, "{script}");
        }
    }

    #[tokio::test]
    async fn a_command_that_ignores_sigterm_is_killed_with_its_children() {
        let (mut output, to) = io::pipe().unwrap();
        let mut command = shell("trap '' TERM; echo; (sleep 20; echo survived)");
        command.stdout(to);
        let process = Process::spawn(command).unwrap();
        output.read_exact(&mut [0]).unwrap();
        process.terminate().await;
        assert_eq!(io::read_to_string(output).unwrap(), "");
    }
}
