//! Formats the results as one Markdown table for each peer, and one for fan-out.

use super::{Report, Row, fan_out};
use crate::builds::Unsupported;
use crate::figure::{Metric, number};
use crate::run::{Peer, Run};

const LEGEND: &str = "\
Figures are medians of the rounds, ± half their range, or with the range if it is wider than twice the median.
Rates are messages per second, or deliveries for MQTT. A ratio above 1 favours Hark for
rates, and one below 1 for times and memory. The last four columns list the systems in the same order: the latency of an
acknowledgement or take (for MQTT, until the last delivery), and the processor time per message. Processor time and memory are summed over all nodes.
Kafka's processor time excludes JIT compilation; a cell shows its share of all processor time if that is 20% or more.
A share of the disk is the payload of all replicas divided by the disk's limit. A system that does not sync can exceed 100%.
";
const COMPILER_PERCENT_SHOWN: f64 = 20.0;
const MQTT_FAULTS: [Metric; 3] = [
    Metric::Unacknowledged,
    Metric::Undelivered,
    Metric::Duplicates,
];
const DETAILS: [Metric; 4] = [
    Metric::P50,
    Metric::P99,
    Metric::ServerCpu,
    Metric::ClientCpu,
];

pub(crate) fn markdown(report: &Report) -> String {
    let mut text = LEGEND.to_owned();
    for peer in Peer::ALL {
        let rows = report.rows(peer);
        if !rows.is_empty() {
            text += &head(peer);
            text.extend(rows.into_iter().map(|row| line(report, row)));
        }
    }
    text + &fan_out::markdown(report)
}

fn head(peer: Peer) -> String {
    let kinds = peer.kinds();
    let mut figures = vec!["Hark".to_owned()];
    figures.extend(kinds.iter().map(ToString::to_string));
    figures.extend(kinds.iter().map(|kind| format!("Hark ÷ {kind}")));
    let details = DETAILS.map(|metric| format!("{},{}", metric.name(), metric.unit()));
    format!(
        "\n## Compared with {}\n\n\
         | nodes | load | {} | {} |\n\
         |---|---|{}---|---|---|---|\n",
        peer.kind(),
        figures.join(" | "),
        details.join(" | "),
        "--:|".repeat(figures.len())
    )
}

fn line(report: &Report, row: Row) -> String {
    let mut cells = vec![row.run.nodes.to_string(), row.label()];
    cells.extend(
        row.runs()
            .map(|run| run.map_or_else(String::new, |run| headline(report, run, row.metric))),
    );
    cells.extend(row.peer.kinds().iter().map(|&kind| {
        let ratio = report.ratio(row, kind);
        ratio.map_or_else(String::new, |ratio| format!("**{}**", number(ratio)))
    }));
    cells.extend(DETAILS.map(|metric| match (row.metric, metric) {
        (Metric::Rate, _) | (Metric::P50, Metric::ServerCpu | Metric::ClientCpu) => {
            detail(report, row, metric)
        }
        _ => String::new(),
    }));
    format!("| {} |\n", cells.join(" | "))
}

/// Returns the parts of a cell: none without a sample, and no spread for a single round.
pub(super) fn median_and_spread(report: &Report, run: Run, metric: Metric) -> Vec<String> {
    let mut parts = Vec::new();
    if let Some(summary) = report.summary(run, metric) {
        parts.push(metric.format(summary.median));
        parts.extend(summary.spread.map(|spread| {
            if spread < 1.0 {
                format!("±{:.0}%", spread * 100.0)
            } else {
                format!(
                    "({} to {})",
                    number(summary.lowest),
                    number(summary.highest)
                )
            }
        }));
    }
    parts
}

pub(super) fn headline(report: &Report, run: Run, metric: Metric) -> String {
    if report.unsupported.contains(&run) {
        return Unsupported.to_string();
    }
    let mut parts = median_and_spread(report, run, metric);
    if let (Metric::Outage, Some(lost)) = (metric, report.summary(run, Metric::Lost)) {
        parts.push(format!("({} lost)", lost.total));
    }
    for fault in MQTT_FAULTS {
        if let Some(count) = report.summary(run, fault).filter(|it| it.total > 0.0) {
            parts.push(format!("({} {})", count.total, fault.name()));
        }
    }
    if let Some(timeout) = report.summary(run, Metric::SetupTimeout) {
        parts.push(format!("(set-up timed out after {} s)", timeout.median));
    }
    if let (Metric::P50, Some(rate)) = (metric, report.summary(run, Metric::Background)) {
        parts.push(format!("(at {:.0} MB/s)", rate.median));
    }
    if let (Metric::Rate, Some(share)) = (metric, report.disk_share(run)) {
        parts.push(format!("({:.0}% of the disk)", share * 100.0));
    }
    let compiler = report.summary(run, Metric::Compiler);
    if let Some(share) = compiler.filter(|it| it.median >= COMPILER_PERCENT_SHOWN) {
        parts.push(format!("(JIT {:.0}%)", share.median));
    }
    match report.failures.iter().filter(|it| **it == run).count() {
        0 => {}
        failures => parts.push(format!("({failures} failed)")),
    }
    parts.join(" ")
}

fn detail(report: &Report, row: Row, metric: Metric) -> String {
    let summaries = row.runs().map(|run| report.summary(run?, metric));
    let texts = summaries.map(|it| it.map_or_else(|| "–".to_owned(), |it| number(it.median)));
    Vec::from_iter(texts)
        .join(" / ")
        .trim_end_matches(['–', '/', ' '])
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::{Metric, Report, Run, markdown};
    use crate::run::{Kind, Load};

    #[test]
    fn systems_share_a_row_with_ratio_spread_and_failures() {
        let run = |kind| Run::servers(kind, 1).with_load(Load::Produce);
        let sample = |(kind, rate)| (run(kind), vec![(Metric::Rate, rate), (Metric::P50, 1.0)]);
        let samples = [
            (Kind::Kafka, 400.0),
            (Kind::HarkKafka, 180.0),
            (Kind::HarkKafka, 220.0),
        ];
        let report = Report {
            samples: samples.map(sample).into(),
            failures: vec![run(Kind::KafkaSynced)],
            ..Report::default()
        };
        let text = markdown(&report);
        let expected = "---|\n| 1 | produce, 100 B, 1 partition | 200/s ±10% | 400/s | (1 failed) | **0.50** |  \
                        | 1.00 / 1.00 |  |  |  |\n";
        assert!(text.ends_with(expected), "{text}");
    }

    #[test]
    fn each_peer_that_syncs_gets_a_ratio() {
        let sample = |(kind, rate)| {
            let run = Run::servers(kind, 1).with_load(Load::Singles);
            (run, vec![(Metric::Rate, rate)])
        };
        let samples = [
            (Kind::Hark, 200.0),
            (Kind::Nats, 400.0),
            (Kind::NatsSynced, 100.0),
            (Kind::RabbitMq, 160.0),
        ];
        let report = Report {
            samples: samples.map(sample).into(),
            ..Report::default()
        };
        let text = markdown(&report);
        for expected in [
            "| Hark | NATS | NATS, synced | Hark ÷ NATS | Hark ÷ NATS, synced |",
            "(HTTP) | 200/s | 400/s | 100/s | **0.50** | **2.00** |",
            "| Hark | RabbitMQ | Hark ÷ RabbitMQ |",
            "(HTTP) | 200/s | 160/s | **1.25** |",
        ] {
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn only_bulk_rows_show_the_share_of_the_disk_that_all_replicas_use() {
        let run = |load| Run::servers(Kind::Hark, 3).with_load(load);
        let sample = |load| (run(load), vec![(Metric::Rate, 200.0)]);
        let report = Report {
            samples: [Load::Batches, Load::Singles].map(sample).into(),
            disk_limit: Some(100_000.0),
            ..Report::default()
        };
        let text = markdown(&report);
        for expected in [
            "| batches, 100 B (HTTP) | 200/s (60% of the disk) |",
            "| single messages, 100 B (HTTP) | 200/s |",
        ] {
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn mqtt_is_compared_with_two_peers_and_shows_their_timeouts() {
        let run = |kind| Run::servers(kind, 1).with_load(Load::MqttFanIn);
        let partial = vec![(Metric::Rate, 100.0), (Metric::Undelivered, 7.0)];
        let report = Report {
            samples: vec![
                (run(Kind::HarkMqtt), vec![(Metric::Rate, 200.0)]),
                (run(Kind::Nats), vec![(Metric::SetupTimeout, 60.0)]),
                (run(Kind::Mosquitto), partial),
            ],
            ..Report::default()
        };
        let text = markdown(&report);
        for expected in [
            "| 200/s | (set-up timed out after 60 s) |  |  |  |  |  |  |  |\n",
            "| Hark | Mosquitto | Hark ÷ Mosquitto |",
            "| 200/s | 100/s (7 undelivered) | **2.00** |  |  |  |  |\n",
        ] {
            assert!(text.contains(expected), "{text}");
        }
        let kinds = [Kind::HarkMqtt, Kind::Nats, Kind::Mosquitto];
        let is_repeated = kinds.map(|kind| report.needs_round(&run(kind), 1, 3));
        assert_eq!(is_repeated, [true, false, false]);
    }
}
