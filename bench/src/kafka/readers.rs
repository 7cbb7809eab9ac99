//! The `readers` load with Kafka consumers. It gets a cluster of its own, because other loads would raise the peak memory.

use std::path::Path;
use std::thread::scope;

use anyhow::{Result, anyhow};

use super::cluster::Cluster;
use super::consumer::{BACKLOG, Consumer};
use super::load::{BATCH_BYTES, Stopwatch};
use super::pool::Pool;
use super::topic::Topic;
use crate::figure::Figures;
use crate::plan::Plan;
use crate::programs::Programs;
use crate::readers::{Checklist, READERS, backlog};
use crate::run::Run;

pub(crate) async fn run(
    run: &Run,
    programs: &Programs,
    dir: &Path,
    plan: &Plan,
) -> Result<Figures> {
    let (mut cluster, _) = Cluster::start(run, programs, dir, &plan.client).await?;
    let topic = cluster.create_topic(run).await?;
    let count = topic.spawn(fill).await?;
    cluster.settle().await?;
    topic.spawn(move |topic| read_together(topic, count)).await
}

/// Returns the number of messages.
fn fill(topic: &Topic) -> Result<u64> {
    let mut pool = Pool::connect(topic, BATCH_BYTES)?;
    pool.fill(backlog(&topic.run).div_ceil(pool.batch))?;
    Ok(pool.sent)
}

fn read_together(topic: &Topic, count: u64) -> Result<Figures> {
    let consumers = (0..READERS).map(|_| Consumer::connect(topic, &BACKLOG));
    let consumers = consumers.collect::<Result<Vec<_>>>()?;
    let stopwatch = Stopwatch::start(topic)?;
    let mut figures = scope(|scope| {
        let spawn = |consumer| scope.spawn(move || read(topic, consumer, count));
        for thread in Vec::from_iter(consumers.into_iter().map(spawn)) {
            thread.join().map_err(|_| anyhow!("a reader panicked"))??;
        }
        stopwatch.figures(READERS * count, stopwatch.began.elapsed())
    })?;
    figures.push(topic.meter.peak_memory()?);
    Ok(figures)
}

/// Closes the consumer at the end of the backlog, where it would keep fetching.
fn read(topic: &Topic, consumer: Consumer, count: u64) -> Result<()> {
    let mut checklist = Checklist::new(count)?;
    consumer.start(topic, 0)?;
    (0..count).try_for_each(|_| checklist.tick(consumer.next()?))
}
