//! The report. Its fields define the JSON output of `hark analyze`. Times are relative to the start of the first run.

use serde::Serialize;
use sorted::Order as _;

use crate::Ranges;
use crate::delivery::DeliveryReport;
use crate::event::UnexpectedMessages;
use crate::latency::{LatencyHistogram, Percentiles};
use crate::tally::{Id, ReceiverTally, SenderTally, Tally};
use crate::timeline::Point;

#[derive(Debug, Serialize)]
pub struct Report {
    pub verdict: Verdict,
    pub(crate) duration_ms: u64,
    pub(crate) runs: Vec<RunRow>,
    pub(crate) acknowledged: u64,
    pub(crate) unacknowledged: u64,
    /// Acknowledged messages per second, over the time in which any sender was active.
    pub(crate) per_second: f64,
    pub(crate) bytes_per_second: f64,
    pub(crate) acknowledgement_ms: Option<Percentiles>,
    pub(crate) delivery_ms: Option<Percentiles>,
    /// The total length of `outages`. An outage is a time in which some batch was in a wait for its acknowledgement
    /// that lasted at least half a second.
    pub(crate) unavailable_ms: u64,
    pub(crate) outages: Vec<Outage>,
    pub(crate) faults: Vec<FaultRow>,
    pub(crate) senders: Vec<SenderRow>,
    pub(crate) receivers: Vec<ReceiverRow>,
    pub(crate) deliveries: Vec<DeliveryReport>,
    pub(crate) problems: Vec<String>,
    pub(crate) unchecked: Vec<String>,
    pub(crate) strange: Vec<UnexpectedMessages>,
    pub(crate) step_ms: u64,
    pub(crate) timeline: Vec<Point>,
    /// Acknowledgement and delivery latencies, for the percentile plot.
    #[serde(skip)]
    pub(crate) waits: [LatencyHistogram; 2],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Everything was checked: each receiver got all expected messages, once and in order. Only a consumer group may
    /// get them again or out of order.
    Correct,
    /// No error was found, but some messages, senders or receivers could not be checked.
    Partial,
    /// A message is missing, duplicated, reordered or corrupted, or was never sent. A `Problem` event also has this
    /// verdict.
    Wrong,
    /// No receiver could be checked against a sender's log.
    Unchecked,
}

#[derive(Debug, Serialize)]
pub(crate) struct RunRow {
    pub log: String,
    pub command: String,
    pub topic: String,
    pub setup: String,
    /// Milliseconds since the Unix epoch.
    pub started_ms: u64,
    pub has_ended: bool,
}

#[derive(Debug, Serialize)]
pub(crate) struct Outage {
    pub from_ms: u64,
    pub to_ms: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct FaultRow {
    pub at_ms: u64,
    pub what: String,
    /// Outage time between this fault and the next.
    pub unavailable_ms: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct SenderRow {
    pub name: String,
    pub node: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_name: Option<String>,
    pub acknowledged: u64,
    pub unacknowledged: u64,
    pub acknowledgement_ms: Option<Percentiles>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ReceiverRow {
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_name: Option<String>,
    /// The receiver's label in the tables. It is `name` with the node's id or address replaced by the node's name.
    #[serde(skip)]
    pub label: String,
    pub received: u64,
    pub corrupted: u64,
    /// The number of received messages that other programs published.
    pub foreign: u64,
    pub delivery_ms: Option<Percentiles>,
}

impl Tally {
    pub fn report(&self) -> Report {
        let began = self.runs.values().map(|it| it.start.at).min().unwrap_or(0);
        let ended = self.runs.values().map(|it| it.last).max().unwrap_or(0);
        let millis = |time: u64| time.saturating_sub(began) / 1000;
        let senders = || self.senders.values();
        let receivers = || self.receivers.values();
        let sum =
            |field: fn(&SenderTally) -> u64| senders().map(field).fold(0, u64::saturating_add);

        let mut sending = Ranges::default();
        for active in senders().filter_map(|it| it.active.clone()) {
            sending.insert(active);
        }
        let seconds = sending.count().max(1) as f64 / 1e6;

        let mut waits = [LatencyHistogram::default(), LatencyHistogram::default()];
        let [acknowledgements, deliveries] = &mut waits;
        senders().for_each(|it| acknowledgements.add(&it.waits));
        receivers().for_each(|it| deliveries.add(&it.waits));

        let following = receivers().filter(|it| it.waits.quantile(0.0).is_some());
        let outage = |it: std::ops::Range<u64>| Outage {
            from_ms: millis(it.start),
            to_ms: millis(it.end),
        };
        let pairs = self.deliveries();
        let unchecked = self.unchecked();

        Report {
            verdict: self.verdict(&pairs, &unchecked),
            duration_ms: millis(ended),
            runs: self.run_rows(),
            acknowledged: sum(|it| it.acknowledged),
            unacknowledged: sum(|it| it.unacknowledged),
            per_second: sum(|it| it.acknowledged) as f64 / seconds,
            bytes_per_second: sum(|it| it.bytes) as f64 / seconds,
            acknowledgement_ms: acknowledgements.percentiles(),
            delivery_ms: deliveries.percentiles(),
            unavailable_ms: self.outages.count() / 1000,
            outages: self.outages.runs().map(outage).collect(),
            faults: self.fault_rows(began),
            senders: self.senders.iter().map(|it| self.sender_row(it)).collect(),
            receivers: Vec::from_iter(self.receivers.iter().map(|it| self.receiver_row(it))),
            deliveries: pairs,
            problems: self.problems.clone(),
            unchecked,
            strange: Vec::from_iter(self.strange.iter().flat_map(|it| it.values().cloned())),
            step_ms: self.timeline.step_ms(),
            timeline: self.timeline.points(began, ended, following.count()),
            waits,
        }
    }

    fn verdict(&self, deliveries: &[DeliveryReport], unchecked: &[String]) -> Verdict {
        let is_wrong = deliveries.iter().any(|it| !it.correct)
            || self.receivers.values().any(|it| it.corrupted > 0)
            || !self.problems.is_empty();
        match (is_wrong, deliveries.iter().any(|it| it.is_checked)) {
            (true, _) => Verdict::Wrong,
            (false, true) if unchecked.is_empty() => Verdict::Correct,
            (false, true) => Verdict::Partial,
            (false, false) => Verdict::Unchecked,
        }
    }

    fn run_rows(&self) -> Vec<RunRow> {
        let rows = self.runs.values().map(|run| RunRow {
            log: run.log.clone(),
            command: run.start.command.clone(),
            topic: run.start.topic.clone(),
            setup: run.start.setup.clone(),
            started_ms: run.start.at / 1000,
            has_ended: run.has_ended,
        });
        let mut rows = Vec::from_iter(rows);
        rows.order_by_key(|it| it.started_ms);
        rows
    }

    fn fault_rows(&self, began: u64) -> Vec<FaultRow> {
        let mut faults = self.faults.clone();
        faults.order();
        let next = faults.iter().skip(1).map(|(at, _)| *at).chain([u64::MAX]);
        let row = |((at, what), next): (&(u64, String), u64)| {
            let outages = self.outages.runs();
            let within = outages.map(|it| it.end.min(next).saturating_sub(it.start.max(*at)));
            FaultRow {
                at_ms: at.saturating_sub(began) / 1000,
                what: what.clone(),
                unavailable_ms: within.sum::<u64>() / 1000,
            }
        };
        faults.iter().zip(next).map(row).collect()
    }

    fn sender_row(&self, (&id, sender): (&Id, &SenderTally)) -> SenderRow {
        SenderRow {
            name: self.name(id, "sender", ""),
            node: sender.node.clone(),
            node_name: self.node_name(id.0, &sender.node).cloned(),
            acknowledged: sender.acknowledged,
            unacknowledged: sender.unacknowledged,
            acknowledgement_ms: sender.waits.percentiles(),
        }
    }

    fn receiver_row(&self, (&id, receiver): (&Id, &ReceiverTally)) -> ReceiverRow {
        let numbers = receiver
            .by_sender
            .values()
            .flat_map(|it| it.numbers.values());
        // A receiver's name begins with its node. A remark may follow after a comma, as in `node 2, again`.
        let node = receiver.name.split(',').next().unwrap_or_default();
        let node_name = self.node_name(id.0, node).cloned();
        let detail = match &node_name {
            Some(name) => receiver.name.replacen(node, &format!("node {name}"), 1),
            None => receiver.name.clone(),
        };
        ReceiverRow {
            name: self.name(id, "receiver", &receiver.name),
            node_name,
            label: self.name(id, "receiver", &detail),
            received: numbers.map(Ranges::count).fold(0, u64::saturating_add),
            corrupted: receiver.corrupted,
            foreign: receiver.foreign,
            delivery_ms: receiver.waits.percentiles(),
        }
    }

    fn node_name(&self, run: u32, node: &str) -> Option<&String> {
        self.runs.get(&run)?.start.node_names.get(node)
    }

    /// Returns the display name of a sender or receiver, prefixed with its log if there are several runs.
    pub(crate) fn name(&self, id: Id, role: &str, detail: &str) -> String {
        let (run, number) = id;
        let name = match detail {
            "" => format!("{role} {number}"),
            _ => format!("{role} {number} ({detail})"),
        };
        match self.runs.get(&run) {
            Some(_) if self.runs.len() == 1 => name,
            Some(run) => format!("{}: {name}", run.log),
            None => format!("run {run:08x}, without a log: {name}"),
        }
    }
}
