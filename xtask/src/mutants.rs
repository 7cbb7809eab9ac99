//! The mutation gate: plants real mistakes in a copy of the code that promises rest on, and fails unless the
//! simulator finds every one of them. The shipped code carries no hook for it.
//!
//! The copy is built once, with a switch for each mistake.

mod access;
mod cluster;
mod copy;
mod gossip;
mod new_topics;
mod plant;
mod replicas;
mod table;

use std::collections::VecDeque;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use crate::say;

/// One planted mistake.
struct Mutant {
    name: &'static str,
    /// Below `crates/`.
    file: &'static str,
    /// Must occur exactly once in the file, inside a function; how it is broken into lines does not matter.
    find: &'static str,
    replace: &'static str,
    /// Ids of the invariants that may catch it.
    caught_by: &'static [&'static str],
    /// Who has made the mistake, or why one would.
    why: &'static str,
}

/// What the simulator runs to find a mistake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sample {
    /// The log on a disk.
    Storage,
    /// Nodes without their brokers.
    Cluster,
    /// Whole brokers with replicated partitions.
    Replicas {
        /// How many seeds.
        seeds: u64,
    },
    /// Whole brokers with a gossiped topic.
    Gossip {
        /// The first seed.
        first: u64,
        /// How many seeds.
        seeds: u64,
    },
    /// Whole brokers that create topics without a majority.
    NewTopics {
        /// How many seeds.
        seeds: u64,
    },
    /// Whole brokers whose users lose their rights.
    Access {
        /// How many seeds.
        seeds: u64,
    },
}

/// A run of the simulator.
#[derive(Clone, Copy)]
struct Check {
    sample: Sample,
    /// Its number and what it is. What finds the mistakes must find nothing without them.
    mistake: Option<(u32, &'static Mutant)>,
}

/// The crates whose mistakes the storage sample finds.
const STORAGE: [&str; 2] = ["base/wire/", "storage/seglog/"];
/// A mutant may hang instead of failing; that counts as not caught.
const RUN_LIMIT: Duration = Duration::from_secs(400);
/// How many runs of whole brokers have to find a mistake. Most are found by one of the first few, and the run ends
/// there; some need a rare mix of faults.
const SEEDS: u64 = 200;

/// All mutants, or those whose names are given.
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
    let binary = copy::build(root, all().filter_map(|check| check.mistake))?;
    say(&format!("built in {:?}", started.elapsed()));
    let samples = [
        Sample::Storage,
        Sample::Cluster,
        Sample::Replicas { seeds: 1 },
        Sample::Gossip { first: 1, seeds: 1 },
        Sample::NewTopics { seeds: 1 },
        Sample::Access { seeds: 1 },
    ];
    let without = samples.map(|sample| Check {
        sample,
        mistake: None,
    });
    let count = chosen.len();
    let survivors = check_all(&binary, without.into_iter().chain(chosen).collect());
    ensure!(survivors.is_empty(), "{}", survivors.join("\n"));
    say(&format!(
        "{count} mutants, all caught, in {:?}",
        started.elapsed()
    ));
    Ok(())
}

fn all() -> impl Iterator<Item = Check> {
    let below = table::MUTANTS.iter().chain(cluster::MUTANTS);
    let below = below.map(|mutant| (mutant.sample(), mutant));
    let replicas = replicas::MUTANTS.iter();
    let replicas = replicas.map(|mutant| (Sample::Replicas { seeds: SEEDS }, mutant));
    let gossip = gossip::MUTANTS.iter();
    let gossip = gossip.map(|mutant| {
        let (first, seeds) = (gossip::first_seed(mutant), SEEDS);
        (Sample::Gossip { first, seeds }, mutant)
    });
    let new_topics = new_topics::MUTANTS.iter();
    let new_topics = new_topics.map(|mutant| (Sample::NewTopics { seeds: SEEDS }, mutant));
    let access = access::MUTANTS.iter();
    let access = access.map(|mutant| (Sample::Access { seeds: SEEDS }, mutant));
    below
        .chain(replicas)
        .chain(gossip)
        .chain(new_topics)
        .chain(access)
        .zip(1..)
        .map(|((sample, mutant), number)| Check {
            sample,
            mistake: Some((number, mutant)),
        })
}

/// Runs all checks, as many at a time as there are cores, and returns what went wrong.
fn check_all(binary: &Path, checks: VecDeque<Check>) -> Vec<String> {
    let checks = Mutex::new(checks);
    let next = || {
        checks
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .pop_front()
    };
    let work = || {
        let mut survivors = Vec::new();
        while let Some(check) = next() {
            survivors.extend(check.run(binary).err().map(|error| format!("{error:#}")));
        }
        survivors
    };
    thread::scope(|scope| {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        let join = |worker: thread::ScopedJoinHandle<'_, _>| {
            worker
                .join()
                .unwrap_or_else(|_| vec!["a check panicked".to_owned()])
        };
        workers.into_iter().flat_map(join).collect()
    })
}

impl Sample {
    /// What the simulator is told.
    fn arguments(self) -> String {
        match self {
            Self::Storage => "quick".to_owned(),
            Self::Cluster => "quick-cluster".to_owned(),
            Self::Replicas { seeds } => format!("replicas --seed 1 --seeds {seeds}"),
            Self::Gossip { first, seeds } => format!("gossip --seed {first} --seeds {seeds}"),
            Self::NewTopics { seeds } => format!("new-topics --seed 1 --seeds {seeds}"),
            Self::Access { seeds } => format!("access --seed 1 --seeds {seeds}"),
        }
    }
}

impl Check {
    fn is_named(&self, names: &[String]) -> bool {
        self.mistake
            .is_some_and(|(_, mutant)| names.iter().any(|name| name == mutant.name))
    }

    fn run(self, binary: &Path) -> Result<()> {
        let number = self.mistake.map_or(0, |(number, _)| number);
        let output = simulate(binary, self.sample, number);
        let Some((_, mutant)) = self.mistake else {
            let output = output?;
            ensure!(
                output.status.success(),
                "without a mistake the simulator finds one:\n{}",
                text(&output)
            );
            say(&format!("nothing planted, {:?}: passes", self.sample));
            return Ok(());
        };
        mutant.judge(&output?)
    }
}

impl Mutant {
    /// What finds a mistake below the brokers.
    fn sample(&self) -> Sample {
        let is_in = |name: &&str| self.file.starts_with(name);
        if STORAGE.iter().any(is_in) {
            Sample::Storage
        } else {
            Sample::Cluster
        }
    }

    /// Whether the simulator's answer is the right one.
    fn judge(&self, output: &Output) -> Result<()> {
        let said = text(output);
        let first = said
            .lines()
            .find(|line| line.contains("is broken"))
            .unwrap_or_default();
        ensure!(
            output.status.code() == Some(1) && !first.is_empty(),
            "{}: NOT CAUGHT ({})\n{said}",
            self.name,
            self.why
        );
        let id = first.split(' ').next().unwrap_or_default();
        ensure!(
            self.caught_by.contains(&id),
            "{}: expected {:?}, but: {first}",
            self.name,
            self.caught_by
        );
        say(&format!("{}: caught by {id}", self.name));
        Ok(())
    }
}

/// Runs a sample, for at most [`RUN_LIMIT`].
fn simulate(binary: &Path, sample: Sample, mistake: u32) -> Result<Output> {
    let mut child = Command::new(binary)
        .args(sample.arguments().split(' '))
        .env(plant::SWITCH, mistake.to_string())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let started = Instant::now();
    while child.try_wait()?.is_none() {
        if started.elapsed() > RUN_LIMIT {
            child.kill()?;
            bail!("mistake {mistake} makes {sample:?} hang");
        }
        thread::sleep(Duration::from_millis(20));
    }
    Ok(child.wait_with_output()?)
}

fn text(output: &Output) -> String {
    let (out, err) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    format!("{out}{err}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mistake_can_still_be_planted() {
        let crates = crate::root().join("crates");
        for (number, mutant) in all().filter_map(|check| check.mistake) {
            let text = std::fs::read_to_string(crates.join(mutant.file)).unwrap();
            let planted = plant::plant(&text, &[(number, mutant)]);
            assert!(planted.is_ok(), "{}: {planted:?}", mutant.name);
        }
    }
}
