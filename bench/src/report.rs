//! Collects the results, and pairs Hark's with those of its peers.

pub(crate) mod builds;
pub(crate) mod chart;
mod fan_out;
pub(crate) mod table;

use std::io::Write as _;
use std::iter::once;
use std::sync::LazyLock;
use std::time::Instant;

use anyhow::Result;
use hark_beside::Summary;

use crate::builds::{Build, Unsupported};
use crate::figure::{self, Figures, Metric};
use crate::run::{Kind, Load, Peer, Run};

/// A run whose results differ by more than this share of their median gets extra rounds.
const RANGE_MAX: f64 = 0.3;
pub(crate) const EXTRA_ROUNDS: u32 = 2;
const SLOW_CONSUMERS_MIN: u32 = 10_000;

#[derive(Debug, Default)]
pub(crate) struct Report {
    /// One entry for each round. That of a failed round is empty, so that the later ones stay paired.
    samples: Vec<(Run, Figures)>,
    pub failures: Vec<Run>,
    unsupported: Vec<Run>,
    /// The bytes per second that the disk can sync.
    pub disk_limit: Option<f64>,
}

/// One metric under one load, for Hark and for its peer.
#[derive(Debug, Clone, Copy)]
struct Row {
    /// Hark's run, or the peer's if Hark was not measured.
    run: Run,
    metric: Metric,
    peer: Peer,
    /// Whether the peer has timed out, so that its figures cover only a part of the load.
    is_partial: bool,
}

impl Report {
    /// Adds the outcome of one round, and prints it on standard error.
    pub(crate) fn add(&mut self, run: &Run, outcome: Result<Figures>) {
        match outcome {
            Ok(figures) => {
                note(&format!("{run}: {}", figure::list(&figures)));
                self.samples.push((*run, figures));
            }
            Err(error) if error.is::<Unsupported>() => {
                note(&format!("{run}: {error}"));
                self.unsupported.push(*run);
            }
            Err(error) => {
                note(&format!("{run}: failed: {error:#}"));
                self.samples.push((*run, Figures::new()));
                self.failures.push(*run);
            }
        }
    }

    /// Returns true if a run needs the round with this index: a planned one, or an extra one because its results differ.
    /// An MQTT run that has timed out is not repeated.
    pub(crate) fn needs_round(&self, run: &Run, round: u32, planned: u32) -> bool {
        if self.unsupported.contains(run) || run.load.is_mqtt() && self.has_timed_out(run) {
            return false;
        }
        // Mosquitto's next save lies beyond these long runs, so every round finds no writes.
        if run.kind == Kind::Mosquitto && matches!(run.load, Load::MqttTrickle | Load::MqttLinger) {
            return round == 0;
        }

        let headline = match run.load {
            Load::FanOut if is_slow_to_subscribe(run) => None,
            // A round that times out is long, and its figures cover only a part of the deliveries.
            Load::FanOut => match self.summary(*run, Metric::Undelivered) {
                Some(undelivered) if undelivered.total > 0.0 => None,
                _ => Some(&Metric::ServerCpu),
            },
            load => headlines(load).first(),
        };
        let spread = headline.and_then(|metric| self.summary(*run, *metric)?.spread);
        round < planned || round < planned + EXTRA_ROUNDS && spread > Some(RANGE_MAX / 2.0)
    }

    fn has_timed_out(&self, run: &Run) -> bool {
        let samples = self.samples.iter().filter(|(other, _)| other == run);
        let mut figures = samples.flat_map(|(_, figures)| figures);
        figures.any(|(metric, _)| metric.is_timeout())
    }

    /// Returns each attempted run once, in order.
    fn runs(&self) -> Vec<Run> {
        let measured = self.samples.iter().map(|(run, _)| run);
        let all = measured.chain(&self.failures).chain(&self.unsupported);
        let mut runs = Vec::from_iter(all.copied());
        runs.sort_unstable();
        runs.dedup();
        runs
    }

    fn rows(&self, peer: Peer) -> Vec<Row> {
        let mut runs = self.runs();
        runs.retain(|run| run.kind.belongs_to(peer) && run.load.belongs_to(peer));
        let compares_builds = runs.iter().any(|run| run.build != Build::Main);
        // The table of NATS already has the rows that Hark shares with RabbitMQ.
        let needs_peer = compares_builds || peer == Peer::RabbitMq;
        if needs_peer && runs.iter().all(|run| run.kind.is_hark()) {
            return Vec::new();
        }
        runs.retain(|run| run.build == Build::Main);
        // Hark sorts before its peers, whose runs then merge into its row.
        runs.dedup_by(|next, kept| !next.kind.is_hark() && next.with_kind(kept.kind) == *kept);
        let rows = |run: Run| {
            let is_partial = self.has_timed_out(&run.with_kind(peer.kind()));
            headlines(run.load).iter().map(move |&metric| Row {
                run,
                metric,
                peer,
                is_partial,
            })
        };
        runs.into_iter().flat_map(rows).collect()
    }

    /// Returns the value of a metric in each round.
    fn series(&self, run: Run, metric: Metric) -> Vec<Option<f64>> {
        let samples = self.samples.iter().filter(|(other, _)| *other == run);
        let found = samples.map(|(_, figures)| figures.iter().find(|(other, _)| *other == metric));
        found.map(|it| it.map(|(_, value)| *value)).collect()
    }

    fn summary(&self, run: Run, metric: Metric) -> Option<Summary> {
        Summary::of(self.series(run, metric).into_iter().flatten().collect())
    }

    /// Returns the payload that all replicas of a bulk run store per second, as a share of the disk's limit.
    fn disk_share(&self, run: Run) -> Option<f64> {
        let limit = self.disk_limit.filter(|_| run.load.is_bulk())?;
        let rate = self.summary(run, Metric::Rate)?.median;
        Some(rate * f64::from(run.size) * f64::from(run.nodes) / limit)
    }

    /// Returns Hark's median divided by that of `peer`.
    fn ratio(&self, row: Row, peer: Kind) -> Option<f64> {
        let hark = self.summary(row.hark()?, row.metric)?;
        let peer = self.summary(row.run.with_kind(peer), row.metric)?;
        Some(hark.median / peer.median).filter(|ratio| ratio.is_normal())
    }
}

impl Row {
    fn hark(self) -> Option<Run> {
        self.run.kind.is_hark().then_some(self.run)
    }

    /// Returns the runs of Hark and of the peer's kinds, in the order of their columns.
    fn runs(self) -> impl Iterator<Item = Option<Run>> {
        let peers = self.peer.kinds().iter();
        once(self.hark()).chain(peers.map(move |&kind| Some(self.run.with_kind(kind))))
    }

    fn label(self) -> String {
        label(self.run, self.metric)
    }
}

/// Returns whether a JetStream cluster must create so many consumers that a round takes over a minute.
fn is_slow_to_subscribe(run: &Run) -> bool {
    let is_jetstream = matches!(run.kind, Kind::Nats | Kind::NatsSynced);
    is_jetstream && run.nodes > 1 && run.fan_out.subscribers >= SLOW_CONSUMERS_MIN
}

fn label(run: Run, metric: Metric) -> String {
    let protocol = match run.kind {
        Kind::Hark => " (HTTP)",
        Kind::HarkSocket => " (WebSocket)",
        Kind::HarkGrpc => " (gRPC)",
        _ => "",
    };
    match (run.load, metric) {
        (Load::Servers, metric) => metric.name().to_owned(),
        (_, Metric::Rate) => run.workload() + protocol,
        (_, metric) => format!("{}{protocol}: {}", run.workload(), metric.name()),
    }
}

/// Returns the metrics that get a row and a ratio.
const fn headlines(load: Load) -> &'static [Metric] {
    match load {
        Load::Delivery | Load::Beside => &[Metric::P50, Metric::P99],
        // Fan-out has a table of its own.
        Load::FanOut => &[],
        Load::MqttRetained => &[Metric::ServerCpu],
        Load::MqttTrickle | Load::MqttLinger => &[Metric::DiskWrites],
        Load::Crash => &[Metric::Outage],
        Load::Readers => &[Metric::Rate, Metric::PeakMemory],
        Load::Servers => &[Metric::Start, Metric::IdleMemory, Metric::PeakMemory],
        _ => &[Metric::Rate],
    }
}

/// Prints a progress message, with the seconds since the first one.
pub(crate) fn note(text: &str) {
    static BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);
    let seconds = BEGAN.elapsed().as_secs_f64();
    // Progress messages are optional, so ignore write errors.
    drop(writeln!(std::io::stderr(), "[{seconds:6.1}] {text}"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::FanOut;

    #[test]
    fn only_a_run_whose_rounds_differ_gets_extra_ones() {
        let run = Run::servers(Kind::Kafka, 1).with_load(Load::Produce);
        for (rates, expected) in [([90.0, 100.0, 115.0], 3), ([80.0, 100.0, 115.0], 5)] {
            let report = Report {
                samples: rates.map(|rate| (run, vec![(Metric::Rate, rate)])).into(),
                ..Report::default()
            };
            let rounds = (0..9).filter(|round| report.needs_round(&run, *round, 3));
            assert_eq!(rounds.count(), expected);
        }
    }

    #[test]
    fn the_longest_runs_of_peers_get_fewer_rounds() {
        for (kind, nodes, load, expected) in [
            (Kind::Nats, 3, Load::FanOut, 3),
            (Kind::Nats, 1, Load::FanOut, 5),
            (Kind::Hark, 3, Load::FanOut, 5),
            (Kind::Mosquitto, 1, Load::MqttTrickle, 1),
            (Kind::HarkMqtt, 1, Load::MqttTrickle, 5),
        ] {
            let run = Run {
                fan_out: FanOut {
                    subscribers: 10_000,
                    rate: 1,
                },
                ..Run::servers(kind, nodes).with_load(load)
            };
            let figures = |value| vec![(Metric::ServerCpu, value), (Metric::DiskWrites, value)];
            let report = Report {
                samples: [1.0, 2.0].map(|value| (run, figures(value))).into(),
                ..Report::default()
            };
            let rounds = (0..9).filter(|round| report.needs_round(&run, *round, 3));
            assert_eq!(rounds.count(), expected, "{run}");
        }
    }
}
