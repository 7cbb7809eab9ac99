//! Runs one workload on an empty system and verifies the stored message count.

use std::collections::HashSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hdrhistogram::Histogram;
use tokio::time::{sleep_until, timeout};

use crate::clock::{Clock, Tally};
use crate::figure::{self, Figures, Metric};
use crate::launcher::Launcher;
use crate::meter::{CpuTime, processor_time};
use crate::run::{Kind, Load, Run};
use crate::system::{Start, System, until};
use crate::{beside, load};

/// Time after which a reader treats the remaining messages as lost.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts the system, runs the workload and stops the system.
pub(crate) async fn run(
    run: &Run,
    launcher: &mut Launcher<'_>,
    length: Duration,
) -> Result<Figures> {
    let mut system = launcher.start(run).await?;
    let mut writers = Vec::new();
    for index in 0..load::publishers(run.load) {
        writers.push(system.writer(index).await?);
    }
    let meter = system.meter();
    let written = meter.disk_write_bytes()?;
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
    let (measured, others) = tallies.split_at(load::publishers(run.load));
    let mut figures = sample(measured, others, used, length)?;
    if run.load == Load::Crash {
        figures.push((Metric::Outage, longest_silence(&tallies).as_secs_f64()));
        figures.push((Metric::Lost, lost(&system, &tallies).await? as f64));
    } else {
        let total = |tallies: &[Tally]| -> u64 { tallies.iter().map(|tally| tally.total).sum() };
        let written = meter.disk_write_bytes()? - written;
        let payload =
            total(measured) * u64::from(run.size) + total(others) * u64::from(beside::OTHER_SIZE);
        figures.push((Metric::WriteAmplification, written as f64 / payload as f64));
        let expected = match (run.kind, run.load) {
            // A queue deletes the messages that it delivers, and the reader has checked each of them.
            (Kind::RabbitMq, Load::Delivery) => 0,
            _ => total(&tallies),
        };
        until("count the messages", async || {
            let stored = system.stored().await?;
            ensure!(stored == expected, "{stored} stored of {expected}");
            Ok(())
        })
        .await?;
    }
    Ok(figures)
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
        client: processor_time(std::process::id())?,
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
fn sample(tallies: &[Tally], others: &[Tally], used: CpuTime, length: Duration) -> Result<Figures> {
    let mut times = Histogram::new(3).context("create a histogram")?;
    for tally in tallies {
        times.add(&tally.times).context("add times")?;
    }
    let counted = |tallies: &[Tally]| -> u64 { tallies.iter().map(|tally| tally.counted).sum() };
    let of_others = counted(others);
    let counted = counted(tallies);
    ensure!(counted > 0, "nothing was acknowledged in time");
    let mut figures = vec![(Metric::Rate, counted as f64 / length.as_secs_f64())];
    figures.extend(figure::cost(counted + of_others, used));
    figures.extend(figure::latency(&times));
    if !others.is_empty() {
        let megabytes = of_others as f64 * f64::from(beside::OTHER_SIZE) / 1e6;
        figures.push((Metric::Background, megabytes / length.as_secs_f64()));
    }
    Ok(figures)
}
