//! Reads the process table from `/proc`, and signals processes. Without `/proc`, the table is empty.

use std::fs;
use std::time::Duration;

use rustix::process::{Pid, Signal, getpid, kill_process};

/// A process, identified by its start time and id, because ids are reused. Older processes sort first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Process {
    started: u64,
    pid: i32,
}

/// The fields of a `stat` file that follow the program's name; see proc_pid_stat(5).
struct Stat(String);

const STATE: usize = 3;
const PARENT: usize = 4;
const CHILDREN_USER_TICKS: usize = 16;
const CHILDREN_SYSTEM_TICKS: usize = 17;
const STARTED: usize = 22;
const IGNORED_SIGNALS: usize = 33;

/// Returns the descendants of `root`, oldest first.
pub(crate) fn descendants(root: Pid) -> Vec<Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let table = Vec::from_iter(pids.filter_map(|pid| {
        let stat = Stat::read(pid)?;
        let started = stat.field(STARTED)?;
        Some((stat.field::<i32>(PARENT)?, Process { started, pid }))
    }));
    let mut found = Vec::new();
    let mut parents = vec![root.as_raw_pid()];
    while let Some(parent) = parents.pop() {
        for (_, child) in table.iter().filter(|(of, _)| *of == parent) {
            parents.push(child.pid);
            found.push(*child);
        }
    }
    found.sort_unstable();
    found
}

/// Returns the processor time of all descendants that have been waited for.
pub(crate) fn processor_time() -> Duration {
    let stat = Stat::read(getpid().as_raw_pid());
    let fields = [CHILDREN_USER_TICKS, CHILDREN_SYSTEM_TICKS].into_iter();
    let ticks: u64 = fields
        .filter_map(|number| stat.as_ref()?.field::<u64>(number))
        .sum();
    Duration::from_millis(ticks * 1000 / rustix::param::clock_ticks_per_second())
}

/// Returns true if this process ignores `signal`, as it does SIGHUP under `nohup`.
pub(crate) fn ignores(signal: Signal) -> bool {
    let stat = Stat::read(getpid().as_raw_pid());
    let ignored = stat.and_then(|stat| stat.field(IGNORED_SIGNALS));
    ignored.is_some_and(|mask| contains(mask, signal))
}

fn contains(mask: u64, signal: Signal) -> bool {
    (mask >> (signal.as_raw() - 1)) & 1 == 1
}

impl Process {
    /// Returns true if the signal was sent.
    pub(crate) fn signal(self, signal: Signal) -> bool {
        let pid = Pid::from_raw(self.pid).filter(|_| self.stat().is_some());
        pid.is_some_and(|pid| kill_process(pid, signal).is_ok())
    }

    /// Returns true if the process has received SIGSTOP, even if not all of its threads have stopped yet.
    pub(crate) fn is_paused(self) -> bool {
        // Read in this order, because the signal is first pending and then shows in a thread's state.
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid)).unwrap_or_default();
        let pending = status.lines().find_map(|line| line.strip_prefix("ShdPnd:"));
        let pending = pending.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        pending.is_some_and(|mask| contains(mask, Signal::STOP))
            || self.thread_states().contains(&'T')
    }

    pub(crate) fn is_named(self, name: &str) -> bool {
        fs::read_to_string(format!("/proc/{}/comm", self.pid)).is_ok_and(|it| it.trim_end() == name)
    }

    /// Returns true if a thread is running or sleeping, as opposed to stopped, dead or waiting for a disk.
    pub(crate) fn is_active(self) -> bool {
        let states = self.thread_states();
        states.contains(&'R') || states.contains(&'S')
    }

    fn thread_states(self) -> Vec<char> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid));
        let threads = threads.into_iter().flatten().flatten();
        let stats = threads.filter_map(|it| fs::read_to_string(it.path().join("stat")).ok());
        Vec::from_iter(stats.filter_map(|text| Stat::parse(&text)?.field::<char>(STATE)))
    }

    fn stat(self) -> Option<Stat> {
        Stat::read(self.pid).filter(|stat| stat.field(STARTED) == Some(self.started))
    }
}

impl Stat {
    fn read(pid: i32) -> Option<Self> {
        Self::parse(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
    }

    fn parse(text: &str) -> Option<Self> {
        // The name may contain spaces and parentheses.
        Some(Self(text.rsplit_once(") ")?.1.to_owned()))
    }

    fn field<T: std::str::FromStr>(&self, number: usize) -> Option<T> {
        self.0.split(' ').nth(number - STATE)?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parentheses_in_a_program_name_do_not_shift_the_stat_fields() {
        let stat = Stat::parse("7 (a) R 1 (b) S 42 7").unwrap();
        assert_eq!(stat.field(STATE), Some('S'));
        assert_eq!(stat.field(PARENT), Some(42));
    }

    #[test]
    fn a_process_with_a_reused_pid_is_not_signalled() {
        let pid = getpid().as_raw_pid();
        let started = u64::MAX;
        assert!(!Process { started, pid }.signal(Signal::CONT));
    }
}
