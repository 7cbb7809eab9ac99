//! Mutation testing of the simulator: plants realistic bugs in a copy of the code, and fails unless the simulator
//! finds each of them. The copy is built once, with a switch for each mutant; the shipped code has no hooks.

mod access;
mod cluster;
mod copy;
mod gossip;
mod keys;
mod mqtt;
mod new_topics;
mod offsets;
mod plant;
mod queues;
mod rare_faults;
mod replicas;
mod retries;
mod scheduled;
mod seeds;
mod storage;
mod transactions;

use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use crate::say;

/// The simulator's scenarios, and the mutants that each must find.
const SCENARIOS: [(&str, &[Mutant]); 14] = [
    ("quick", storage::MUTANTS),
    ("quick-cluster", cluster::MUTANTS),
    ("replicas", replicas::MUTANTS),
    ("gossip", gossip::MUTANTS),
    ("retries", retries::MUTANTS),
    ("new-topics", new_topics::MUTANTS),
    ("offsets", offsets::MUTANTS),
    ("access", access::MUTANTS),
    ("queues", queues::MUTANTS),
    ("scheduled", scheduled::MUTANTS),
    ("keys", keys::MUTANTS),
    ("transactions", transactions::MUTANTS),
    ("rare-faults", rare_faults::MUTANTS),
    (MQTT, mqtt::MUTANTS),
];
/// Not a scenario of the simulator, but a test of the crate `mqtt`.
const MQTT: &str = "simulation::invariants_hold_under_faults";
/// The processor time of a run. A mutant that hangs the simulator counts as not caught.
const CPU_SECONDS_MAX: u32 = 600;
/// Ends a deadlock. It is long because a run may get little of the processor while the tests run.
const RUN_TIMEOUT: Duration = Duration::from_secs(3600);
/// The most seeds to try for one mutant. A run ends at the first violation.
const SEEDS_MAX: u64 = 400;
/// The invariant that the simulator reports for a failed assertion in the product, which may catch any mutant.
const ASSERTION: &str = "P1";
/// The exit code of a test binary after a failure.
const TEST_FAILED: i32 = 101;

/// A planted bug.
struct Mutant {
    name: &'static str,
    /// Relative to `crates/`.
    file: &'static str,
    /// Must occur exactly once in the file, inside a function. White space is ignored.
    find: &'static str,
    replace: &'static str,
    /// The ids of the invariants that may catch it.
    caught_by: &'static [&'static str],
    /// The reason why the bug is plausible, or its effect.
    why: &'static str,
}

/// A run of the simulator.
#[derive(Clone, Copy)]
struct Check {
    scenario: &'static str,
    /// The mutant and the number of its switch. Without a mutant, the run must find nothing.
    mutant: Option<(u32, &'static Mutant)>,
}

/// Checks the named mutants, or all of them if `names` is empty.
pub(crate) fn run(root: &Path, names: &[String]) -> Result<()> {
    let chosen: Vec<Check> = all()
        .filter(|check| names.is_empty() || check.is_named(names))
        .collect();
    ensure!(
        !chosen.is_empty(),
        "no mutant is called {}",
        names.join(" or ")
    );
    let started = Instant::now();
    let binaries = copy::build(root, all().filter_map(|check| check.mutant))?;
    say(&format!("built in {:.0?}", started.elapsed()));
    let controls = SCENARIOS.map(|(scenario, _)| Check {
        scenario,
        mutant: None,
    });
    // A control of the MQTT test would only repeat the seeds of `cargo xtask test`.
    let controls = controls.into_iter().filter(|it| it.scenario != MQTT);
    let count = chosen.len();
    let survivors = check_all(&binaries, &Vec::from_iter(controls.chain(chosen)));
    ensure!(survivors.is_empty(), "{}", survivors.join("\n"));
    say(&format!(
        "{count} mutants, all caught, in {:.0?}",
        started.elapsed()
    ));
    Ok(())
}

fn all() -> impl Iterator<Item = Check> {
    let mutants = SCENARIOS
        .into_iter()
        .flat_map(|(scenario, mutants)| mutants.iter().map(move |mutant| (scenario, mutant)));
    mutants.zip(1..).map(|((scenario, mutant), number)| Check {
        scenario,
        mutant: Some((number, mutant)),
    })
}

/// Runs the checks on all cores, and returns their failures.
fn check_all(binaries: &copy::Binaries, checks: &[Check]) -> Vec<String> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut survivors = Vec::new();
        while let Some(check) = checks.get(next.fetch_add(1, Ordering::Relaxed)) {
            let binary = match check.scenario {
                MQTT => &binaries.mqtt_tests,
                _ => &binaries.simulator,
            };
            survivors.extend(check.run(binary).err().map(|error| format!("{error:#}")));
        }
        survivors
    };
    thread::scope(|scope| {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        let panicked = |_| vec!["a check panicked".to_owned()];
        let results = workers.into_iter().map(|worker| worker.join());
        results.flat_map(|it| it.unwrap_or_else(panicked)).collect()
    })
}

impl Check {
    fn is_named(&self, names: &[String]) -> bool {
        self.mutant
            .is_some_and(|(_, mutant)| names.iter().any(|name| name == mutant.name))
    }

    fn run(self, binary: &Path) -> Result<()> {
        let Some((number, mutant)) = self.mutant else {
            let output = simulate(binary, &self.arguments(1), 0)?;
            ensure!(
                output.status.success(),
                "the simulator finds a violation without a mutant:\n{}",
                text(&output)
            );
            say(&format!("{} passes without a mutant", self.scenario));
            return Ok(());
        };
        let started = Instant::now();
        let known = seeds::KNOWN.iter().find(|(name, _)| *name == mutant.name);
        let known = known.map(|(_, arguments)| simulate(binary, arguments, number));
        let output = match known.transpose()? {
            Some(output) if mutant.judge(&output).is_ok() => output,
            _ => simulate(binary, &self.arguments(SEEDS_MAX), number)?,
        };
        let invariant = mutant.judge(&output)?;
        let output = text(&output);
        let replay = output.lines().find_map(|line| line.split_once("sim -- "));
        say(&format!(
            "{}: caught by {invariant} in {:.1?} ({})",
            mutant.name,
            started.elapsed(),
            replay.unwrap_or_default().1
        ));
        Ok(())
    }

    fn arguments(&self, seeds: u64) -> String {
        match self.scenario {
            MQTT => format!("--exact {MQTT}"),
            scenario => format!("{scenario} --seed 1 --seeds {seeds}"),
        }
    }
}

impl Mutant {
    /// Returns the id of the violated invariant, if it is an expected one.
    fn judge(&self, output: &Output) -> Result<String> {
        let report = text(output);
        let first = report.lines().find(|line| line.contains("is broken"));
        let first = first.unwrap_or_default();
        ensure!(
            matches!(output.status.code(), Some(1 | TEST_FAILED)) && !first.is_empty(),
            "{}: NOT CAUGHT ({})\n{report}",
            self.name,
            self.why
        );
        let id = first.split(' ').next().unwrap_or_default();
        ensure!(
            id == ASSERTION || self.caught_by.contains(&id),
            "{}: expected {:?}, but: {first}",
            self.name,
            self.caught_by
        );
        Ok(id.to_owned())
    }
}

/// Runs the simulator with mutant `number` switched on, or with none if it is 0.
fn simulate(binary: &Path, arguments: &str, number: u32) -> Result<Output> {
    let limited = format!(r#"ulimit -t {CPU_SECONDS_MAX}; exec "$0" "$@""#);
    let mut child = Command::new("sh")
        .args(["-c", &limited])
        .arg(binary)
        .args(arguments.split(' '))
        .env(plant::SWITCH, number.to_string())
        // The pipes are read only at the end, and backtraces would fill them.
        .env("RUST_BACKTRACE", "0")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let started = Instant::now();
    while child.try_wait()?.is_none() {
        if started.elapsed() > RUN_TIMEOUT {
            child.kill()?;
            bail!("`sim {arguments}` hangs with mutant {number}");
        }
        thread::sleep(Duration::from_millis(20));
    }
    let output = child.wait_with_output()?;
    ensure!(
        output.status.code().is_some(),
        "`sim {arguments}` crashed or used up its processor time with mutant {number} ({}):\n{}",
        output.status,
        text(&output)
    );
    Ok(output)
}

fn text(output: &Output) -> String {
    let streams = [&output.stdout, &output.stderr];
    streams.map(|it| String::from_utf8_lossy(it)).concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mutant_can_still_be_planted() {
        let crates = crate::root().join("crates");
        for (number, mutant) in all().filter_map(|check| check.mutant) {
            let text = std::fs::read_to_string(crates.join(mutant.file)).unwrap();
            let planted = plant::plant(&text, &[(number, mutant)]);
            assert!(planted.is_ok(), "{}: {planted:?}", mutant.name);
        }
    }

    #[test]
    fn every_known_seed_names_a_mutant() {
        for (name, _) in seeds::KNOWN {
            assert!(
                all().any(|check| check.is_named(&[(*name).into()])),
                "{name}"
            );
        }
    }
}
