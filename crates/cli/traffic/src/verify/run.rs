//! State shared by a run's writers, readers and fault injector, which all run on one thread.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use analysis::event::Event;
use http_api::GapAnswer;
use serde::Serialize;

use super::check::{ExpectedMessages, ReadChecker};
use super::findings::Findings;
use super::outages::{OUTAGE_MIN, Outage, Outages, millis};
use super::queue::QueueCounts;
use crate::TrafficSettings;
use crate::histogram::LatencyHistogram;
use crate::log::EventLog;
use crate::message::Series;
use crate::nodes::Node;

const REMARKS_MAX: usize = 10;

#[derive(Debug)]
pub struct Run {
    pub traffic: TrafficSettings,
    pub is_gossiped: bool,
    pub log: RefCell<EventLog>,
    /// Number of receivers logged so far, which is also the next receiver id.
    pub receivers: Cell<u32>,
    pub state: RefCell<State>,
}

#[derive(Debug, Default)]
pub struct State {
    pub written: ExpectedMessages,
    pub findings: Findings,
    pub counts: Counts,
    pub acknowledged_after: LatencyHistogram,
    pub delivered_after: LatencyHistogram,
    pub outages: Outages,
    pub faults: Vec<InjectedFault>,
    /// Problems that do not concern a single record.
    pub remarks: Vec<String>,
    /// Time from the last write until all live readers had caught up or, with `--queue`, until the queue was drained.
    pub converged_after: Duration,
    /// For each node, the bytes received by gossip divided by the bytes that were new to it. Empty in leader mode.
    pub copies_received: Vec<f64>,
    /// Present in a run with `--queue`.
    pub queue: Option<QueueCounts>,
}

#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Counts {
    pub made: u64,
    pub acknowledged: u64,
    pub bytes: u64,
    /// Retried batches that the cluster deduplicated.
    pub recognised: u64,
    pub delivered: u64,
    /// Total messages delivered to group members, including redeliveries after a rebalance.
    pub delivered_to_group: u64,
    pub read_again: u64,
}

#[derive(Debug, Clone, Serialize)]
pub struct InjectedFault {
    #[serde(serialize_with = "millis", rename = "at_ms")]
    pub at: Duration,
    pub fault: Fault,
    pub node: u16,
    /// The longest outage that ended after this fault began, and before the next fault did.
    #[serde(serialize_with = "millis", rename = "longest_outage_ms")]
    pub outage: Duration,
    /// Time until the cluster fully recovered, including the node's downtime.
    #[serde(serialize_with = "millis", rename = "whole_after_ms")]
    pub whole_after: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Fault {
    Kill,
    Pause,
    Restart,
}

impl Fault {
    pub const fn done(self) -> &'static str {
        match self {
            Self::Kill => "killed",
            Self::Pause => "paused",
            Self::Restart => "restarted",
        }
    }
}

impl Run {
    pub fn elapsed(&self) -> Duration {
        self.traffic.began.elapsed()
    }

    /// Logs an event and, if it comes from a writer, updates the state.
    pub fn emit(&self, event: &Event) {
        self.log.borrow_mut().write(event);

        let wait = |writer, partition, from, to| Outage {
            writer,
            partition,
            from: self.traffic.after(from),
            to: self.traffic.after(to),
        };
        match *event {
            Event::Acknowledged(ref batch) => {
                let mut state = self.state.borrow_mut();
                let count = batch.waits.len() as u64;
                state.waited(wait(batch.sender, batch.partition, batch.since, batch.at));
                state.counts.made += count;
                state.counts.acknowledged += count;
                state.counts.bytes += batch.bytes;
                state.counts.recognised += u64::from(batch.is_repeated);
                for wait in &batch.waits {
                    state.acknowledged_after.note(Duration::from_micros(*wait));
                }

                let series = Series {
                    writer: batch.sender,
                    partition: batch.partition,
                };
                state
                    .written
                    .acknowledge(series, batch.first, count, batch.offset);
            }
            Event::Unacknowledged {
                at,
                since,
                sender,
                partition,
                count,
            } => {
                let mut state = self.state.borrow_mut();
                state.waited(wait(sender, partition, since, at));
                state.counts.made += count;
            }
            _ => {}
        }
    }

    pub fn progress(&self) -> (u64, String) {
        let state = self.state.borrow();
        let counts = &state.counts;
        let found = match state.findings.count() {
            0 => String::new(),
            count => format!(", {count} WRONG"),
        };
        let doing = match (self.traffic.written_at.get().is_some(), state.faults.last()) {
            (true, _) if state.queue.is_some() => ", draining".to_owned(),
            (true, _) => format!(", {} read again", counts.read_again),
            (false, Some(fault)) if fault.whole_after.is_zero() => {
                format!(", {} node {}", fault.fault.done(), fault.node)
            }
            _ => String::new(),
        };
        let acknowledged = counts.acknowledged;
        let delivered = counts.delivered;
        let text = format!("{acknowledged} acknowledged, {delivered} delivered{doing}{found}");
        (self.elapsed().as_secs(), text)
    }

    /// Reports the messages that these readers missed. A message that one of them saw must exist for all.
    pub fn finish(&self, checks: &[RefCell<ReadChecker>]) {
        let state = &mut *self.state.borrow_mut();
        for check in checks {
            check.borrow().add_to(&mut state.written);
        }
        for check in checks {
            check.borrow().finish(&state.written, &mut state.findings);
        }
    }

    /// Checks that all nodes returned the same records at the same offsets.
    pub fn compare(&self, nodes: &[Node], checks: &[RefCell<ReadChecker>]) {
        let mut read = nodes.iter().zip(checks);
        let Some((first, expected)) = read.next() else {
            return;
        };
        for (node, check) in read {
            for difference in expected.borrow().differences(&check.borrow()) {
                let first = &first.name;
                let node = &node.name;
                let what = format!("{first} and {node} give different records: {difference}");
                self.state.borrow_mut().remark(what);
            }
        }
    }
}

impl State {
    /// Records a wait for an acknowledgement as an outage if it lasted at least `OUTAGE_MIN`. Attributes the outage to
    /// the latest fault that was injected before the wait ended.
    pub fn waited(&mut self, wait: Outage) {
        if wait.length() < OUTAGE_MIN {
            return;
        }
        self.outages.note(wait);
        let mut faults = self.faults.iter_mut().rev();
        if let Some(fault) = faults.find(|fault| fault.at < wait.to) {
            fault.outage = fault.outage.max(wait.length());
        }
    }

    pub(super) fn remark_gap(&mut self, gap: &GapAnswer) {
        self.remark(format!(
            "partition {}: offsets {} to {} cannot be read: {}",
            gap.partition,
            gap.from,
            gap.to.saturating_sub(1),
            gap.reason
        ));
    }

    pub(super) fn remark(&mut self, what: String) {
        if self.remarks.len() < REMARKS_MAX && !self.remarks.contains(&what) {
            self.remarks.push(what);
        }
    }
}
