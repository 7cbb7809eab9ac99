//! Formats the fan-out results as a Markdown table with a row for each system.

use super::Report;
use super::table::median_and_spread;
use crate::figure::{Metric, number};
use crate::run::{Kind, Load, Run};

const HEAD: &str = "
## Fan-out

Processor time is per delivery. Latency counts from the time at which a message was due. Faults are summed over the rounds.

| nodes | load | system | servers | p50 | p99 | client | deliveries | check |
|---|---|---|--:|--:|--:|--:|--:|---|
";
const COLUMNS: [Metric; 5] = [
    Metric::ServerCpu,
    Metric::P50,
    Metric::P99,
    Metric::ClientCpu,
    Metric::Rate,
];
const FAULTS: [Metric; 4] = [
    Metric::Lost,
    Metric::OutOfOrder,
    Metric::Undelivered,
    Metric::Disconnected,
];
/// A system that needs longer than this after the end of the schedule did not sustain the rate.
const CATCH_UP_SECONDS_SHOWN: f64 = 0.5;

pub(super) fn markdown(report: &Report) -> String {
    let mut runs = report.runs();
    runs.retain(|run| run.load == Load::FanOut);
    if runs.is_empty() {
        return String::new();
    }
    HEAD.to_owned() + &String::from_iter(runs.into_iter().map(|run| line(report, run)))
}

fn line(report: &Report, run: Run) -> String {
    let system = match run.kind {
        Kind::Hark => "Hark, server-sent events".to_owned(),
        Kind::Nats => "NATS, JetStream".to_owned(),
        kind => kind.to_string(),
    };
    let mut cells = vec![
        run.nodes.to_string(),
        run.workload(),
        system + &run.build_suffix(),
    ];
    cells.extend(COLUMNS.map(|metric| median_and_spread(report, run, metric).join(" ")));
    cells.push(verdict(report, run));
    format!("| {} |\n", cells.join(" | "))
}

fn verdict(report: &Report, run: Run) -> String {
    let mut parts = Vec::new();
    for metric in FAULTS {
        if let Some(fault) = report.summary(run, metric).filter(|it| it.total > 0.0) {
            parts.push(format!("**{} {}**", fault.total, metric.name()));
        }
    }
    match report.failures.iter().filter(|it| **it == run).count() {
        0 => {}
        failures => parts.push(format!("**{failures} failed**")),
    }
    if parts.is_empty() {
        parts.push("all once, in order".to_owned());
    }
    let catch_up = report.summary(run, Metric::CatchUp);
    if let Some(late) = catch_up.filter(|it| it.highest > CATCH_UP_SECONDS_SHOWN) {
        parts.push(format!("**fell {} s behind**", number(late.highest)));
    }
    parts.join("; ")
}

#[cfg(test)]
mod tests {
    use super::{Kind, Load, Metric, Report, Run, markdown};
    use crate::run::FanOut;

    #[test]
    fn a_row_names_its_faults() {
        let run = |kind| Run {
            fan_out: FanOut {
                subscribers: 1000,
                rate: 10,
            },
            ..Run::servers(kind, 1).with_load(Load::FanOut)
        };
        let healthy = vec![(Metric::ServerCpu, 2.0), (Metric::Lost, 0.0)];
        let overloaded = vec![(Metric::Undelivered, 7.0), (Metric::CatchUp, 20.0)];
        let report = Report {
            samples: vec![(run(Kind::Nats), overloaded), (run(Kind::Hark), healthy)],
            failures: vec![run(Kind::NatsCore)],
            ..Report::default()
        };
        let text = markdown(&report).replace("| 1 | fan-out, 100 B, 10/s to 1000 subscribers ", "");
        let expected = "---|\n\
            | Hark, server-sent events | 2.00 µs |  |  |  |  | all once, in order |\n\
            | NATS, core |  |  |  |  |  | **1 failed** |\n\
            | NATS, JetStream |  |  |  |  |  | **7 undelivered**; **fell 20.0 s behind** |\n";
        assert!(text.ends_with(expected), "{text}");
    }
}
