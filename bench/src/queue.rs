//! The queue workloads: workers drain a prefilled backlog, and each acknowledgement is confirmed.
//!
//! The systems differ a hundredfold in speed, so each gets a backlog that lasts about as long as the other workloads.
//! Trial runs, whose results are discarded, find its size.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures_util::future::try_join_all;
use hdrhistogram::Histogram;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::figure::{self, Figures, Metric};
use crate::launcher::Launcher;
use crate::load;
use crate::measure::used;
use crate::message::Messages;
use crate::run::{Load, Run};
use crate::system::{IN_FLIGHT, System, Worker, until};

/// The backlog of the first trial run.
pub(crate) const FIRST_BACKLOG: u64 = 4096;
const BACKLOG_BYTES_MAX: u64 = 1 << 30;
const TAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// One worker's results.
#[derive(Debug, Default)]
struct WorkerLog {
    /// The numbers of its jobs.
    jobs: Vec<u64>,
    /// The duration of each take, including the acknowledgements that it carries.
    times: Vec<Duration>,
}

/// Measures one run, and leaves in `backlog` the size for the next round.
pub(crate) async fn run(
    run: &Run,
    launcher: &mut Launcher<'_>,
    length: Duration,
    backlog: &mut u64,
) -> Result<Figures> {
    let largest = BACKLOG_BYTES_MAX / u64::from(run.size);
    loop {
        let (rate, figures) = fill_and_drain(run, launcher, (*backlog).min(largest)).await?;
        let suitable = (rate * length.as_secs_f64()) as u64;
        let is_long_enough = *backlog >= largest.min(suitable / 2);
        *backlog = suitable.max(FIRST_BACKLOG);
        if is_long_enough {
            return Ok(figures);
        }
    }
}

/// Returns the jobs per second, and all figures.
async fn fill_and_drain(
    run: &Run,
    launcher: &mut Launcher<'_>,
    least: u64,
) -> Result<(f64, Figures)> {
    let system = launcher.start(run).await?;
    let jobs = fill(&system, run, least).await?;
    system.create_queue().await?;
    let (count, take) = match run.load {
        Load::QueueSingles => (64, 1),
        _ => (4, 100),
    };
    let workers = try_join_all((0..count).map(|index| system.worker(index))).await?;

    let unclaimed = Arc::new(AtomicU64::new(jobs));
    let before = used(&system)?;
    let began = Instant::now();
    let tasks: JoinSet<_> = workers
        .into_iter()
        .map(|worker| work(worker, take, Arc::clone(&unclaimed)))
        .collect();
    let logs = tasks.join_all().await;
    let took = began.elapsed();
    let used = used(&system)?.since(before);

    let logs = logs.into_iter().collect::<Result<Vec<_>>>()?;
    check_jobs(&logs, jobs)?;
    until("empty the queue", async || {
        let left = system.unfinished().await?;
        ensure!(left == 0, "{left} of {jobs} jobs are unfinished");
        Ok(())
    })
    .await?;
    let mut times = Histogram::new(3).context("create a histogram")?;
    for time in logs.iter().flat_map(|log| &log.times) {
        times.record(u64::try_from(time.as_micros())?)?;
    }
    let mut figures = figure::throughput(jobs, took, used);
    figures.extend(figure::latency(&times));
    figures.push((Metric::Backlog, jobs as f64));
    Ok((jobs as f64 / took.as_secs_f64(), figures))
}

/// Publishes at least `least` jobs, numbered from 0. Returns their number.
pub(crate) async fn fill(system: &System, run: &Run, least: u64) -> Result<u64> {
    let publishers = load::publishers(run.load) as u64;
    let per_turn = publishers * IN_FLIGHT as u64;
    let turns = least.div_ceil(per_turn);
    let publish = async |index: u64| {
        let mut writer = system.batch_writer(usize::try_from(index)?).await?;
        let mut messages = Messages::new(run.size, index, publishers);
        for _ in 0..turns {
            writer.publish_many(&mut messages).await?;
        }
        anyhow::Ok(())
    };
    try_join_all((0..publishers).map(publish)).await?;
    Ok(turns * per_turn)
}

/// Takes jobs until none are left. A worker claims jobs before it asks for them, so no take waits on an empty queue.
async fn work(mut worker: Worker, take: u64, unclaimed: Arc<AtomicU64>) -> Result<WorkerLog> {
    let mut log = WorkerLog::default();
    let mut claimed = 0;
    loop {
        claimed += claim(&unclaimed, take - claimed);
        let sent = Instant::now();
        let jobs = timeout(TAKE_TIMEOUT, worker.ack_and_take(claimed)).await;
        let jobs = jobs.context("a take has timed out")??;
        if claimed == 0 {
            return Ok(log);
        }
        log.times.push(sent.elapsed());
        let count = jobs.len() as u64;
        ensure!(
            (1..=claimed).contains(&count),
            "a take of {claimed} returned {count} jobs"
        );
        claimed -= count;
        log.jobs.extend(jobs);
    }
}

/// Subtracts up to `wanted` from the counter, and returns the amount.
fn claim(unclaimed: &AtomicU64, wanted: u64) -> u64 {
    let subtract = |left: u64| Some(left.saturating_sub(wanted));
    let (Ok(left) | Err(left)) =
        unclaimed.try_update(Ordering::Relaxed, Ordering::Relaxed, subtract);
    left.min(wanted)
}

fn check_jobs(logs: &[WorkerLog], count: u64) -> Result<()> {
    let mut jobs: Vec<u64> = logs.iter().flat_map(|log| &log.jobs).copied().collect();
    jobs.sort_unstable();
    ensure!(
        jobs.into_iter().eq(0..count),
        "the workers did not get each of the {count} jobs exactly once"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{WorkerLog, check_jobs};

    #[test]
    fn a_missing_or_repeated_job_fails_the_run() {
        for (second, is_ok) in [
            (&[1][..], true),
            (&[], false),
            (&[2], false),
            (&[1, 1], false),
        ] {
            let logs = [&[2, 0], second].map(|jobs| WorkerLog {
                jobs: jobs.to_vec(),
                times: Vec::new(),
            });
            assert_eq!(check_jobs(&logs, 3).is_ok(), is_ok, "{second:?}");
        }
    }
}
