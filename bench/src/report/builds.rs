//! Formats the comparison of Hark's builds as one Markdown table for each two of them.

use hark_beside::{PAIRS_MIN, Ratio};

use super::table::headline;
use super::{Report, headlines, label};
use crate::builds::Build;
use crate::figure::{Metric, number};
use crate::run::{Kind, Load, Run};

/// Divides each build by every one before it in `builds`.
pub(crate) fn markdown(report: &Report, builds: &[Build]) -> String {
    let mut runs = report.runs();
    runs.retain(|run| run.kind.is_hark() && run.build == Build::Main);
    let mut text = String::new();
    for (index, &new) in builds.iter().enumerate().rev() {
        for &old in builds.iter().take(index) {
            text += &head(new, old);
            for run in &runs {
                let pair = [new, old].map(|build| run.with_build(build));
                text.extend(metrics(run.load).iter().map(|it| line(report, pair, *it)));
            }
        }
    }
    text
}

fn head(new: Build, old: Build) -> String {
    format!(
        "\n## {new} ÷ {old}\n\n\
         A ratio is the median of the rounds' ratios, with its 95% confidence interval. It is bold if that excludes 1.\n\
         Fewer than {PAIRS_MIN} rounds give only a range, and nothing is bold.\n\n\
         | nodes | load | {new} | {old} | ratio | servers, µs | ratio | written ÷ payload |\n\
         |---|---|--:|--:|--:|---|--:|---|\n"
    )
}

const fn metrics(load: Load) -> &'static [Metric] {
    match load {
        Load::FanOut => &[Metric::P50, Metric::P99],
        load => headlines(load),
    }
}

/// Formats one metric of two builds. The first line of a load also has its costs.
fn line(report: &Report, pair: [Run; 2], metric: Metric) -> String {
    let [run, _] = pair;
    let protocol = match (run.kind, run.load) {
        (Kind::HarkKafka, load) if Kind::Hark.supports(load) && load != Load::Servers => " (Kafka)",
        _ => "",
    };
    let mut cells = vec![run.nodes.to_string(), label(run, metric) + protocol];
    cells.extend(pair.map(|run| headline(report, run, metric)));
    cells.push(ratio(report, pair, metric));
    cells.extend(if metrics(run.load).first() == Some(&metric) {
        [
            medians(report, pair, Metric::ServerCpu),
            ratio(report, pair, Metric::ServerCpu),
            medians(report, pair, Metric::WriteAmplification),
        ]
    } else {
        Default::default()
    });
    format!("| {} |\n", cells.join(" | "))
}

fn medians(report: &Report, pair: [Run; 2], metric: Metric) -> String {
    match pair.map(|run| report.summary(run, metric)) {
        [Some(new), Some(old)] => format!("{} / {}", number(new.median), number(old.median)),
        _ => String::new(),
    }
}

fn ratio(report: &Report, pair: [Run; 2], metric: Metric) -> String {
    let [new, old] = pair.map(|run| report.series(run, metric));
    let Some(ratio) = Ratio::of(&new, &old) else {
        return String::new();
    };
    let [median, low, high] = [ratio.median, ratio.low, ratio.high].map(number);
    match (ratio.pairs, ratio.is_significant()) {
        (1, _) => median,
        (_, true) => format!("**{median}** ({low} to {high})"),
        (_, false) => format!("{median} ({low} to {high})"),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use anyhow::anyhow;

    use super::{Build, Kind, Load, Metric, Report, Run, markdown};
    use crate::builds::Unsupported;

    #[test]
    fn each_two_builds_get_a_table_of_paired_ratios() {
        let [oldest, old] =
            ["builds/b2b32d0/hark", "bin/old"].map(|it| Build::Other(Path::new(it)));
        let run = Run::servers(Kind::HarkKafka, 1).with_load(Load::Share);
        let figures = |rate| Ok(vec![(Metric::Rate, rate), (Metric::ServerCpu, 3.0)]);
        let mut report = Report::default();
        report.add(&run, figures(400.0));
        report.add(&run.with_build(old), Err(anyhow!("timeout")));
        report.add(&run.with_build(oldest), Err(Unsupported.into()));
        for rate in [100.0, 200.0, 200.0, 200.0, 200.0, 300.0] {
            report.add(&run, figures(2.0 * rate));
            report.add(&run.with_build(old), figures(rate));
        }
        let text = markdown(&report, &[oldest, old, Build::Main]);
        for expected in [
            "## Hark ÷ b2b32d0\n",
            "## Hark ÷ old\n",
            "## old ÷ b2b32d0\n",
            "| 400/s ±50% | not in this build |  |  |  |  |\n",
            "| 400/s ±50% | 200/s ±50% (1 failed) | **2.00** (2.00 to 2.00) | 3.00 / 3.00 | 1.00 (1.00 to 1.00) |  |\n",
        ] {
            assert!(text.contains(expected), "{text}");
        }
        assert_eq!(report.failures, [run.with_build(old)]);
    }
}
