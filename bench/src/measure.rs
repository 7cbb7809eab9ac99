//! Runs one workload on a newly started system and verifies the stored message count.

use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hdrhistogram::Histogram;
use tempfile::TempDir;
use tokio::time::{sleep_until, timeout};

use crate::clock::{Clock, Tally};
use crate::plan::{Load, Run};
use crate::process::processor_time;
use crate::system::{Programs, Start, System, until};
use crate::{beside, load};

/// Time after which a reader treats the remaining messages as lost.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The results of one run.
#[derive(Debug)]
pub(crate) struct Sample {
    pub messages_per_second: f64,
    /// CPU time of all servers per message, in microseconds.
    pub servers_us: f64,
    /// CPU time of this program per message, in microseconds.
    pub client_us: f64,
    /// Acknowledgement, delivery or take latencies, in microseconds.
    pub times: Histogram<u64>,
    /// The background publisher's achieved bytes per second, if there is one.
    pub beside: Option<f64>,
    pub crash: Option<Crash>,
    /// The number of jobs that the workers of a queue drained.
    pub backlog: Option<u64>,
}

/// The effects of killing the leader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Crash {
    /// The longest time without any acknowledgement.
    pub silence: Duration,
    /// Number of acknowledged messages missing afterwards.
    pub lost: usize,
}

/// CPU time used by the servers and the client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CpuTime {
    pub servers: Duration,
    pub client: Duration,
}

impl CpuTime {
    pub(crate) const fn since(self, before: Self) -> Self {
        Self {
            servers: self.servers.saturating_sub(before.servers),
            client: self.client.saturating_sub(before.client),
        }
    }
}

/// Starts the system, runs the workload and stops the system.
pub(crate) async fn run(
    run: &Run,
    programs: &Programs,
    dir: &Path,
    length: Duration,
) -> Result<Sample> {
    let scratch = TempDir::new_in(dir).context("create a directory for the data")?;
    let mut system = System::start(run, programs, scratch.path()).await?;
    let mut writers = Vec::new();
    for index in 0..load::publishers(run.load) {
        writers.push(system.writer(index).await?);
    }
    let (tallies, used) = match run.load {
        Load::Delivery => {
            let writer = writers.pop().context("there is no publisher")?;
            let reader = system.reader(Start::Latest).await?;
            let clock = Clock::start(length);
            let delivered = load::deliver(writer, reader, run.size, clock);
            let (tally, used) = tokio::try_join!(delivered, watch(&mut system, clock, false))?;
            (vec![tally], used)
        }
        Load::Beside => {
            let writer = writers.pop().context("there is no publisher")?;
            let neighbour = system.neighbour().await?;
            let clock = Clock::start(length);
            let published = beside::publish(writer, neighbour, run.size, clock);
            tokio::try_join!(published, watch(&mut system, clock, false))?
        }
        load => {
            let clock = Clock::start(length);
            let published = load::publish(load, writers, run.size, clock);
            let kills = load == Load::Crash;
            tokio::try_join!(published, watch(&mut system, clock, kills))?
        }
    };
    let crash = if run.load == Load::Crash {
        Some(Crash {
            silence: longest_silence(&tallies),
            lost: lost(&system, &tallies).await?,
        })
    } else {
        let acknowledged: u64 = tallies.iter().map(|tally| tally.total).sum();
        until("count the messages", async || {
            let stored = system.stored().await?;
            ensure!(stored == acknowledged, "{stored} stored of {acknowledged}");
            Ok(())
        })
        .await?;
        None
    };
    let (tallies, others) = tallies.split_at(load::publishers(run.load));
    sample(tallies, others, used, crash, length)
}

/// Measures CPU time over the window. With `kills`, also kills the leader halfway through.
async fn watch(system: &mut System, clock: Clock, kills: bool) -> Result<CpuTime> {
    sleep_until(clock.begins.into()).await;
    let before = used(system)?;
    if kills {
        sleep_until((clock.begins + clock.length() / 2).into()).await;
        system.kill_leader().await?;
    }
    sleep_until(clock.ends.into()).await;
    Ok(used(system)?.since(before))
}

pub(crate) fn used(system: &System) -> Result<CpuTime> {
    Ok(CpuTime {
        servers: system.processor_time()?,
        client: processor_time("self")?,
    })
}

fn longest_silence(tallies: &[Tally]) -> Duration {
    let mut moments: Vec<_> = tallies.iter().flat_map(|tally| &tally.moments).collect();
    moments.sort_unstable();
    let pauses = moments.iter().zip(moments.iter().skip(1));
    let pauses = pauses.map(|(before, after)| **after - **before);
    pauses.max().unwrap_or_default()
}

/// Reads all messages and counts the acknowledged ones that are missing.
async fn lost(system: &System, tallies: &[Tally]) -> Result<usize> {
    let stored = until("count the messages", async || system.stored().await).await?;
    let mut reader = system.reader(Start::Earliest).await?;
    let mut found = HashSet::new();
    for _ in 0..stored {
        let Ok(number) = timeout(READ_TIMEOUT, reader.next()).await else {
            break;
        };
        found.insert(number?);
    }
    let publishers = tallies.len() as u64;
    let published = (0..).zip(tallies).flat_map(|(index, tally)| {
        let numbers = 0..tally.total;
        numbers.map(move |n| index + n * publishers)
    });
    Ok(published.filter(|number| !found.contains(number)).count())
}

/// Combines the tallies of the measured publishers and of the background publishers (`others`).
fn sample(
    tallies: &[Tally],
    others: &[Tally],
    used: CpuTime,
    crash: Option<Crash>,
    length: Duration,
) -> Result<Sample> {
    let mut times = Histogram::new(3).context("create a histogram")?;
    for tally in tallies {
        times.add(&tally.times).context("add times")?;
    }
    let counted = |tallies: &[Tally]| -> u64 { tallies.iter().map(|tally| tally.counted).sum() };
    let (counted, of_others) = (counted(tallies), counted(others));
    ensure!(counted > 0, "nothing was acknowledged in time");
    let all = counted + of_others;
    let per_message = |used: Duration| used.as_secs_f64() * 1e6 / all as f64;
    let rate = of_others as f64 * f64::from(beside::OTHER_SIZE) / length.as_secs_f64();
    Ok(Sample {
        messages_per_second: counted as f64 / length.as_secs_f64(),
        servers_us: per_message(used.servers),
        client_us: per_message(used.client),
        times,
        beside: (!others.is_empty()).then_some(rate),
        crash,
        backlog: None,
    })
}
