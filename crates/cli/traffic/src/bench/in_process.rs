//! Appends to a broker in this process, and reads from it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use broker::{Acks, Broker, ReadAllowance, ReadPositions, ReadRequest};
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt as _, stream};
use model::{Offset, PartitionIndex, TopicName};
use parking_lot::Mutex;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use tokio::task::JoinSet;
use wire::Batch;

use crate::histogram::LatencyHistogram;
use crate::progress::byte_bar;

/// The number of equal intervals, by batch count, in which a run's rate is measured. The slowest interval shows whether
/// the mean rate was sustained.
const PARTS: u64 = 10;
const FETCH_BYTES: usize = 4 << 20;

#[derive(Debug, Clone)]
pub struct Load {
    pub topic: TopicName,
    pub partitions: u32,
    pub batch: Batch,
    pub batches: u64,
    pub in_flight: usize,
}

#[derive(Debug)]
pub struct Rates {
    pub mean: f64,
    /// Bytes per second in the slowest tenth of the run.
    pub slowest: f64,
    pub times: LatencyHistogram,
}

/// Fetches the batches from `at` on, advances `at`, and returns their size in bytes.
pub fn fetch<'a>(
    broker: &'a Broker,
    topic: &'a TopicName,
    at: &'a mut Offset,
) -> LocalBoxFuture<'a, Outcome<u64>> {
    Box::pin(async move {
        let positions = ReadPositions::Exact(vec![(PartitionIndex(0), *at)]);
        let request = ReadRequest {
            max_bytes: ReadAllowance::new(FETCH_BYTES),
            ..ReadRequest::new(topic.clone(), positions, Duration::from_secs(5))
        };
        let answer = broker.read(vec![request]).await.remove(0);
        let mut bytes = 0;
        for partition in answer.while_doing("read")?.parts {
            for batch in partition.batches.while_doing("read a partition")? {
                bytes += batch.bytes().len() as u64;
                *at = batch.next_offset();
            }
        }
        if bytes == 0 {
            return Err(Failure::failed(
                "records that were acknowledged cannot be read",
            ));
        }
        Ok(bytes)
    })
}

/// Appends the batches from one task per core. Each task has its own share of the in-flight limit.
pub fn produce<'a>(
    broker: &'a Broker,
    load: Load,
    what: &'a str,
) -> LocalBoxFuture<'a, Outcome<Rates>> {
    Box::pin(async move {
        let bytes = load.batches * load.batch.bytes().len() as u64;
        let bar = byte_bar(what, bytes);
        let pace = Arc::new(RunProgress::new(load.batches));
        let load = Arc::new(load);
        let tasks = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let mut producers = JoinSet::new();
        for _ in 0..tasks {
            let load = Arc::clone(&load);
            let pace = Arc::clone(&pace);
            producers.spawn(work(broker.clone(), load, pace, bar.clone(), tasks));
        }
        let mut times = LatencyHistogram::default();
        while let Some(outcome) = producers.join_next().await {
            times.add(&outcome.while_doing("produce")??);
        }
        bar.finish_and_clear();
        Ok(pace.rates(bytes, times))
    })
}

async fn work(
    broker: Broker,
    load: Arc<Load>,
    pace: Arc<RunProgress>,
    bar: indicatif::ProgressBar,
    tasks: usize,
) -> Outcome<LatencyHistogram> {
    let numbers = std::iter::from_fn(|| {
        let number = pace.begun.fetch_add(1, Ordering::Relaxed);
        (number < load.batches).then_some(number)
    });
    let appends = stream::iter(numbers).map(|number| {
        let index = u32::try_from(number % u64::from(load.partitions.max(1))).unwrap_or(0);
        let index = PartitionIndex(index);
        let batch = load.batch.clone();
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
struct RunProgress {
    started: Instant,
    batches: u64,
    begun: AtomicU64,
    done: AtomicU64,
    marks: Mutex<Vec<(u64, Duration)>>,
}

impl RunProgress {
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
        let mut before = 0;
        let mut at = Duration::ZERO;
        for (done, now) in marks {
            let seconds = now.saturating_sub(at).as_secs_f64().max(1e-9);
            slowest = slowest.min((done - before) as f64 * batch / seconds);
            before = done;
            at = now;
        }
        Rates {
            mean: before as f64 * batch / at.as_secs_f64().max(1e-9),
            slowest,
            times,
        }
    }
}
