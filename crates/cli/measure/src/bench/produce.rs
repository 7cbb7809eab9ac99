//! Benchmarks in-process produce throughput.

use broker::Broker;
use clap::Args;
use terminal::exit::Outcome;
use terminal::units::Size;
use traffic::bench::in_process::{Load, produce};

use super::report::{P50, P99, P999};
use super::scratch::ScratchDirectory;
use super::{Session, at_least_one, local, nonzero_size};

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

pub(super) async fn run(session: &mut Session, args: &ProduceArgs) -> Outcome {
    let scratch = ScratchDirectory::new(&session.dir)?;
    let broker = serve::standalone_broker(scratch.path()).await?;
    let partitions = args.partitions;
    let mut load = create_load(&broker, "produce", partitions, args.bytes).await?;
    load.in_flight = args.in_flight;

    let rates = produce(&broker, load, "produce").await?;
    let waits = broker.monitor().waits();
    broker.close().await;

    let report = &mut session.report;
    let disk = session.limits.large_writes;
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
        let count = wait.count;
        let total = wait.total.as_secs_f64();
        let beside = format!("{count} waits, together {total:.2} s");
        report.millis(&name, wait.longest.as_secs_f64() * 1e3, &beside);
    }
    Ok(())
}

/// Creates a topic, and returns the load that writes `bytes` to it in batches of 64 KB, 256 at a time.
pub(super) async fn create_load(
    broker: &Broker,
    topic: &str,
    partitions: u32,
    bytes: Size,
) -> Outcome<Load> {
    let batch = local::batch(64)?;
    Ok(Load {
        topic: local::topic(broker, topic, partitions).await?,
        partitions,
        batches: bytes.0.div_ceil(batch.bytes().len() as u64),
        batch,
        in_flight: 256,
    })
}
