//! Processes that were started here, and how they are told from others.

use std::ffi::OsString;
use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args as _;
use node::{KEY_VARIABLE, ServeOptions};
use rustix::process::{Pid, kill_process};
use serde::{Deserialize, Serialize};
use terminal::exit::{Failure, Outcome, While as _};

/// How often it is looked whether a process has ended.
const LOOK: Duration = Duration::from_millis(20);
/// Where the time of its start stands in a process's `stat`, counted behind its name.
const START_TIME_FIELD: usize = 19;

/// Variables of `hark serve` that say who one node is, where it is, and whom it knows. The local cluster says this itself.
const OF_ONE_NODE: [&str; 13] = [
    "HARK_DATA",
    "HARK_HTTP",
    "HARK_NODE_NAME",
    "HARK_ID",
    "HARK_SITE",
    "HARK_PEERS",
    "HARK_PEERS_FILE",
    "HARK_DISCOVERY",
    "HARK_BOOTSTRAP",
    "HARK_PEER_ADDRESS",
    "HARK_ADVERTISE",
    "HARK_RACK",
    "HARK_CLUSTER_DIR",
];

/// A process, known by its number and the moment of its start: numbers are used again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Process {
    pid: i32,
    /// In the system's clock ticks since it booted.
    started: u64,
}

/// What to tell a process.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Signal {
    /// Stop in order.
    Terminate,
    /// Be gone at once.
    Kill,
    /// Do nothing until [`Self::Continue`].
    Pause,
    /// Go on.
    Continue,
}

/// The variables of `hark serve` that suit every node.
fn variables_of_all_nodes() -> Vec<OsString> {
    let serve = ServeOptions::augment_args(clap::Command::new("serve"));
    let options = serve.get_arguments().filter_map(clap::Arg::get_env);
    let shared = options.filter(|name| !OF_ONE_NODE.iter().any(|own| own == name));
    let shared = shared.map(OsString::from);
    shared.chain([KEY_VARIABLE.into()]).collect()
}

impl Process {
    /// Starts this very program with these arguments, on its own: it outlives the terminal. What it
    /// says goes to the file.
    pub(super) fn start(arguments: &[String], says: &Path) -> Outcome<Self> {
        let program = std::env::current_exe().while_doing("find this program")?;
        let file = File::create(says).while_doing(format_args!("write {}", says.display()))?;
        let errors = file.try_clone().while_doing("write the node's output")?;
        let mut command = Command::new(program);
        command
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(file)
            .stderr(errors)
            .process_group(0);
        let variables = std::env::vars_os().map(|(name, _)| name);
        let ours = variables.filter(|name| name.to_string_lossy().starts_with("HARK_"));
        let for_nodes = variables_of_all_nodes();
        for name in ours.filter(|name| !for_nodes.contains(name)) {
            command.env_remove(name);
        }
        let child = command.spawn().while_doing("start a node")?;
        let pid = i32::try_from(child.id()).while_doing("know the node's process")?;
        let started = start_time(pid).ok_or_else(|| Failure::failed("the node ended at once"))?;
        Ok(Self { pid, started })
    }

    /// Whether it is still there. One that has ended and was not waited for is not.
    pub(super) fn is_running(&self) -> bool {
        start_time(self.pid) == Some(self.started)
    }

    /// Its number.
    pub(super) const fn pid(&self) -> i32 {
        self.pid
    }

    /// Tells it; a process that has ended already is content.
    pub(super) fn signal(&self, signal: Signal) -> Outcome {
        let Some(pid) = Pid::from_raw(self.pid).filter(|_| self.is_running()) else {
            return Ok(());
        };
        let signal = match signal {
            Signal::Terminate => rustix::process::Signal::TERM,
            Signal::Kill => rustix::process::Signal::KILL,
            Signal::Pause => rustix::process::Signal::STOP,
            Signal::Continue => rustix::process::Signal::CONT,
        };
        match kill_process(pid, signal) {
            Err(rustix::io::Errno::SRCH) => Ok(()),
            outcome => outcome.while_doing(format_args!("signal process {}", self.pid)),
        }
    }

    /// Waits for its end; false when the time was not enough.
    pub(super) fn ended_within(&self, patience: Duration) -> bool {
        let begun = Instant::now();
        while self.is_running() {
            if begun.elapsed() >= patience {
                return false;
            }
            thread::sleep(LOOK);
        }
        true
    }
}

/// When a process was started; none if there is no such process, or only its remains.
fn start_time(pid: i32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (started, is_ended) = parse_start_time(&stat)?;
    // Its other threads may take a moment longer, and its ports with them.
    let is_there = || std::fs::read_dir(format!("/proc/{pid}/task")).is_ok_and(|it| it.count() > 1);
    (!is_ended || is_there()).then_some(started)
}

/// When a process was started, and whether only its remains are left. The name of a program may hold anything, so fields
/// are counted from behind its closing parenthesis.
fn parse_start_time(stat: &str) -> Option<(u64, bool)> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_ascii_whitespace();
    let state = fields.next()?;
    let started = fields.nth(START_TIME_FIELD - 1)?.parse().ok()?;
    Some((started, matches!(state, "Z" | "X")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_is_found_behind_any_name() {
        let fields = "S 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 4711 20 21";
        let started = parse_start_time(&format!("7 (a) b) {fields}"));
        assert_eq!(started, Some((4711, false)));
        let remains = fields.replacen('S', "Z", 1);
        let started = parse_start_time(&format!("7 (hark) {remains}"));
        assert_eq!(started, Some((4711, true)));
        assert_eq!(parse_start_time("7 (hark) S 1"), None);
        assert_eq!(parse_start_time(""), None);
    }

    #[test]
    fn nodes_hear_the_variables_that_suit_all_of_them() {
        let shared = variables_of_all_nodes();
        for name in ["HARK_RETENTION", "HARK_LOG_LEVEL", "HARK_STORAGE_KEY"] {
            assert!(shared.contains(&name.into()), "{name}");
        }
        for name in OF_ONE_NODE
            .into_iter()
            .chain(["HARK_SERVER", "HARK_CONFIG"])
        {
            assert!(!shared.contains(&name.into()), "{name}");
        }
        let serve = ServeOptions::augment_args(clap::Command::new("serve"));
        let known: Vec<_> = serve
            .get_arguments()
            .filter_map(clap::Arg::get_env)
            .collect();
        assert!(
            OF_ONE_NODE
                .iter()
                .all(|name| known.contains(&name.as_ref()))
        );
    }

    #[test]
    fn a_number_used_again_is_another_process() {
        let pid = i32::try_from(std::process::id()).unwrap();
        let started = start_time(pid).unwrap();
        let me = Process { pid, started };
        let other = Process {
            pid,
            started: started + 1,
        };
        assert!(me.is_running());
        assert!(!other.is_running());
        // Were it not recognised, this test would end here.
        other.signal(Signal::Kill).unwrap();
    }
}
