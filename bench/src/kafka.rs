//! Runs the workloads of the Kafka protocol, with the same client for Hark and for Apache Kafka.
//!
//! A JVM is slow until it has compiled its hot paths. Each cluster is therefore started once and warmed up, and then
//! serves all runs, each on a new topic that its rounds share. Only one cluster runs at a time.

mod apache;
mod cluster;
mod consumer;
mod crash;
mod java;
mod load;
mod pool;
mod producer;
mod topic;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use self::cluster::Cluster;
use self::topic::Topic;
use crate::disk;
use crate::figure::{self, Figures, Metric};
use crate::plan::Plan;
use crate::report::{Report, note};
use crate::run::{Kind, Load, Run};
use crate::system::Programs;

/// Duration of each workload during the warm-up.
const WARM_UP_STEP: Duration = Duration::from_secs(1);
/// Client settings for many small requests. The JVM compiles a method after a number of calls, not of bytes.
const SMALL_REQUESTS: [(&str, &str); 2] = [
    ("batch.num.messages", "10"),
    ("max.partition.fetch.bytes", "1024"),
];
/// A cluster is warm once JIT compilation takes less than this share of its CPU time.
const WARM_COMPILER_SHARE: f64 = 0.05;

/// Measures all runs of the plan that use the Kafka protocol.
pub(crate) async fn compare(
    plan: &Plan,
    runs: &[Run],
    programs: &Programs,
    dir: &Path,
    report: &mut Report,
) {
    for runs in runs.chunk_by(|a, b| a.nodes == b.nodes) {
        let (hark, kafka): (Vec<Run>, Vec<Run>) = runs.iter().partition(|run| run.kind.is_hark());
        for (kind, runs) in [(Kind::HarkKafka, hark), (Kind::Kafka, kafka)] {
            let Some(first) = runs.first() else { continue };
            let servers = Run::servers(kind, first.nodes);
            let measured = async {
                let (cluster, figures) =
                    Cluster::start(&servers, programs, dir, &plan.client).await?;
                report.add(&servers, Ok(figures));
                measure_all(cluster, &servers, programs, plan, &runs, report).await
            };
            if let Err(error) = measured.await {
                report.add(&servers, Err(error));
            }
        }
    }
}

async fn measure_all(
    mut cluster: Cluster,
    servers: &Run,
    programs: &Programs,
    plan: &Plan,
    runs: &[Run],
    report: &mut Report,
) -> Result<()> {
    let length = Duration::from_secs(plan.warm_up) * u32::from(servers.nodes);
    warm_up(&mut cluster, servers, length)
        .await
        .context("warm up")?;
    for writing in writing_runs(runs) {
        let topic = cluster.create_topic(&writing).await?;
        let measured = match writing.load.needs_java() {
            true => {
                java::measure(&cluster, &topic, &programs.path(Kind::Kafka)?, plan, report).await
            }
            false => measure(&cluster, &topic, runs, plan, report).await,
        };
        if let Err(error) = measured {
            report.add(&writing, Err(error));
        }
        cluster.delete_topic(&topic).await?;
    }
    let peak = cluster.meter().peak_resident_bytes()?;
    report.add(servers, Ok(vec![(Metric::PeakMemory, peak as f64 / 1e6)]));
    // Crashes come last, because a restarted JVM is cold.
    for run in runs.iter().filter(|run| run.load == Load::Crash) {
        for _ in 0..plan.rounds {
            cluster.start_missing_nodes().await?;
            let topic = cluster.create_topic(run).await?;
            report.add(run, crash::run(&mut cluster, &topic, plan.length).await);
        }
    }
    Ok(())
}

/// Returns the runs that need a topic of their own, except crashes. Consumers read the topic of a `produce` run.
fn writing_runs(runs: &[Run]) -> Vec<Run> {
    let mut writing = Vec::new();
    for run in runs {
        let run = match run.load {
            Load::Crash => continue,
            Load::Delivery | Load::Transactions | Load::Share => *run,
            _ => run.with_load(Load::Produce),
        };
        if !writing.contains(&run) {
            writing.push(run);
        }
    }
    // Servers delete a large topic in the background, which would add to the latencies measured after it.
    writing.sort_by_key(|run| run.load != Load::Delivery);
    writing
}

/// Measures those of `runs` that use the topic.
async fn measure(
    cluster: &Cluster,
    topic: &Topic,
    runs: &[Run],
    plan: &Plan,
    report: &mut Report,
) -> Result<()> {
    topic.spawn(load::prime).await?;
    let mut consumers = [Load::ConsumeNew, Load::ConsumeOld]
        .map(|load| topic.run.with_load(load))
        .to_vec();
    consumers.retain(|run| topic.run.load == Load::Produce && runs.contains(run));
    // Consumers come first, while the partitions have equal lengths.
    for round in 0.. {
        consumers.retain(|run| report.needs_round(run, round, plan.rounds));
        if consumers.is_empty() {
            break;
        }
        let offsets = topic.spawn(load::fill).await?;
        cluster.settle().await?;
        for run in &consumers {
            if run.load == Load::ConsumeOld {
                disk::evict(cluster.dir())?;
            }
            let offsets = offsets.clone();
            report.add(
                run,
                topic.spawn(|topic| load::consume(topic, offsets)).await,
            );
        }
    }
    for round in 0.. {
        if !runs.contains(&topic.run) || !report.needs_round(&topic.run, round, plan.rounds) {
            break;
        }
        cluster.settle().await?;
        report.add(&topic.run, Ok(write(topic, plan.length).await?));
    }
    Ok(())
}

async fn write(topic: &Topic, length: Duration) -> Result<Figures> {
    let load = match topic.run.load {
        Load::Delivery => load::deliver,
        _ => load::produce,
    };
    topic.spawn(move |topic| load(topic, length)).await
}

/// Cycles through the workloads until the cluster is warm, or for about `limit`.
async fn warm_up(cluster: &mut Cluster, servers: &Run, limit: Duration) -> Result<()> {
    let synced = match servers.kind {
        Kind::Kafka => Kind::KafkaSynced,
        kind => kind,
    };
    let produce = Run {
        load: Load::Produce,
        partitions: 16,
        ..*servers
    };
    let large = Run {
        size: 1000,
        partitions: 1,
        ..produce
    };
    let steps = [
        (produce, &SMALL_REQUESTS[..], 4),
        (produce.with_kind(synced), &[], 1),
        (servers.with_load(Load::Delivery), &[], 1),
        (large, &[], 1),
    ];
    let (meter, began) = (cluster.meter(), Instant::now());
    loop {
        let (compiler, cpu) = (meter.compiler_time(), meter.cpu_time()?);
        for (run, settings, weight) in steps {
            if began.elapsed() >= limit {
                return Ok(());
            }
            let mut topic = cluster.create_topic(&run).await?;
            topic.client = topic.config(settings);
            if run == produce {
                topic
                    .spawn(|topic| load::consume(topic, load::fill(topic)?))
                    .await?;
            }
            let figures = write(&topic, WARM_UP_STEP * weight).await?;
            note(&format!("warm-up: {run}: {}", figure::list(&figures)));
            cluster.delete_topic(&topic).await?;
        }
        let compiler = meter.compiler_time().saturating_sub(compiler);
        if compiler.div_duration_f64(meter.cpu_time()?.since(cpu).servers) < WARM_COMPILER_SHARE {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Kind, Load, Run, writing_runs};

    #[test]
    fn delivery_runs_first_and_both_consumer_loads_read_one_produced_topic() {
        let run = |load| Run::servers(Kind::Kafka, 3).with_load(load);
        let runs = [
            Load::ConsumeNew,
            Load::ConsumeOld,
            Load::Delivery,
            Load::Crash,
        ];
        assert_eq!(
            writing_runs(&runs.map(run)),
            [Load::Delivery, Load::Produce].map(run)
        );
    }
}
