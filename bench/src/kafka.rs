//! Runs the workloads of the Kafka protocol, with the same client for Hark and for Apache Kafka.
//!
//! A JVM is slow until it has compiled its hot paths. Each cluster is therefore started once and warmed up, and then
//! serves all runs, each on a new topic that its rounds share. Kafka and each build of Hark have a cluster, and take turns
//! within each round, because a shared machine's speed can halve within minutes. All clusters but one are idle.

mod apache;
mod cluster;
mod consumer;
mod crash;
mod java;
mod load;
mod pool;
mod producer;
pub(crate) mod readers;
mod rounds;
mod topic;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use hark_beside::in_turn;

use self::cluster::Cluster;
use self::topic::Topic;
use crate::figure;
use crate::plan::Plan;
use crate::programs::Programs;
use crate::report::{Report, note};
use crate::run::{Kind, Load, Run};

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
        let mut clusters = Vec::new();
        for servers in BTreeSet::from_iter(runs.iter().map(servers_of)) {
            match start(&servers, programs, dir, plan, report).await {
                Ok(cluster) => clusters.push(cluster),
                Err(error) => report.add(&servers, Err(error)),
            }
        }
        measure_all(clusters, runs, programs, plan, report).await;
    }
}

/// Returns the run that identifies the cluster of `run`. Kafka's cluster also has the topics of the synced Kafka.
fn servers_of(run: &Run) -> Run {
    let kind = if run.kind.is_hark() {
        Kind::HarkKafka
    } else {
        Kind::Kafka
    };
    Run::servers(kind, run.nodes).with_build(run.build)
}

/// Starts a cluster and warms it up.
async fn start(
    servers: &Run,
    programs: &Programs,
    dir: &Path,
    plan: &Plan,
    report: &mut Report,
) -> Result<Cluster> {
    let (mut cluster, figures) = Cluster::start(servers, programs, dir, &plan.client).await?;
    report.add(servers, Ok(figures));
    let length = Duration::from_secs(plan.warm_up) * u32::from(servers.nodes);
    warm_up(&mut cluster, servers, length)
        .await
        .context("warm up")?;
    Ok(cluster)
}

/// Measures the runs on their clusters. Stops a cluster that cannot create or delete a topic.
async fn measure_all(
    mut clusters: Vec<Cluster>,
    runs: &[Run],
    programs: &Programs,
    plan: &Plan,
    report: &mut Report,
) {
    for writing in writing_runs(runs).chunk_by(is_same_workload) {
        let mut topics = Vec::new();
        for cluster in &mut clusters {
            match create_topics(cluster, writing).await {
                Ok(created) => topics.push((&*cluster, created)),
                Err(error) => report.add(&cluster.servers, Err(error)),
            }
        }
        rounds::measure(&topics, runs, programs, plan, report).await;
        for (cluster, topics) in topics {
            if let Err(error) = cluster.delete_topics(&topics).await {
                report.add(&cluster.servers, Err(error));
            }
        }
        clusters.retain(|cluster| !report.failures.contains(&cluster.servers));
    }

    for cluster in &clusters {
        let peak = cluster.meter().peak_memory();
        report.add(&cluster.servers, peak.map(|it| vec![it]));
    }

    // Crashes come last, because a restarted JVM is cold.
    let crashes = Vec::from_iter(runs.iter().filter(|run| run.load == Load::Crash));
    for round in 0..plan.rounds {
        for run in in_turn(round, &crashes) {
            if let Some(cluster) = clusters.iter_mut().find(|it| it.servers == servers_of(run)) {
                report.add(run, crash::run(cluster, run, plan.length).await);
            }
        }
    }
}

/// Creates a topic for each of `runs` that uses this cluster.
async fn create_topics(cluster: &mut Cluster, runs: &[Run]) -> Result<Vec<Topic>> {
    let mut topics = Vec::new();
    for run in runs {
        if servers_of(run) == cluster.servers {
            topics.push(cluster.create_topic(run).await?);
        }
    }
    Ok(topics)
}

fn is_same_workload(a: &Run, b: &Run) -> bool {
    a.with_kind(b.kind).is_paired_with(b)
}

/// Returns the runs that need a topic of their own, except crashes, with those of one workload next to each other. Consumers
/// read the topic of a `produce` run.
fn writing_runs(runs: &[Run]) -> Vec<Run> {
    let writing = runs.iter().filter_map(|run| match run.load {
        Load::Crash => None,
        Load::Delivery | Load::Transactions | Load::Share => Some(*run),
        _ => Some(run.with_load(Load::Produce)),
    });
    let mut writing = Vec::from_iter(BTreeSet::from_iter(writing));
    // Servers delete a large topic in the background, which would add to the latencies measured after it.
    writing.sort_by_key(|run| run.load != Load::Delivery);
    writing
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
    let meter = cluster.meter();
    let began = Instant::now();
    loop {
        let compiler = meter.compiler_time();
        let cpu = meter.cpu_time()?;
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
            let figures = rounds::write(&topic, WARM_UP_STEP * weight).await?;
            note(&format!("warm-up: {run}: {}", figure::list(&figures)));
            cluster.delete_topics(&[topic]).await?;
        }
        let compiler = meter.compiler_time().saturating_sub(compiler);
        if compiler.div_duration_f64(meter.cpu_time()?.since(cpu).servers) < WARM_COMPILER_SHARE {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Kind, Load, Run, is_same_workload, writing_runs};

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

    #[test]
    fn all_systems_take_turns_in_each_workload() {
        let kinds = [Kind::HarkKafka, Kind::Kafka, Kind::KafkaSynced];
        let loads = [Load::Produce, Load::ConsumeNew, Load::Delivery];
        let runs = kinds.map(|kind| loads.map(|load| Run::servers(kind, 3).with_load(load)));
        let writing = writing_runs(runs.as_flattened());
        let systems = Vec::from_iter(writing.chunk_by(is_same_workload).map(<[Run]>::len));
        assert_eq!(systems, [3, 3]);
    }
}
