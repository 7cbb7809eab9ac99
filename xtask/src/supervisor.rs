//! Starts child processes, and ends all their descendants when it is dropped, also after Ctrl-C.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, WaitOptions, getpid, wait};

use crate::processes::{self, descendants};

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The time that leftover processes get to exit, first after SIGTERM and then after SIGKILL.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);

/// The owner of all children of this process. It adopts orphans, so a node that a test has detached stays a descendant.
pub(crate) struct Supervisor {
    is_interrupted: Arc<AtomicBool>,
}

impl Supervisor {
    pub(crate) fn new() -> Result<Self> {
        #[cfg(target_os = "linux")]
        rustix::process::set_child_subreaper(Some(getpid())).context("adopt orphans")?;
        let is_interrupted = Arc::default();
        for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
            if !processes::ignores(signal) {
                signal_hook::flag::register(signal.as_raw(), Arc::clone(&is_interrupted))?;
            }
        }
        Ok(Self { is_interrupted })
    }

    /// Runs a command to its end, and returns whether it succeeded.
    pub(crate) fn run(&self, command: &mut Command) -> Result<bool> {
        let child = self.spawn(command)?;
        loop {
            if let Some((_, succeeded)) = self.poll()?.filter(|(pid, _)| *pid == child) {
                return Ok(succeeded);
            }
        }
    }

    pub(crate) fn spawn(&self, command: &mut Command) -> Result<Pid> {
        let child = command.spawn();
        let child = child.with_context(|| format!("start {}", command.get_program().display()))?;
        Ok(Pid::from_child(&child))
    }

    /// Returns a child that has exited and whether it succeeded, or `None` after a short wait. Fails after Ctrl-C.
    pub(crate) fn poll(&self) -> Result<Option<(Pid, bool)>> {
        let exited = reap();
        ensure!(!self.is_interrupted.load(Ordering::SeqCst), "interrupted");
        Ok(exited)
    }

    /// Asks a child to exit and waits for it, even after Ctrl-C.
    pub(crate) fn terminate(&self, child: Pid, timeout: Duration) {
        let is_child = rustix::process::waitpid(Some(child), WaitOptions::NOHANG);
        if matches!(is_child, Ok(None))
            && rustix::process::kill_process(child, Signal::TERM).is_ok()
        {
            let started = Instant::now();
            while reap().is_none_or(|(pid, _)| pid != child) && started.elapsed() < timeout {}
        }
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        for process in descendants(getpid()) {
            process.signal(Signal::TERM);
        }
        let started = Instant::now();
        while started.elapsed() < EXIT_TIMEOUT * 2 {
            while reap().is_some() {}
            let left = descendants(getpid());
            if left.is_empty() {
                return;
            }
            if started.elapsed() > EXIT_TIMEOUT {
                for process in left {
                    process.signal(Signal::KILL);
                }
            }
        }
    }
}

fn reap() -> Option<(Pid, bool)> {
    let exited = wait(WaitOptions::NOHANG).ok().flatten();
    if exited.is_none() {
        sleep(POLL_INTERVAL);
    }
    exited.map(|(pid, status)| (pid, status.exit_status() == Some(0)))
}

/// Serialises the tests that start processes, because a supervisor ends every child.
#[cfg(test)]
pub(crate) fn exclusive() -> impl Sized {
    static LOCK: std::sync::Mutex<()> = std::sync::Mutex::new(());
    LOCK.lock()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn an_interrupt_ends_orphans_that_ignore_sigterm() {
        let _exclusive = exclusive();
        let supervisor = Supervisor::new().unwrap();
        let script = "trap '' TERM; sleep 600 &";
        let mut shell = Command::new("sh");
        assert!(supervisor.run(shell.args(["-c", script])).unwrap());
        assert_eq!(descendants(getpid()).len(), 1);
        supervisor.is_interrupted.store(true, Ordering::SeqCst);
        assert!(supervisor.run(Command::new("sleep").arg("600")).is_err());
        drop(supervisor);
        assert_eq!(descendants(getpid()), []);
    }
}
