//! Compares the throughput of small batches on one partition and on many.

use clap::Args;
use terminal::exit::Outcome;
use terminal::units::Size;
use traffic::bench::in_process::{Load, Rates, produce};

use super::scratch::ScratchDirectory;
use super::{Session, at_least_one, local, nonzero_size};

/// The most bytes to write before the measurement. They grow the journal to its full size, so that the result is the
/// steady-state rate. A smaller measurement gets a warm-up of its own size.
const WARM_UP_BYTES_MAX: u64 = 1 << 30;

#[derive(Debug, Clone, Args)]
pub(super) struct PartitionsArgs {
    /// Amount of data to write in each of the two runs.
    #[arg(
        long,
        env = "HARK_BENCH_PARTITIONS_BYTES",
        value_name = "SIZE",
        default_value = "1GB",
        value_parser = nonzero_size
    )]
    bytes: Size,
    /// Number of partitions in the second run.
    #[arg(
        long,
        env = "HARK_BENCH_PARTITIONS_MANY",
        value_name = "N",
        default_value_t = 1000,
        value_parser = at_least_one::<u32>()
    )]
    many: u32,
    /// Records of 1 KB in one batch.
    #[arg(
        long,
        env = "HARK_BENCH_PARTITIONS_RECORDS",
        value_name = "N",
        default_value_t = 4,
        value_parser = at_least_one::<usize>()
    )]
    records: usize,
    /// Batches in flight.
    #[arg(
        long,
        env = "HARK_BENCH_PARTITIONS_IN_FLIGHT",
        value_name = "N",
        default_value_t = 4000,
        value_parser = at_least_one::<usize>()
    )]
    in_flight: usize,
}

pub(super) async fn run(session: &mut Session, args: &PartitionsArgs) -> Outcome {
    let one = write_to(session, args, 1).await?;
    let many = write_to(session, args, args.many).await?;
    let name = |count: u32| format!("batches of {} KB to {count} partition(s)", args.records);
    session.report.rate(&name(1), one.mean, "");
    let share = format!("{:.0} % of one partition", 100.0 * many.mean / one.mean);
    session.report.rate(&name(args.many), many.mean, &share);
    Ok(())
}

async fn write_to(session: &Session, args: &PartitionsArgs, partitions: u32) -> Outcome<Rates> {
    let scratch = ScratchDirectory::new(&session.dir)?;
    let broker = serve::standalone_broker(scratch.path()).await?;
    let topic = local::topic(&broker, "small", partitions).await?;
    let batch = local::batch(args.records)?;
    let size = batch.bytes().len() as u64;
    let load = |batches: u64| Load {
        topic: topic.clone(),
        partitions,
        batch: batch.clone(),
        batches,
        in_flight: args.in_flight,
    };
    // Each partition's first batch creates a directory and a file, which must not be part of the measurement. So write
    // one batch to each partition first, and close the broker, which waits until the files exist.
    produce(&broker, load(u64::from(partitions)), "make the files").await?;
    broker.close().await;
    // Dropping the broker releases the lock on the data directory, so that it can be opened again.
    drop(broker);
    let broker = serve::standalone_broker(scratch.path()).await?;
    let warm_up = load(args.bytes.0.min(WARM_UP_BYTES_MAX).div_ceil(size));
    produce(&broker, warm_up, "warm up").await?;
    let measured = load(args.bytes.0.div_ceil(size));
    let rates = produce(&broker, measured, &format!("to {partitions}")).await?;
    broker.close().await;
    Ok(rates)
}
