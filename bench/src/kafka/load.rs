//! The workloads for throughput and latency. They block their thread.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::consumer::{BACKLOG, Consumer};
use super::producer::Producer;
use super::topic::Topic;
use crate::clock::{Clock, Tally};
use crate::figure::{self, Figures, Metric};
use crate::load::PAUSE;

/// Bytes for one partition before the producer moves to the next, about as with the Java client's sticky partitioner.
const BURST_BYTES: u32 = 16_000;
/// The limit on unacknowledged bytes.
const WINDOW_BYTES: u32 = 8_000_000;

/// Produces as fast as the window allows.
pub(super) fn produce(topic: &Topic, length: Duration) -> Result<Figures> {
    let burst = BURST_BYTES.div_ceil(topic.run.size);
    let window = (WINDOW_BYTES / (burst * topic.run.size)) as usize;
    let mut producer = Producer::connect(topic, &[])?;
    let (mut tally, mut figures) = repeat(topic, length, |tally| {
        let acknowledged = match producer.bursts_in_flight < window {
            true => producer.poll()?,
            false => producer.wait()?,
        };
        match acknowledged {
            Some(sent) => tally.note(sent, burst.into()),
            None => producer.send(burst.into()),
        }
    })?;
    while let Some(sent) = producer.wait()? {
        tally.note(sent, burst.into())?;
    }
    check_count(topic, &producer)?;
    figures.extend(figure::latency(&tally.times));
    Ok(figures)
}

/// Reads the whole topic.
pub(super) fn consume(topic: &Topic) -> Result<Figures> {
    let mut consumer = Consumer::connect(topic, &BACKLOG)?;
    let read_before = topic.meter.disk_read_bytes()?;
    let (before, began) = (topic.meter.cpu_time()?, Instant::now());
    consumer.start(topic)?;
    let mut first = None;
    for _ in 0..consumer.backlog {
        consumer.next_in_order()?;
        first.get_or_insert_with(|| began.elapsed());
    }
    let (took, used) = (began.elapsed(), topic.meter.cpu_time()?.since(before));
    let read = topic.meter.disk_read_bytes()? - read_before;
    let bytes = consumer.backlog * u64::from(topic.run.size);
    let mut figures = figure::throughput(consumer.backlog, took, used);
    figures.extend([
        (Metric::Backlog, consumer.backlog as f64),
        (
            Metric::FirstMessage,
            first.unwrap_or_default().as_secs_f64() * 1e3,
        ),
        (Metric::DiskReads, 100.0 * read as f64 / bytes as f64),
    ]);
    Ok(figures)
}

/// Produces one message at a time, and measures the latency until a waiting consumer has it.
pub(super) fn deliver(topic: &Topic, length: Duration) -> Result<Figures> {
    let mut producer = Producer::connect(topic, &[("linger.ms", "0")])?;
    let mut consumer = Consumer::connect(topic, &[])?;
    consumer.start(topic)?;
    consumer.next_in_order()?;
    let (tally, mut figures) = repeat(topic, length, |tally| {
        let sent = Instant::now();
        producer.send(1)?;
        consumer.next_in_order()?;
        tally.note(sent, 1)?;
        std::thread::sleep(PAUSE);
        producer.wait().map(drop)
    })?;
    check_count(topic, &producer)?;
    figures.extend(figure::latency(&tally.times));
    Ok(figures)
}

/// Repeats `step` through the warm-up and the window. Returns the tally, and the window's rate and CPU time.
fn repeat(
    topic: &Topic,
    length: Duration,
    mut step: impl FnMut(&mut Tally) -> Result<()>,
) -> Result<(Tally, Figures)> {
    let clock = Clock::start(length);
    let mut tally = Tally::new(clock)?;
    while Instant::now() < clock.begins {
        step(&mut tally)?;
    }
    let before = topic.meter.cpu_time()?;
    while !clock.is_over() {
        step(&mut tally)?;
    }
    let used = topic.meter.cpu_time()?.since(before);
    ensure!(tally.counted > 0, "nothing was acknowledged in time");
    let figures = figure::throughput(tally.counted, length, used);
    Ok((tally, figures))
}

fn check_count(topic: &Topic, producer: &Producer) -> Result<()> {
    let (stored, sent) = (topic.stored(&topic.client.create()?)?, producer.sent());
    ensure!(stored == sent, "{stored} stored of {sent}");
    Ok(())
}
