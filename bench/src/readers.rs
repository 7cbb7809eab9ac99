//! Many readers get the same backlog at once, from newly started servers, whose peak memory is the result.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures_util::future::try_join_all;
use tokio::time::timeout;

use crate::figure::{self, Figures};
use crate::launcher::Launcher;
use crate::queue;
use crate::run::Run;
use crate::system::Start;

pub(crate) const READERS: u64 = 200;
const BACKLOG_BYTES: u64 = 10_000_000;
const BACKLOG_MESSAGES_MAX: u64 = 10_000;
const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// The messages of a backlog that one reader has received.
#[derive(Debug)]
pub(crate) struct Checklist(Vec<bool>);

/// Starts the system, publishes the backlog, and measures until every reader has all of it.
pub(crate) async fn run(run: &Run, launcher: &mut Launcher<'_>) -> Result<Figures> {
    let system = launcher.start(run).await?;
    let count = queue::fill(&system, run, backlog(run)).await?;
    let read = async || {
        let mut reader = system.reader(Start::Earliest).await?;
        let mut checklist = Checklist::new(count)?;
        for _ in 0..count {
            checklist.tick(reader.next().await?)?;
        }
        anyhow::Ok(())
    };
    let meter = system.meter();
    let before = meter.cpu_time()?;
    let began = Instant::now();
    let all = timeout(READ_TIMEOUT, try_join_all((0..READERS).map(|_| read())));
    all.await.context("the readers have timed out")??;
    let used = meter.cpu_time()?.since(before);
    let mut figures = figure::throughput(READERS * count, began.elapsed(), used);
    figures.push(meter.peak_memory()?);
    Ok(figures)
}

/// Returns the least number of messages in the backlog.
pub(crate) fn backlog(run: &Run) -> u64 {
    (BACKLOG_BYTES / u64::from(run.size)).min(BACKLOG_MESSAGES_MAX)
}

impl Checklist {
    pub(crate) fn new(count: u64) -> Result<Self> {
        Ok(Self(vec![false; count.try_into()?]))
    }

    /// Fails if the message was received before, or is not in the backlog.
    pub(crate) fn tick(&mut self, number: u64) -> Result<()> {
        let seen = self.0.get_mut(usize::try_from(number)?);
        let was_seen = seen.map(|it| std::mem::replace(it, true));
        ensure!(was_seen == Some(false), "unexpected message {number}");
        Ok(())
    }
}
