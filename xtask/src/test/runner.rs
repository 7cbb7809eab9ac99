//! Runs tests side by side without cargo-nextest. Each runs once, in a process of its own.

use std::fs::File;
use std::io::{self, Seek as _};
use std::time::Instant;

use anyhow::Result;
use rustix::process::{Pid, Signal, kill_process};

use super::Variable;
use super::config::{Config, Settings};
use super::programs::Test;
use super::queue::Queue;
use super::stall::Stalls;
use super::timings::Timings;
use super::totals::Totals;
use crate::processes::{descendants, processor_time};
use crate::say;
use crate::supervisor::Supervisor;

pub(super) struct Runner<'a> {
    supervisor: &'a Supervisor,
    config: &'a Config,
    variables: &'a [Variable<'a>],
    running: Vec<RunningTest<'a>>,
}

struct RunningTest<'a> {
    test: Test<'a>,
    settings: Settings,
    pid: Pid,
    started: Instant,
    /// A file, because a process that the test leaves behind would keep a pipe open.
    output: File,
}

impl<'a> Runner<'a> {
    pub(super) fn new(
        supervisor: &'a Supervisor,
        config: &'a Config,
        variables: &'a [Variable<'a>],
    ) -> Self {
        Self {
            supervisor,
            config,
            variables,
            running: Vec::new(),
        }
    }

    pub(super) fn run(
        mut self,
        tests: Vec<Test<'a>>,
        mut stalls: Option<Stalls>,
    ) -> Result<(Totals, Timings)> {
        let count = tests.len();
        let mut queue = Queue::new(self.config, tests)?;
        // `.ci/run` waits for this line, which nextest prints too.
        say(&format!("Starting {count} tests"));
        let mut timings = Timings::default();
        let mut failures = Vec::new();
        for number in 1..=count {
            while let Some((test, settings)) = queue.pop(&self.running_settings()) {
                self.start(test, settings)?;
            }
            let used_before = processor_time();
            let (mut ended, passed) = self.wait(&mut stalls)?;
            let used = processor_time().saturating_sub(used_before).as_secs_f64();
            let verdict = if passed {
                "PASS"
            } else if ended.is_overdue() {
                "TIMEOUT"
            } else {
                "FAIL"
            };
            let seconds = ended.started.elapsed().as_secs_f64();
            let test = &ended.test;
            let line =
                format!("{verdict:>8} [{seconds:8.3}s, {used:6.2}s CPU] ({number}/{count}) {test}");
            say(&line);
            timings.record(&line);
            if !passed {
                failures.push(format!("{verdict:>8} {test}"));
                ended.output.rewind()?;
                io::copy(&mut ended.output, &mut io::stderr())?;
            }
        }
        if !failures.is_empty() {
            say(&format!("\nFailed:\n{}", failures.join("\n")));
        }
        let totals = Totals {
            passed: count - failures.len(),
            failed: failures.len(),
        };
        Ok((totals, timings))
    }

    fn running_settings(&self) -> Vec<&Settings> {
        self.running.iter().map(|it| &it.settings).collect()
    }

    fn start(&mut self, test: Test<'a>, settings: Settings) -> Result<()> {
        let output = tempfile::tempfile()?;
        let mut command = test.program.command();
        command.args(["--exact", &test.name, "--nocapture"]);
        command.envs(self.variables.iter().copied());
        command
            .stdout(output.try_clone()?)
            .stderr(output.try_clone()?);
        self.running.push(RunningTest {
            pid: self.supervisor.spawn(&mut command)?,
            started: Instant::now(),
            test,
            settings,
            output,
        });
        Ok(())
    }

    /// Waits until a test ends, and returns it and whether it passed.
    fn wait(&mut self, stalls: &mut Option<Stalls>) -> Result<(RunningTest<'a>, bool)> {
        loop {
            if let Some(stalls) = stalls {
                stalls.stall_if_due();
            }
            for overdue in self.running.iter().filter(|it| it.is_overdue()) {
                for process in descendants(overdue.pid) {
                    process.signal(Signal::KILL);
                }
                kill_process(overdue.pid, Signal::KILL).ok();
            }
            if let Some((pid, passed)) = self.supervisor.poll()?
                && let Some(index) = self.running.iter().position(|it| it.pid == pid)
            {
                return Ok((self.running.remove(index), passed));
            }
        }
    }
}

impl RunningTest<'_> {
    fn is_overdue(&self) -> bool {
        self.started.elapsed() > self.settings.timeout
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::super::programs::{self, Program};
    use super::*;

    const CONFIG: &str = r#"
        [profile.default]
        test-threads = 2
        overrides = [{ filter = "test(hangs)", slow-timeout = { period = "1s", terminate-after = 1 } }]"#;

    /// A test program whose first two tests pass only if they run at the same time.
    const PROGRAM: &str = r#"#!/bin/sh
        case $* in
        --list*) printf '%s: test\n' writes reads fails hangs ;;
        *writes*) echo >pipe ;;
        *reads*) cat pipe ;;
        *hangs*) sleep 600 ;;
        *) echo "$2" >>"$TEST_SKIP_LOG"; exit 101 ;;
        esac"#;

    #[test]
    fn tests_run_side_by_side_once_and_within_their_timeout() {
        let _exclusive = crate::supervisor::exclusive();
        let supervisor = Supervisor::new().unwrap();
        let directory = tempfile::tempdir().unwrap();
        let at = |name| directory.path().join(name);
        fs::write(at("program"), PROGRAM).unwrap();
        fs::set_permissions(at("program"), fs::Permissions::from_mode(0o755)).unwrap();
        let mut mkfifo = std::process::Command::new("mkfifo");
        assert!(supervisor.run(mkfifo.arg(at("pipe"))).unwrap());
        let programs = [Program {
            path: at("program"),
            directory: directory.path().into(),
            ..Program::default()
        }];
        let config = Config::parse(CONFIG).unwrap();
        let log = at("log");
        let tests = programs::list(&programs, &[]).unwrap();
        let variables = [(super::super::SKIP_LOG, log.as_os_str())];
        let results = Runner::new(&supervisor, &config, &variables).run(tests, None);
        let (Totals { passed, failed }, timings) = results.unwrap();
        assert_eq!(timings.slowest_first().len(), 4);
        assert_eq!((passed, failed), (2, 2));
        assert_eq!(fs::read_to_string(log).unwrap(), "fails\n");
    }
}
