//! The workloads for throughput and latency. They block their thread.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::consumer::{BACKLOG, Consumer};
use super::pool::Pool;
use super::producer::Producer;
use super::topic::Topic;
use crate::clock::{Clock, Tally};
use crate::figure::{self, Figures, Metric};
use crate::load::PAUSE;
use crate::meter::CpuTime;
use crate::readers::Checklist;

pub(super) const BATCH_BYTES: u32 = 250_000;
const BACKLOG_BATCHES: u64 = 1000;
/// More than Kafka's `index.interval.bytes`.
const PRIMING_BATCH_BYTES: u32 = 5000;

/// The clocks at the start of a measurement.
pub(super) struct Stopwatch<'a> {
    topic: &'a Topic,
    compiler: Duration,
    cpu: CpuTime,
    pub began: Instant,
}

/// Writes two batches to each partition, so that creating its files and its first index entry is not measured.
pub(super) fn prime(topic: &Topic) -> Result<()> {
    Pool::connect(topic, PRIMING_BATCH_BYTES)?.fill(2 * u64::from(topic.run.partitions))
}

/// Produces as fast as the window allows.
pub(super) fn produce(topic: &Topic, length: Duration) -> Result<Figures> {
    let before = topic.stored()?;
    let written = topic.meter.disk_write_bytes()?;
    let mut pool = Pool::connect(topic, BATCH_BYTES)?;
    pool.initialise()?;
    let batch = pool.batch;
    let (mut tally, mut figures) = repeat(topic, length, |tally| {
        pool.send(|sent| tally.note(sent, batch))
    })?;
    pool.flush(|sent| tally.note(sent, batch))?;
    check_count(topic, before + pool.sent)?;
    let written = topic.meter.disk_write_bytes()? - written;
    let payload = pool.sent * u64::from(topic.run.size);
    figures.push((Metric::WriteAmplification, written as f64 / payload as f64));
    figures.extend(figure::latency(&tally.times));
    Ok(figures)
}

/// Appends a backlog, which has the same batches for every system, to partitions of equal length. Returns its offsets.
pub(super) fn fill(topic: &Topic) -> Result<Range<u64>> {
    let before = topic.stored()?;
    let partitions = u64::from(topic.run.partitions);
    let mut pool = Pool::connect(topic, BATCH_BYTES)?;
    pool.fill(BACKLOG_BATCHES)?;
    Ok(before / partitions..(before + pool.sent) / partitions)
}

/// Reads a backlog, and checks that each of its messages arrives exactly once.
pub(super) fn consume(topic: &Topic, offsets: Range<u64>) -> Result<Figures> {
    let consumer = Consumer::connect(topic, &BACKLOG)?;
    let count = (offsets.end - offsets.start) * u64::from(topic.run.partitions);
    let mut checklist = Checklist::new(count)?;
    let mut first = None;
    let read_before = topic.meter.disk_read_bytes()?;
    let stopwatch = Stopwatch::start(topic)?;
    consumer.start(topic, offsets.start)?;
    for _ in 0..count {
        checklist.tick(consumer.next()?)?;
        first.get_or_insert_with(|| stopwatch.began.elapsed());
    }
    let mut figures = stopwatch.figures(count, stopwatch.began.elapsed())?;
    let read = topic.meter.disk_read_bytes()? - read_before;
    let bytes = count * u64::from(topic.run.size);
    figures.extend([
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
    producer.send_first()?;
    let consumer = Consumer::connect(topic, &[])?;
    consumer.start(topic, consumer.stored)?;
    let (tally, mut figures) = repeat(topic, length, |tally| {
        let sent = Instant::now();
        producer.send(0, tally.total..tally.total + 1)?;
        let number = consumer.next()?;
        ensure!(number == tally.total, "message {number} is out of order");
        tally.note(sent, 1)?;
        std::thread::sleep(PAUSE);
        producer.wait().map(drop)
    })?;
    check_count(topic, consumer.stored + tally.total)?;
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
    let stopwatch = Stopwatch::start(topic)?;
    while !clock.is_over() {
        step(&mut tally)?;
    }
    let figures = stopwatch.figures(tally.counted, length)?;
    Ok((tally, figures))
}

fn check_count(topic: &Topic, sent: u64) -> Result<()> {
    let stored = topic.stored()?;
    ensure!(stored == sent, "{stored} stored of {sent}");
    Ok(())
}

impl<'a> Stopwatch<'a> {
    pub(super) fn start(topic: &'a Topic) -> Result<Self> {
        Ok(Self {
            topic,
            compiler: topic.meter.compiler_time(),
            cpu: topic.meter.cpu_time()?,
            began: Instant::now(),
        })
    }

    pub(super) fn figures(&self, messages: u64, took: Duration) -> Result<Figures> {
        self.figures_with_client(messages, took, Duration::ZERO)
    }

    /// Returns the rate and the CPU time, with that of a client in another process. JIT compilation in the servers is reported
    /// separately, because it ends eventually.
    pub(super) fn figures_with_client(
        &self,
        messages: u64,
        took: Duration,
        client: Duration,
    ) -> Result<Figures> {
        let meter = &self.topic.meter;
        let mut used = meter.cpu_time()?.since(self.cpu);
        used.client += client;
        let compiler = meter.compiler_time().saturating_sub(self.compiler);
        let share = 100.0 * compiler.div_duration_f64(used.servers + used.client);
        used.servers = used.servers.saturating_sub(compiler);
        let mut figures = figure::throughput(messages, took, used);
        figures.extend((!compiler.is_zero()).then_some((Metric::Compiler, share)));
        Ok(figures)
    }
}
