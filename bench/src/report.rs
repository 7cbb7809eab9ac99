//! Formats the results as Markdown tables.

use std::fmt::Write as _;

use hdrhistogram::Histogram;

use crate::measure::Sample;
use crate::plan::{Load, Run};

/// The samples of every run, in the order of the plan.
#[derive(Debug, Default)]
pub(crate) struct Report {
    rows: Vec<Row>,
}

#[derive(Debug)]
struct Row {
    run: Run,
    samples: Vec<Sample>,
    failures: usize,
}

impl Report {
    /// Adds one round's sample.
    pub(crate) fn add(&mut self, run: &Run, sample: Sample) {
        self.row(run).samples.push(sample);
    }

    pub(crate) fn add_failure(&mut self, run: &Run) {
        self.row(run).failures += 1;
    }

    /// Renders one table per workload and cluster size.
    pub(crate) fn markdown(&self) -> String {
        let mut text = String::from(
            "Throughput is the median of the rounds with the lowest and the highest. Processor time is that of all \
             servers\nand of the clients, for each message. Times are milliseconds over all rounds.\n",
        );
        let same = |a: &Row, b: &Row| (a.run.nodes, a.run.load) == (b.run.nodes, b.run.load);
        for rows in self.rows.chunk_by(same) {
            if let Some(first) = rows.first() {
                text += &head(&first.run);
            }
            for row in rows {
                text += &row.markdown();
            }
        }
        text
    }

    fn row(&mut self, run: &Run) -> &mut Row {
        let found = self.rows.iter().position(|row| row.run == *run);
        let index = found.unwrap_or_else(|| {
            self.rows.push(Row {
                run: run.clone(),
                samples: Vec::new(),
                failures: 0,
            });
            self.rows.len() - 1
        });
        #[expect(clippy::indexing_slicing, reason = "found or just made")]
        &mut self.rows[index]
    }
}

impl Row {
    fn markdown(&self) -> String {
        let Run {
            size,
            partitions,
            kind,
            load,
            ..
        } = &self.run;
        let mut text = format!("| {size} B | {partitions} | {kind} |");
        if self.samples.is_empty() {
            return text + " failed |\n";
        }
        let rates = self.all(|sample| sample.messages_per_second);
        let (servers, client) = (
            self.all(|sample| sample.servers_us),
            self.all(|sample| sample.client_us),
        );
        let mut times = Histogram::<u64>::new(3).ok();
        for sample in &self.samples {
            times = times.and_then(|mut times| times.add(&sample.times).ok().map(|()| times));
        }
        let millis = |quantile| {
            let micros = times
                .as_ref()
                .map_or(0, |it| it.value_at_quantile(quantile));
            micros as f64 / 1000.0
        };
        // Writing to a `String` cannot fail.
        let _ = write!(
            text,
            " {:.0} ({:.0} to {:.0}) | {:.1} | {:.1} | {:.2} | {:.2} | {:.2} |",
            median(&rates),
            rates.first().unwrap_or(&0.0),
            rates.last().unwrap_or(&0.0),
            median(&servers),
            median(&client),
            millis(0.5),
            millis(0.99),
            millis(0.999),
        );
        if *load == Load::Beside {
            let rates = self.all(|sample| sample.beside.unwrap_or_default() / 1e6);
            let _ = write!(text, " {:.1} |", median(&rates));
        }
        if load.is_queue() {
            let backlogs = self.all(|sample| sample.backlog.unwrap_or_default() as f64);
            let _ = write!(text, " {:.0} |", median(&backlogs));
        }
        if *load == Load::Crash {
            let crashes = self.samples.iter().filter_map(|sample| sample.crash);
            let lost: usize = crashes.clone().map(|crash| crash.lost).sum();
            let mut silences: Vec<f64> = crashes.map(|it| it.silence.as_secs_f64()).collect();
            silences.sort_by(f64::total_cmp);
            let longest = silences.last().unwrap_or(&0.0);
            let _ = write!(text, " {:.2} ({longest:.2}) | {lost} |", median(&silences));
        }
        if self.failures > 0 {
            let _ = write!(text, " {} rounds failed |", self.failures);
        }
        text + "\n"
    }

    /// Returns one metric from all samples, sorted.
    fn all(&self, figure: impl Fn(&Sample) -> f64) -> Vec<f64> {
        let mut all: Vec<f64> = self.samples.iter().map(figure).collect();
        all.sort_by(f64::total_cmp);
        all
    }
}

fn head(run: &Run) -> String {
    let nodes = match run.nodes {
        1 => "One node".to_owned(),
        nodes => format!("{nodes} nodes"),
    };
    let (more, line) = match run.load {
        Load::Crash => (" silence, s (longest) | lost |", "---|---|"),
        Load::Beside => (" beside it, MB/s |", "---|"),
        Load::Queue | Load::QueueSingles => (" backlog |", "---|"),
        _ => ("", ""),
    };
    format!(
        "\n### {nodes}: {}\n\n\
         | message | partitions | system | messages/s | servers, µs | client, µs | p50 | p99 | p99.9 |{more}\n\
         |---|---|---|---|---|---|---|---|---|{line}\n",
        run.load
    )
}

fn median(sorted: &[f64]) -> f64 {
    let middle = |n: usize| sorted.get(n / 2).copied().unwrap_or_default();
    f64::midpoint(middle(sorted.len().saturating_sub(1)), middle(sorted.len()))
}

#[cfg(test)]
mod tests {
    use super::median;

    #[test]
    fn the_median_of_an_even_number_lies_between_two() {
        for (sorted, expected) in [
            (&[2.0][..], 2.0),
            (&[1.0, 2.0], 1.5),
            (&[1.0, 2.0, 9.0], 2.0),
        ] {
            assert!((median(sorted) - expected).abs() < f64::EPSILON);
        }
    }
}
