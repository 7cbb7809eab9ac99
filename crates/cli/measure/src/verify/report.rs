//! The results of `hark verify`, as a table or as JSON.

use std::collections::BTreeMap;
use std::time::Duration;

use analysis::Percentiles;
use serde::Serialize;
use terminal::output::Table;
use terminal::text::counted;
use terminal::units::Size;
use traffic::histogram::LatencyHistogram;
use traffic::verify::findings::{Example, Problem, ProblemSummary};
use traffic::verify::outages::{Outage, millis};
use traffic::verify::queue::{self, QueueCounts};
use traffic::verify::run::{Counts, InjectedFault, Run, State};

#[derive(Debug, Serialize)]
pub(super) struct Report {
    pub ok: bool,
    /// True if a signal stopped the writers early.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub interrupted: bool,
    topic: String,
    #[serde(serialize_with = "millis", rename = "duration_ms")]
    duration: Duration,
    #[serde(flatten)]
    shape: Layout,
    #[serde(flatten)]
    counts: Counts,
    #[serde(skip_serializing_if = "Option::is_none")]
    queue: Option<QueueCounts>,
    /// Messages with unknown outcome. Each may be stored at most once.
    unanswered: u64,
    per_second: f64,
    problems: BTreeMap<Problem, ProblemSummary>,
    /// Problems that do not concern a single record.
    remarks: Vec<String>,
    publish_to_acknowledgement_ms: Percentiles,
    publish_to_delivery_ms: Percentiles,
    /// Time from the last write until all live readers had caught up or, with `--queue`, until the queue was drained.
    #[serde(serialize_with = "millis", rename = "converged_after_ms")]
    converged_after: Duration,
    /// For each node, in the order of `read_through`: the bytes received by gossip divided by the bytes that were new
    /// to it. Empty for a topic in leader mode.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    copies_received: Vec<f64>,
    longest_outage: Option<Outage>,
    /// Total time during which at least one batch was waiting for an acknowledgement that took longer than half a
    /// second.
    #[serde(serialize_with = "millis", rename = "unavailable_ms")]
    unavailable: Duration,
    faults: Vec<InjectedFault>,
}

#[derive(Debug, Clone, Serialize)]
pub(super) struct Layout {
    pub writers: u32,
    pub partitions: u32,
    /// True for a gossip topic, which has one log per node instead of partitions.
    pub is_gossiped: bool,
    pub replication_factor: u16,
    pub size: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    pub read_through: Vec<String>,
    /// A map from a node's label in `read_through`, such as `node 2`, to the name that the node was started with.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub node_names: BTreeMap<String, String>,
}

impl Report {
    pub(super) fn new(run: &Run, shape: Layout, state: &State) -> Self {
        let checked: &[Problem] = match state.queue {
            Some(_) => queue::problems(run.is_gossiped),
            None => &Problem::OF_READERS,
        };
        let problems = checked.iter().map(|&it| (it, state.findings.of(it)));
        let duration = run.traffic.ends.get() - run.traffic.began;
        let counts = state.counts;

        Self {
            ok: state.findings.count() == 0 && state.remarks.is_empty(),
            interrupted: run.traffic.is_interrupted.get(),
            topic: run.traffic.topic.to_string(),
            duration,
            shape,
            counts,
            queue: state.queue,
            unanswered: counts.made - counts.acknowledged,
            per_second: counts.acknowledged as f64 / duration.as_secs_f64(),
            problems: problems.collect(),
            remarks: state.remarks.clone(),
            publish_to_acknowledgement_ms: percentiles(&state.acknowledged_after),
            publish_to_delivery_ms: percentiles(&state.delivered_after),
            converged_after: state.converged_after,
            copies_received: state.copies_received.clone(),
            longest_outage: state.outages.longest(),
            unavailable: state.outages.total(),
            faults: state.faults.clone(),
        }
    }

    pub(super) fn verdict(&self) -> String {
        let found = self.problems.iter().filter(|(_, found)| found.count > 0);
        let mut parts: Vec<String> = found
            .map(|(problem, found)| format!("{} {}", found.count, problem.name()))
            .collect();
        if !self.remarks.is_empty() {
            parts.push(counted(self.remarks.len() as u64, "other problem"));
        }
        parts.join(", ")
    }

    pub(super) fn table(&self) -> Table {
        let mut table = Table::new(&["TOPIC", &self.topic]);
        let counts = &self.counts;
        let shape = &self.shape;
        let name_of = |id| Some(shape.node_names.get(&format!("node {id}"))?.as_str());
        let mut row = |name: &str, value: String| {
            table.row([name, &redact::mentions::name_nodes(&value, name_of)]);
        };

        let messages = counted(counts.acknowledged, "message");
        let writers = counted(shape.writers.into(), "writer");
        let logs = if shape.is_gossiped {
            "the logs of all nodes".to_owned()
        } else {
            counted(shape.partitions.into(), "partition")
        };
        let copies = match shape.replication_factor {
            1 => "1 copy".to_owned(),
            copies => format!("{copies} copies"),
        };
        let size = Size(shape.size);
        let rate = self.per_second;
        let sent =
            format!("{messages} of {size}, {rate:.0}/s, by {writers}, to {logs} in {copies}");
        row("acknowledged", sent);
        if self.unanswered > 0 {
            let unanswered = counted(self.unanswered, "message");
            row("not answered", format!("{unanswered}, perhaps there"));
        }

        row("read through", shape.read_through.join(", "));
        let of_queue = self.queue.map(|it| queue_rows(&it, counts.delivered));
        for (name, value) in of_queue.into_iter().flatten() {
            row(name, value);
        }

        for (problem, found) in &self.problems {
            row(problem.name(), found.count.to_string());
            for example in &found.examples {
                row("", shown(example));
            }
        }
        self.remarks.iter().for_each(|it| row("also", it.clone()));

        let acknowledged = spelled(self.publish_to_acknowledgement_ms);
        row("to acknowledgement", acknowledged);
        row("to delivery", spelled(self.publish_to_delivery_ms));
        let converged = self.converged_after.as_secs_f64();
        row(
            self.queue.map_or("all had all", |_| "drained"),
            format!("{converged:.1} s after the last message"),
        );
        if !self.copies_received.is_empty() {
            let received: Vec<String> = self
                .copies_received
                .iter()
                .map(|it| format!("{it:.2}"))
                .collect();
            row("copies per node", received.join(", "));
        }

        row("unavailable", self.unavailability());
        for fault in &self.faults {
            row("fault", described(fault));
        }
        table
    }

    fn unavailability(&self) -> String {
        let Some(longest) = self.longest_outage else {
            return "never".to_owned();
        };
        format!(
            "{:.1} s in all, at longest {:.1} s (writer {}, partition {}, after {:.0} s)",
            self.unavailable.as_secs_f64(),
            longest.length().as_secs_f64(),
            longest.writer,
            longest.partition,
            longest.from.as_secs_f64()
        )
    }
}

fn percentiles(times: &LatencyHistogram) -> Percentiles {
    Percentiles {
        p50: times.quantile_ms(0.5),
        p90: times.quantile_ms(0.9),
        p99: times.quantile_ms(0.99),
        p999: times.quantile_ms(0.999),
        max: times.quantile_ms(1.0),
    }
}

fn spelled(it: Percentiles) -> String {
    format!(
        "p50 {:.1} ms, p99 {:.1} ms, p99.9 {:.0} ms, max {:.0} ms",
        it.p50, it.p99, it.p999, it.max
    )
}

fn queue_rows(queue: &QueueCounts, delivered: u64) -> [(&'static str, String); 4] {
    let workers = counted(queue.workers.into(), "worker");
    let answers = format!(
        "{} acked, {} nacked, {} extended, {} rejected, {} too late",
        queue.acked, queue.nacked, queue.extended, queue.rejected, queue.refused
    );
    let pause = queue.longest_pause.as_secs_f64();
    [
        (
            "leases",
            format!("{delivered} to {workers}, {} abandoned", queue.abandoned),
        ),
        ("answers", answers),
        ("failed jobs", queue.failed.to_string()),
        ("longest pause", format!("{pause:.1} s without a delivery")),
    ]
}

fn shown(example: &Example) -> String {
    let place = &example.place;
    let parts = [
        place.writer.map(|writer| format!("writer {writer}")),
        place.number.map(|number| format!("number {number}")),
        Some(format!("partition {}", place.partition)),
        place.offset.map(|offset| format!("offset {offset}")),
        (!example.at_end).then(|| "only while it ran".to_owned()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn described(fault: &InjectedFault) -> String {
    format!(
        "{} node {} after {:.0} s: longest wait {:.1} s, whole again after {:.1} s",
        fault.fault.done(),
        fault.node,
        fault.at.as_secs_f64(),
        fault.outage.as_secs_f64(),
        fault.whole_after.as_secs_f64()
    )
}
