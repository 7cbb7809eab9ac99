//! Runs the workloads of the Kafka protocol, with librdkafka as the client of Hark and of Apache Kafka.
//!
//! A JVM is slow until it has compiled its hot paths. Each cluster is therefore started once and warmed up, and then
//! serves all rounds, with a new topic for each run. Only one cluster runs at a time.

mod apache;
mod cluster;
mod consumer;
mod crash;
mod load;
mod producer;
mod topic;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use self::cluster::Cluster;
use self::topic::Topic;
use crate::disk;
use crate::figure::{Figures, Metric};
use crate::plan::Plan;
use crate::report::{Report, note};
use crate::run::{Kind, Load, Run};
use crate::system::Programs;

/// Duration of each workload during the warm-up.
const WARM_UP_STEP: Duration = Duration::from_millis(500);
/// Client settings for many small requests. The JVM compiles a method after a number of calls, not of bytes.
const SMALL_REQUESTS: [(&str, &str); 3] = [
    ("batch.num.messages", "4"),
    ("max.partition.fetch.bytes", "1024"),
    ("linger.ms", "0"),
];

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
                measure_all(cluster, &servers, plan, &runs, report).await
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
    plan: &Plan,
    runs: &[Run],
    report: &mut Report,
) -> Result<()> {
    let length = Duration::from_secs(plan.warm_up) * u32::from(servers.nodes);
    warm_up(&mut cluster, servers, length)
        .await
        .context("warm up")?;
    for round in 1..=plan.rounds {
        note(&format!("round {round} of {}", plan.rounds));
        for writing in writing_runs(runs) {
            let topic = cluster.create_topic(&writing).await?;
            if let Err(error) = measure(&cluster, &topic, runs, plan.length, report).await {
                report.add(&writing, Err(error));
            }
            cluster.delete_topic(&topic).await?;
        }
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
            Load::Delivery => *run,
            _ => run.with_load(Load::Produce),
        };
        if !writing.contains(&run) {
            writing.push(run);
        }
    }
    writing
}

/// Measures those of `runs` that use the topic.
async fn measure(
    cluster: &Cluster,
    topic: &Topic,
    runs: &[Run],
    length: Duration,
    report: &mut Report,
) -> Result<()> {
    cluster.settle().await?;
    let figures = write(topic, length).await?;
    if runs.contains(&topic.run) {
        report.add(&topic.run, Ok(figures));
    }
    for load in [Load::ConsumeNew, Load::ConsumeOld] {
        let run = topic.run.with_load(load);
        if topic.run.load == Load::Produce && runs.contains(&run) {
            cluster.settle().await?;
            if load == Load::ConsumeOld {
                disk::evict(cluster.dir())?;
            }
            report.add(&run, topic.spawn(load::consume).await);
        }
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

/// Cycles through the workloads for about `length`, and discards the results.
async fn warm_up(cluster: &mut Cluster, servers: &Run, length: Duration) -> Result<()> {
    let flushed = match servers.kind {
        Kind::Kafka => Kind::KafkaSynced,
        kind => kind,
    };
    let steps = [
        (
            servers.kind,
            Load::Produce,
            1000,
            16,
            &SMALL_REQUESTS[..],
            6,
        ),
        (flushed, Load::Produce, 100, 16, &[], 1),
        (servers.kind, Load::Delivery, 100, 1, &[], 1),
        (servers.kind, Load::Produce, 1000, 1, &[], 1),
    ];
    let began = Instant::now();
    let steps = steps
        .into_iter()
        .cycle()
        .take_while(|_| began.elapsed() < length);
    for (kind, load, size, partitions, settings, weight) in steps {
        let run = Run {
            kind,
            load,
            size,
            partitions,
            ..*servers
        };
        let mut topic = cluster.create_topic(&run).await?;
        topic.client = topic.config(settings);
        write(&topic, WARM_UP_STEP * weight).await?;
        topic.spawn(load::consume).await?;
        cluster.delete_topic(&topic).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Kind, Load, Run, writing_runs};

    #[test]
    fn both_consumers_share_one_producer() {
        let run = |load| Run::servers(Kind::Kafka, 3).with_load(load);
        let runs = [
            Load::ConsumeNew,
            Load::ConsumeOld,
            Load::Delivery,
            Load::Crash,
        ];
        assert_eq!(
            writing_runs(&runs.map(run)),
            [Load::Produce, Load::Delivery].map(run)
        );
    }
}
