//! Measures the rounds of one workload, on the topic of each system and build in turn.

use std::time::Duration;

use anyhow::Result;
use hark_beside::in_turn;

use super::cluster::Cluster;
use super::topic::Topic;
use super::{java, load};
use crate::disk;
use crate::figure::Figures;
use crate::plan::Plan;
use crate::programs::Programs;
use crate::report::Report;
use crate::run::{Kind, Load, Run};

/// The topic of one system or build.
struct Target<'a> {
    cluster: &'a Cluster,
    topic: &'a Topic,
    /// The client of a load that needs Java.
    client: Option<java::Client>,
}

#[derive(Debug, Clone, Copy)]
enum Phase {
    Consume,
    Write,
}

/// Measures those of `runs` that use the topics. A system that fails gets no further rounds.
pub(super) async fn measure(
    topics: &[(&Cluster, Vec<Topic>)],
    runs: &[Run],
    programs: &Programs,
    plan: &Plan,
    report: &mut Report,
) {
    let mut targets = Vec::new();
    for (cluster, topics) in topics {
        for topic in topics {
            match Target::prepare(cluster, topic, programs, plan).await {
                Ok(target) => targets.push(target),
                Err(error) => report.add(&topic.run, Err(error)),
            }
        }
    }
    // Consumers come first, while the partitions have equal lengths.
    for phase in [Phase::Consume, Phase::Write] {
        for round in 0..plan.rounds_max() {
            for target in in_turn(round, &mut targets) {
                let mut due = phase.runs(target.topic.run);
                due.retain(|run| runs.contains(run) && report.needs_round(run, round, plan.rounds));
                if due.is_empty() || report.failures.contains(&target.topic.run) {
                    continue;
                }
                if let Err(error) = target.round(phase, &due, plan.length, report).await {
                    report.add(&target.topic.run, Err(error));
                }
            }
        }
    }
}

/// Runs the load that writes the topic, with librdkafka.
pub(super) async fn write(topic: &Topic, length: Duration) -> Result<Figures> {
    let load = match topic.run.load {
        Load::Delivery => load::deliver,
        _ => load::produce,
    };
    topic.spawn(move |topic| load(topic, length)).await
}

impl Phase {
    /// Returns the runs that this phase can measure on the topic of `writing`.
    fn runs(self, writing: Run) -> Vec<Run> {
        match (self, writing.load) {
            (Self::Consume, Load::Produce) => [Load::ConsumeNew, Load::ConsumeOld]
                .map(|load| writing.with_load(load))
                .to_vec(),
            (Self::Consume, _) => Vec::new(),
            (Self::Write, _) => vec![writing],
        }
    }
}

impl<'a> Target<'a> {
    async fn prepare(
        cluster: &'a Cluster,
        topic: &'a Topic,
        programs: &Programs,
        plan: &Plan,
    ) -> Result<Self> {
        let client = if topic.run.load.needs_java() {
            Some(java::warm_up(cluster, topic, &programs.path(Kind::Kafka)?, plan).await?)
        } else {
            topic.spawn(load::prime).await.map(|()| None)?
        };
        cluster.settle().await?;
        Ok(Self {
            cluster,
            topic,
            client,
        })
    }

    /// Measures one round. Ends with an idle cluster, which does not disturb any later round.
    async fn round(
        &mut self,
        phase: Phase,
        runs: &[Run],
        length: Duration,
        report: &mut Report,
    ) -> Result<()> {
        match phase {
            Phase::Consume => self.consume(runs, report).await?,
            Phase::Write => report.add(&self.topic.run, Ok(self.write(length).await?)),
        }
        self.cluster.settle().await
    }

    async fn consume(&self, runs: &[Run], report: &mut Report) -> Result<()> {
        let offsets = self.topic.spawn(load::fill).await?;
        self.cluster.settle().await?;
        for run in runs {
            if run.load == Load::ConsumeOld {
                disk::evict(self.cluster.dir())?;
            }
            let offsets = offsets.clone();
            let consumed = self.topic.spawn(|topic| load::consume(topic, offsets));
            report.add(run, consumed.await);
        }
        Ok(())
    }

    async fn write(&mut self, length: Duration) -> Result<Figures> {
        let Some(client) = self.client.take() else {
            return write(self.topic, length).await;
        };
        let (client, figures) = java::round(self.cluster, self.topic, client, length).await?;
        self.client = Some(client);
        Ok(figures)
    }
}
