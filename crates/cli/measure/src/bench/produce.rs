//! Benchmarks in-process produce throughput.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use broker::{Acks, Broker};
use clap::Args;
use futures_util::{StreamExt as _, stream};
use model::{PartitionIndex, TopicName};
use parking_lot::Mutex;
use terminal::exit::{FailureContext as _, Outcome};
use terminal::units::Size;
use tokio::task::JoinSet;
use wire::Batch;

use super::report::{LatencyHistogram, P50, P99, P999};
use super::scratch::Scratch;
use super::{Session, at_least_one, byte_bar, local, nonzero_size};

/// A run is split into this many parts. The slowest part shows whether the rate was sustained.
const PARTS: u64 = 10;

#[derive(Debug, Clone, Args)]
pub(super) struct ProduceArgs {
    /// Amount of data to write.
    #[arg(
        long,
        env = "HARK_BENCH_PRODUCE_BYTES",
        value_name = "SIZE",
        default_value = "4GB",
        value_parser = nonzero_size
    )]
    bytes: Size,
    /// Number of partitions.
    #[arg(
        long,
        env = "HARK_BENCH_PRODUCE_PARTITIONS",
        value_name = "N",
        default_value_t = 1,
        value_parser = at_least_one::<u32>()
    )]
    partitions: u32,
    /// Batches of 64 KB in flight.
    #[arg(
        long,
        env = "HARK_BENCH_PRODUCE_IN_FLIGHT",
        value_name = "N",
        default_value_t = 256,
        value_parser = at_least_one::<usize>()
    )]
    in_flight: usize,
}

#[derive(Debug, Clone)]
pub(super) struct Load {
    pub topic: TopicName,
    pub partitions: u32,
    pub batch: Batch,
    pub batches: u64,
    pub in_flight: usize,
}

#[derive(Debug)]
pub(super) struct Rates {
    pub mean: f64,
    /// Bytes per second in the slowest tenth of the run.
    pub slowest: f64,
    pub times: LatencyHistogram,
}

impl Load {
    /// Creates a topic, and returns the load that writes `bytes` to it in batches of 64 KB, 256 at a time.
    pub(super) async fn create(
        broker: &Broker,
        topic: &str,
        partitions: u32,
        bytes: Size,
    ) -> Outcome<Self> {
        let batch = local::batch(64)?;
        Ok(Self {
            topic: local::topic(broker, topic, partitions).await?,
            partitions,
            batches: bytes.0.div_ceil(batch.bytes().len() as u64),
            batch,
            in_flight: 256,
        })
    }
}

pub(super) async fn run(session: &mut Session, args: &ProduceArgs) -> Outcome {
    let scratch = Scratch::new(&session.dir)?;
    let broker = serve::standalone_broker(scratch.path()).await?;
    let partitions = args.partitions;
    let mut load = Load::create(&broker, "produce", partitions, args.bytes).await?;
    load.in_flight = args.in_flight;
    let rates = produce(&broker, load, "produce").await?;
    let waits = broker.monitor().waits();
    broker.close().await;
    let (report, disk) = (&mut session.report, session.limits.large_writes);
    let name = format!("produce {}, {partitions} partition(s)", args.bytes);
    for (name, rate) in [(&*name, rates.mean), ("  its slowest tenth", rates.slowest)] {
        report.rate(
            name,
            rate,
            &format!("{:.0} % of the disk", 100.0 * rate / disk),
        );
    }
    report.quantiles("  a batch waited", &rates.times, &[P50, P99, P999], "");
    let waits = [
        ("a write with its sync", waits.disk),
        ("segments to catch up", waits.flushing),
        ("a free journal file", waits.journal),
        ("space on the disk", waits.space),
    ];
    for (what, wait) in waits.iter().filter(|(_, wait)| wait.count > 0) {
        let name = format!("  the longest wait for {what}");
        let (count, total) = (wait.count, wait.total.as_secs_f64());
        let beside = format!("{count} waits, together {total:.2} s");
        report.millis(&name, wait.longest.as_secs_f64() * 1e3, &beside);
    }
    Ok(())
}

/// Appends the batches from one task per core. Each task has its own share of the in-flight limit.
pub(super) async fn produce(broker: &Broker, load: Load, what: &str) -> Outcome<Rates> {
    let bytes = load.batches * load.batch.bytes().len() as u64;
    let bar = byte_bar(what, bytes);
    let pace = Arc::new(Pace::new(load.batches));
    let load = Arc::new(load);
    let tasks = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let mut producers = JoinSet::new();
    for _ in 0..tasks {
        let (load, pace) = (Arc::clone(&load), Arc::clone(&pace));
        producers.spawn(work(broker.clone(), load, pace, bar.clone(), tasks));
    }
    let mut times = LatencyHistogram::default();
    while let Some(outcome) = producers.join_next().await {
        times.add(&outcome.while_doing("produce")??);
    }
    bar.finish_and_clear();
    Ok(pace.rates(bytes, times))
}

async fn work(
    broker: Broker,
    load: Arc<Load>,
    pace: Arc<Pace>,
    bar: indicatif::ProgressBar,
    tasks: usize,
) -> Outcome<LatencyHistogram> {
    let numbers = std::iter::from_fn(|| {
        let number = pace.begun.fetch_add(1, Ordering::Relaxed);
        (number < load.batches).then_some(number)
    });
    let appends = stream::iter(numbers).map(|number| {
        let index = u32::try_from(number % u64::from(load.partitions.max(1))).unwrap_or(0);
        let (index, batch) = (PartitionIndex(index), load.batch.clone());
        let append = broker.append(&load.topic, None, index, batch, Acks::Usual);
        async {
            let started = Instant::now();
            append.await.map(|_| started.elapsed())
        }
    });
    let mut done = appends.buffer_unordered((load.in_flight / tasks).max(1));
    let size = load.batch.bytes().len() as u64;
    let mut times = LatencyHistogram::default();
    while let Some(waited) = done.next().await {
        times.note(waited.while_doing("append a batch")?);
        pace.one_more();
        bar.inc(size);
    }
    Ok(times)
}

/// The progress of a run, and the completion time of each tenth.
#[derive(Debug)]
struct Pace {
    started: Instant,
    batches: u64,
    begun: AtomicU64,
    done: AtomicU64,
    marks: Mutex<Vec<(u64, Duration)>>,
}

impl Pace {
    fn new(batches: u64) -> Self {
        Self {
            started: Instant::now(),
            batches,
            begun: AtomicU64::new(0),
            done: AtomicU64::new(0),
            marks: Mutex::default(),
        }
    }

    fn one_more(&self) {
        let done = self.done.fetch_add(1, Ordering::Relaxed) + 1;
        let part = self.batches.div_ceil(PARTS);
        if done.is_multiple_of(part) || done == self.batches {
            self.marks.lock().push((done, self.started.elapsed()));
        }
    }

    fn rates(&self, bytes: u64, times: LatencyHistogram) -> Rates {
        let mut marks = self.marks.lock().clone();
        marks.sort_unstable();
        let batch = bytes as f64 / self.batches as f64;
        let mut slowest = f64::INFINITY;
        let (mut before, mut at) = (0, Duration::ZERO);
        for (done, now) in marks {
            let seconds = now.saturating_sub(at).as_secs_f64().max(1e-9);
            slowest = slowest.min((done - before) as f64 * batch / seconds);
            (before, at) = (done, now);
        }
        Rates {
            mean: before as f64 * batch / at.as_secs_f64().max(1e-9),
            slowest,
            times,
        }
    }
}
