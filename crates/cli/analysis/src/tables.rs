//! The report's text and tables, shared by the terminal and HTML output.

use sorted::{Order as _, SortedMap};

use crate::delivery::DeliveryReport;
use crate::latency::Percentiles;
use crate::report::{Report, Verdict};
use crate::timeline::Point;

/// Maximum width of the throughput sparkline, in characters.
const SPARKS_MAX: usize = 60;
const SPARKS: &str = "·▁▂▃▄▅▆▇█";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Section {
    pub title: String,
    pub header: Vec<&'static str>,
    /// Cells may contain arbitrary text from published messages, so they must be escaped.
    pub rows: Vec<Vec<String>>,
}

impl Report {
    pub fn headline(&self) -> String {
        match self.verdict {
            Verdict::Correct => "Correct: no message is missing, duplicated, reordered or corrupted.".to_owned(),
            Verdict::Partial => format!("Partly checked: no error was found, but {}.", self.unchecked.join("; ")),
            Verdict::Unchecked => "Not checked: the logs have no receiver that ended in order and had to get a message of their senders.".to_owned(),
            Verdict::Wrong => format!("WRONG: {}.", self.wrongs().join(", ")),
        }
    }

    fn wrongs(&self) -> Vec<String> {
        let wrong = || self.deliveries.iter().filter(|it| !it.correct);
        let sum = |of: fn(&DeliveryReport) -> u64| wrong().map(of).fold(0, u64::saturating_add);
        let corrupted = self.receivers.iter().map(|it| it.corrupted);
        let counts = [
            (sum(|it| it.missing), "missing"),
            (sum(|it| it.duplicated), "duplicated"),
            (sum(|it| it.reordered), "reordered"),
            (sum(|it| it.never_sent), "delivered but never sent"),
            (corrupted.fold(0, u64::saturating_add), "corrupted"),
        ];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let counts = counts.map(|(count, what)| format!("{} {what}", grouped(count)));
        counts.chain(self.problems.iter().cloned()).collect()
    }

    pub fn summary(&self) -> Vec<(&'static str, String)> {
        let rate = format!(
            "{} messages, {} per second, {:.2} MiB/s",
            grouped(self.acknowledged),
            grouped(self.per_second.round() as u64),
            self.bytes_per_second / 1_048_576.0
        );
        let open = format!(
            "{} messages, perhaps published",
            grouped(self.unacknowledged)
        );

        let has_senders = !self.senders.is_empty();
        let rows = [
            ("duration", Some(seconds(self.duration_ms))),
            ("acknowledged", has_senders.then_some(rate)),
            (
                "not acknowledged",
                (self.unacknowledged > 0).then_some(open),
            ),
            ("to acknowledgement", self.acknowledgement_ms.map(spelled)),
            ("to delivery", self.delivery_ms.map(spelled)),
            (
                "without service",
                has_senders.then(|| self.unavailability()),
            ),
        ];
        rows.into_iter()
            .filter_map(|(name, text)| Some((name, text?)))
            .collect()
    }

    /// Returns a sparkline of acknowledged throughput, followed by the peak rate.
    pub fn sparkline(&self) -> Option<String> {
        let width = self.timeline.len().div_ceil(SPARKS_MAX).max(1);
        let mean = |steps: &[Point]| {
            let rates = steps.iter().map(|it| it.acknowledged_per_second);
            rates.sum::<f64>() / steps.len() as f64
        };
        let rates = Vec::from_iter(self.timeline.chunks(width).map(mean));
        let highest = rates.iter().copied().fold(0.0, f64::max);
        let bar = |rate: &f64| SPARKS.chars().nth((rate / highest * 8.0).ceil() as usize);
        let bars: String = rates.iter().filter_map(bar).collect();
        (highest > 0.0).then(|| format!("{bars} up to {} per second", grouped(highest as u64)))
    }

    /// Returns the non-empty tables, each limited to `rows_max` rows. Incorrect deliveries are listed first.
    pub fn sections(&self, rows_max: usize) -> Vec<Section> {
        let mut sections = vec![
            self.delivery_table(),
            self.fault_table(),
            self.outage_table(),
            self.sender_table(),
            self.receiver_table(),
            self.strange_table(),
            self.run_table(),
        ];
        sections.retain(|it| !it.rows.is_empty());
        for section in sections.iter_mut().filter(|it| it.rows.len() > rows_max) {
            section.title += &format!(", {rows_max} of {}", section.rows.len());
            section.rows.truncate(rows_max);
        }
        sections
    }

    fn unavailability(&self) -> String {
        let longest = self.outages.iter().map(|it| it.to_ms - it.from_ms).max();
        match longest {
            Some(longest) => format!(
                "{} in all, at longest {}",
                seconds(self.unavailable_ms),
                seconds(longest)
            ),
            None => "never".to_owned(),
        }
    }

    fn delivery_table(&self) -> Section {
        let mut deliveries = Vec::from_iter(&self.deliveries);
        deliveries.order_by_key(|it| (it.correct, it.is_checked));

        let header = [
            "sender",
            "receiver",
            "result",
            "received",
            "missing",
            "duplicated",
            "reordered",
        ];
        let labels = SortedMap::from_iter(self.receivers.iter().map(|it| (&it.name, &it.label)));

        section("Deliveries", header, deliveries, |it| {
            let result = match (it.correct, it.first_missing) {
                (true, _) if it.is_checked => "correct".to_owned(),
                (true, _) => "no gaps".to_owned(),
                (false, Some(first)) => {
                    format!("WRONG from p{} n{}", first.partition, first.number)
                }
                (false, None) if it.never_sent > 0 => {
                    format!("WRONG: {} never sent", grouped(it.never_sent))
                }
                (false, None) => "WRONG".to_owned(),
            };

            let [received, missing, duplicated, reordered] =
                [it.received, it.missing, it.duplicated, it.reordered].map(grouped);
            let sender = it.sender.clone();
            let receiver = labels
                .get(&it.receiver)
                .map_or(&it.receiver, |it| it)
                .clone();
            [
                sender, receiver, result, received, missing, duplicated, reordered,
            ]
        })
    }

    fn fault_table(&self) -> Section {
        let header = ["fault", "after", "without service"];
        section("Faults", header, &self.faults, |it| {
            let [after, unavailable] = [it.at_ms, it.unavailable_ms].map(seconds);
            [it.what.clone(), after, unavailable]
        })
    }

    fn outage_table(&self) -> Section {
        let header = ["from", "to", "length"];
        section("Times without service", header, &self.outages, |it| {
            [it.from_ms, it.to_ms, it.to_ms - it.from_ms].map(seconds)
        })
    }

    fn sender_table(&self) -> Section {
        let header = [
            "sender",
            "through",
            "acknowledged",
            "not acknowledged",
            "p50",
            "p99",
            "max",
        ];
        section("Senders", header, &self.senders, |it| {
            let [p50, p99, max] = cells(it.acknowledgement_ms);
            let [acknowledged, open] = [it.acknowledged, it.unacknowledged].map(grouped);
            let named = it.node_name.as_ref().map(|name| format!("node {name}"));
            let node = named.unwrap_or_else(|| it.node.clone());
            [it.name.clone(), node, acknowledged, open, p50, p99, max]
        })
    }

    fn receiver_table(&self) -> Section {
        let header = [
            "receiver",
            "received",
            "corrupted",
            "foreign",
            "p50",
            "p99",
            "max",
        ];
        section("Receivers", header, &self.receivers, |it| {
            let [p50, p99, max] = cells(it.delivery_ms);
            let [received, corrupted, foreign] =
                [it.received, it.corrupted, it.foreign].map(grouped);
            let label = it.label.clone();
            [label, received, corrupted, foreign, p50, p99, max]
        })
    }

    fn strange_table(&self) -> Section {
        let header = ["kind", "partition", "offset", "key", "message"];
        let title = "Examples of corrupted and foreign messages";
        section(title, header, &self.strange, |it| {
            let kind = if it.is_corrupted {
                "corrupted"
            } else {
                "foreign"
            };
            let partition = it.partition.to_string();
            let offset = it.offset.to_string();
            [kind, &partition, &offset, &it.key, &it.message].map(str::to_owned)
        })
    }

    fn run_table(&self) -> Section {
        let header = ["command", "topic", "setup", "log"];
        section("Runs", header, &self.runs, |it| {
            let log = it.log.clone() + if it.has_ended { "" } else { " (ends early)" };
            [it.command.clone(), it.topic.clone(), it.setup.clone(), log]
        })
    }
}

fn section<T, const N: usize>(
    title: &str,
    header: [&'static str; N],
    items: impl IntoIterator<Item = T>,
    row: impl Fn(T) -> [String; N],
) -> Section {
    Section {
        title: title.to_owned(),
        header: header.into(),
        rows: items.into_iter().map(|it| row(it).into()).collect(),
    }
}

fn cells(percentiles: Option<Percentiles>) -> [String; 3] {
    percentiles.map_or_else(
        || ["-"; 3].map(str::to_owned),
        |it| [it.p50, it.p99, it.max].map(millis),
    )
}

fn spelled(it: Percentiles) -> String {
    let [p50, p90, p99, p999, max] = [it.p50, it.p90, it.p99, it.p999, it.max].map(millis);
    format!("p50 {p50}, p90 {p90}, p99 {p99}, p99.9 {p999}, max {max}")
}

fn millis(time: f64) -> String {
    let digits = usize::from(time < 1.0) + usize::from(time < 10.0);
    format!("{time:.digits$} ms")
}

fn seconds(millis: u64) -> String {
    format!("{:.1} s", millis as f64 / 1000.0)
}

pub(crate) fn grouped(count: u64) -> String {
    match count {
        0..1000 => count.to_string(),
        _ => format!("{},{:03}", grouped(count / 1000), count % 1000),
    }
}
