//! Benchmarks in-process reads of flushed segments and of the log tail.

mod files;

use std::path::Path;
use std::time::{Duration, Instant};

use broker::Broker;
use clap::Args;
use model::Offset;
use terminal::exit::{FailureContext as _, Outcome};
use terminal::units::Size;
use traffic::bench::in_process::{Load, fetch, produce};
use traffic::progress::byte_bar;

use super::produce::create_load;
use super::scratch::ScratchDirectory;
use super::{Session, at_least_one, nonzero_size};

/// The number of batches that `read_tail` writes before it reads them back. They must still be in memory by then.
const BURST_BATCHES: u64 = 256;

#[derive(Debug, Clone, Args)]
pub(super) struct ConsumeArgs {
    /// Amount of data to write and read back.
    #[arg(
        long,
        env = "HARK_BENCH_CONSUME_BYTES",
        value_name = "SIZE",
        default_value = "4GB",
        value_parser = nonzero_size
    )]
    bytes: Size,
    /// Number of bursts to write and read at the tail.
    #[arg(
        long,
        env = "HARK_BENCH_CONSUME_BURSTS",
        value_name = "N",
        default_value_t = 50,
        value_parser = at_least_one::<u32>()
    )]
    bursts: u32,
}

pub(super) async fn run(session: &mut Session, args: &ConsumeArgs) -> Outcome {
    let scratch = ScratchDirectory::new(&session.dir)?;
    let broker = serve::standalone_broker(scratch.path()).await?;
    let mut load = create_load(&broker, "consume", 1, args.bytes).await?;
    produce(&broker, load.clone(), "write").await?;
    // Reopen so that all data is in segment files. Dropping the last handle releases the directory lock.
    broker.close().await;
    drop(broker);
    let broker = serve::standalone_broker(scratch.path()).await?;

    let flushed = read_flushed(&broker, &load, scratch.path()).await?;
    let raw = flushed.files.rate();
    let name = "machine: read segment files, uncached";
    session.report.rate(name, raw, "");
    let name = format!("read {} of flushed data", args.bytes);
    let beside = format!("{:.0} % of the files", 100.0 * flushed.hark.rate() / raw);
    session.report.rate(&name, flushed.hark.rate(), &beside);
    load.batches = BURST_BATCHES;
    let tail = read_tail(&broker, &load, flushed.end, args.bursts).await?;
    let of_memory = 100.0 * tail / session.limits.memory_copy;
    let beside = format!("{of_memory:.0} % of a memory copy");
    session.report.rate("read the tail", tail, &beside);
    broker.close().await;
    Ok(())
}

struct FlushedReads {
    hark: ReadThroughput,
    files: ReadThroughput,
    end: Offset,
}

#[derive(Default)]
struct ReadThroughput {
    bytes: u64,
    time: Duration,
}

impl ReadThroughput {
    fn note(&mut self, bytes: u64, started: Instant) {
        self.bytes += bytes;
        self.time += started.elapsed();
    }

    fn rate(&self) -> f64 {
        self.bytes as f64 / self.time.as_secs_f64().max(1e-9)
    }
}

/// Reads every second segment through the broker, and the others as plain files for a baseline.
///
/// Alternating exposes both methods to the same disk conditions, and neither benefits from data that the other has
/// cached.
async fn read_flushed(broker: &Broker, load: &Load, dir: &Path) -> Outcome<FlushedReads> {
    let bar = byte_bar("read", load.batches * load.batch.bytes().len() as u64);
    let mut hark = ReadThroughput::default();
    let mut files = ReadThroughput::default();
    let segments = files::segments(dir).while_doing("list the segment files")?;
    let ends = segments.iter().skip(1).map(|segment| segment.base);
    let records = load.batches * u64::from(load.batch.header().record_count);
    let end = Offset::ZERO.saturating_add(records);

    for (number, (segment, next)) in segments.iter().zip(ends.chain([end])).enumerate() {
        let started = Instant::now();
        if number % 2 == 0 {
            let mut at = segment.base;
            let mut bytes = 0;
            while at < next {
                bytes += fetch(broker, &load.topic, &mut at).await?;
            }
            hark.note(bytes, started);
            bar.inc(bytes);
        } else {
            let bytes = segment.read().while_doing("read a segment file")?;
            files.note(bytes, started);
            bar.inc(bytes);
        }
    }

    bar.finish_and_clear();
    Ok(FlushedReads { hark, files, end })
}

/// Writes bursts, and reads each as soon as it is acknowledged; only the reading is timed.
async fn read_tail(broker: &Broker, load: &Load, mut at: Offset, bursts: u32) -> Outcome<f64> {
    let burst = load.batches * load.batch.bytes().len() as u64;
    let mut reading = Duration::ZERO;
    for _ in 0..bursts {
        produce(broker, load.clone(), "tail").await?;
        let started = Instant::now();
        let mut read = 0;
        while read < burst {
            read += fetch(broker, &load.topic, &mut at).await?;
        }
        reading += started.elapsed();
    }
    Ok(burst as f64 * f64::from(bursts) / reading.as_secs_f64().max(1e-9))
}
