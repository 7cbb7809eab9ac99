//! Starts and signals `hark` processes.

use std::ffi::OsString;
use std::fs::File;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use terminal::exit::{Failure, FailureContext as _, Outcome};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A `hark` binary and the way to run it.
#[derive(Debug, Clone, Default)]
pub struct Program {
    pub path: PathBuf,
    /// A command prefix, such as `ip netns exec NAME`.
    pub wrapper: Vec<String>,
    /// The names of the `HARK_*` variables that the child inherits. All other `HARK_*` variables are removed.
    pub variables: Vec<OsString>,
}

/// A child process; killed when dropped.
#[derive(Debug)]
pub struct Process(pub Child);

/// A child process that keeps running after its parent exits. It is identified by its id and start time, because ids
/// are reused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetachedProcess {
    pid: i32,
    started: u64,
}

impl Program {
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self {
            path: path.into(),
            ..Self::default()
        }
    }

    pub fn current() -> Outcome<Self> {
        let path = std::env::current_exe();
        path.map(Self::at).while_doing("find this program")
    }

    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        if let Some((wrapper, arguments)) = self.wrapper.split_first() {
            command = Command::new(wrapper);
            command.args(arguments).arg(&self.path);
        }
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("HARK_") && !self.variables.contains(&name) {
                command.env_remove(name);
            }
        }
        command
    }

    /// Returns the command that starts a node with this data directory, client address and peer address.
    pub fn serve(&self, data: &Path, http: SocketAddr, peer: SocketAddr) -> Command {
        let mut command = self.command();
        command.arg("serve").arg("--data").arg(data);
        command.args(["--http", &http.to_string()]);
        command.args(["--peer-address", &peer.to_string()]);
        command
    }
}

impl Process {
    /// Starts a command, appending its output to `output`. Without a file, standard output is discarded and standard
    /// error is inherited.
    pub fn start(command: &mut Command, output: Option<&Path>) -> Outcome<Self> {
        spawn(command, output).map(Self)
    }

    pub fn signal(&self, signal: Signal) -> Outcome {
        kill_process(Pid::from_child(&self.0), signal).while_doing("signal the process")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

impl DetachedProcess {
    /// Starts a command in its own process group, so that it outlives the terminal. Its output overwrites `output`.
    pub fn start(command: &mut Command, output: &Path) -> Outcome<Self> {
        File::create(output).while_doing(format_args!("write {}", output.display()))?;
        let child = spawn(command.process_group(0), Some(output))?;
        let pid = i32::try_from(child.id()).while_doing("read the node's process id")?;
        let started = start_time(pid).ok_or_else(|| Failure::failed("the node ended at once"))?;
        Ok(Self { pid, started })
    }

    /// Returns true if the process is running. A zombie counts as exited.
    pub fn is_running(&self) -> bool {
        start_time(self.pid) == Some(self.started)
    }

    pub const fn pid(&self) -> i32 {
        self.pid
    }

    pub fn signal(&self, signal: Signal) -> Outcome {
        let Some(pid) = Pid::from_raw(self.pid).filter(|_| self.is_running()) else {
            return Ok(());
        };
        match kill_process(pid, signal) {
            Err(rustix::io::Errno::SRCH) => Ok(()),
            outcome => outcome.while_doing(format_args!("signal process {}", self.pid)),
        }
    }

    /// Waits for the process to exit. Returns false on timeout.
    pub fn wait_for_exit(&self, timeout: Duration) -> bool {
        let begun = Instant::now();
        while self.is_running() {
            if begun.elapsed() >= timeout {
                return false;
            }
            thread::sleep(POLL_INTERVAL);
        }
        true
    }
}

fn spawn(command: &mut Command, output: Option<&Path>) -> Outcome<Child> {
    command.stdin(Stdio::null()).stdout(Stdio::null());
    if let Some(path) = output {
        let open = || File::options().create(true).append(true).open(path);
        let open = || open().while_doing(format_args!("write {}", path.display()));
        command.stdout(open()?).stderr(open()?);
    }
    command.spawn().while_doing("start a node")
}

/// Returns when a process was started, or `None` if it has exited.
fn start_time(pid: i32) -> Option<u64> {
    system::os::NATIVE.process_start(u32::try_from(pid).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_pid_is_another_process() {
        let pid = i32::try_from(std::process::id()).unwrap();
        let started = start_time(pid).unwrap();
        let me = DetachedProcess { pid, started };
        let other = DetachedProcess {
            pid,
            started: started + 1,
        };
        assert!(me.is_running());
        assert!(!other.is_running());
        // If the start time were ignored, this would kill the test process.
        other.signal(Signal::KILL).unwrap();
    }
}
