//! Imitates a busy machine: stops and continues all tests, and the processes that they started, at seeded moments.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, getpid};

use crate::processes::{Process, descendants};
use crate::say;

const STALL: Duration = Duration::from_millis(1200);
/// The time between two stalls. Every test that runs for longer than its upper end is hit.
const INTERVAL_MS: std::ops::Range<u64> = 500..3000;
/// The longest wait for all threads of one process to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Stalls {
    random: fastrand::Rng,
    next: Instant,
}

/// The processes that a stall has stopped. Dropping it continues them.
struct StoppedProcesses(Vec<Process>);

impl Stalls {
    pub(super) fn new(seed: u64) -> Self {
        say(&format!("Stalling the tests: --stall --seed {seed}"));
        let mut random = fastrand::Rng::with_seed(seed);
        let next = Instant::now() + interval(&mut random);
        Self { random, next }
    }

    pub(super) fn stall_if_due(&mut self) {
        if Instant::now() >= self.next {
            let stopped = StoppedProcesses::below(getpid());
            sleep(STALL);
            drop(stopped);
            self.next = Instant::now() + interval(&mut self.random);
        }
    }
}

fn interval(random: &mut fastrand::Rng) -> Duration {
    Duration::from_millis(random.u64(INTERVAL_MS))
}

impl StoppedProcesses {
    /// Stops the descendants of `root`, except those that are paused already.
    ///
    /// A test is older than its nodes. It stops before them and continues after them, so it cannot pause one in between.
    fn below(root: Pid) -> Self {
        let mut stopped = Self(Vec::new());
        let mut seen = BTreeSet::new();
        loop {
            // A process may have started another one before it stopped.
            let mut new = descendants(root);
            new.retain(|process| seen.insert(*process));
            if new.is_empty() {
                return stopped;
            }
            new.into_iter().for_each(|process| stopped.stop(process));
        }
    }

    fn stop(&mut self, process: Process) {
        // `script` stops itself when its child stops. If it learnt of that only after the stall, it would stay stopped.
        if process.is_named("script") {
            return self.0.push(process);
        }
        if process.is_paused() || !process.signal(Signal::STOP) {
            return;
        }
        self.0.push(process);
        let started = Instant::now();
        while process.is_active() && started.elapsed() < STOP_TIMEOUT {
            sleep(Duration::from_micros(200));
        }
    }
}

impl Drop for StoppedProcesses {
    fn drop(&mut self) {
        for process in self.0.iter().rev() {
            process.signal(Signal::CONT);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_decides_the_intervals() {
        let plan = |seed| {
            let mut random = Stalls::new(seed).random;
            [(); 20].map(|()| interval(&mut random))
        };
        assert_eq!(plan(1), plan(1));
        assert_ne!(plan(1), plan(2));
        assert!(plan(1).iter().all(|it| it.as_secs() < 3));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_stall_spares_paused_processes_and_those_of_others() {
        let _exclusive = crate::supervisor::exclusive();
        let supervisor = crate::supervisor::Supervisor::new().unwrap();
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", "sleep 600 & (sleep 600; :) & wait"]);
        let root = supervisor.spawn(&mut shell).unwrap();
        while descendants(root).len() < 3 {
            assert_eq!(supervisor.poll().unwrap(), None);
        }
        // The root comes first, and is not its own descendant.
        let all = descendants(getpid());
        let paused = || Vec::from_iter(all.iter().map(|it| it.is_paused()));
        assert!(all[1].signal(Signal::STOP));

        let stopped = StoppedProcesses::below(root);
        assert_eq!(paused(), [false, true, true, true]);
        drop(stopped);
        assert_eq!(paused(), [false, true, false, false]);
        all[1].signal(Signal::KILL);
    }
}
