//! Accumulates sent and received sequence numbers and their times. Logs may be read in any order.

use std::ops::Range;

use sorted::SortedMap;

use crate::event::{
    AckEvent, DeliveryExpectation, Event, FORMAT, ReceiveEvent, StartEvent, UnexpectedMessages,
};
use crate::latency::LatencyHistogram;
use crate::timeline::Timeline;
use crate::{LogError, OUTAGE_MIN, Ranges};

/// Allowance for clock skew between machines and for replication lag, in microseconds.
const MARGIN: u64 = 1_000_000;
/// The interval between two entries of `Series::marks`, in microseconds.
const SAMPLE_INTERVAL: u64 = 250_000;
/// Maximum number of examples kept of corrupted messages, and of foreign ones.
const EXAMPLES_MAX: usize = 10;

/// A run id, and a sender or receiver id within that run.
pub(crate) type Id = (u32, u32);

#[derive(Debug, Default)]
pub struct Tally {
    /// The name of the log that is being read.
    log: String,
    current: Option<u32>,
    pub(crate) runs: SortedMap<u32, Run>,
    pub(crate) senders: SortedMap<Id, SenderTally>,
    pub(crate) receivers: SortedMap<Id, ReceiverTally>,
    pub(crate) timeline: Timeline,
    /// The times, in microseconds, at which some batch was in a wait for its acknowledgement of at least `OUTAGE_MIN`.
    pub(crate) outages: Ranges,
    pub(crate) faults: Vec<(u64, String)>,
    pub(crate) problems: Vec<String>,
    /// Examples of corrupted (index 0) and foreign (index 1) messages, keyed by partition and offset.
    pub(crate) strange: [SortedMap<(u32, u64), UnexpectedMessages>; 2],
}

#[derive(Debug)]
pub(crate) struct Run {
    pub log: String,
    pub start: StartEvent,
    pub last: u64,
    pub has_ended: bool,
}

#[derive(Debug, Default)]
pub(crate) struct SenderTally {
    pub node: String,
    pub acknowledged: u64,
    pub unacknowledged: u64,
    pub bytes: u64,
    /// The time from the creation of the first acknowledged message to the last acknowledgement.
    pub active: Option<Range<u64>>,
    pub waits: LatencyHistogram,
    pub series: SortedMap<u32, Series>,
}

/// The messages of one sender in one partition.
#[derive(Debug, Default)]
pub(crate) struct Series {
    /// One past the last acknowledged sequence number.
    pub end: u64,
    /// Number of messages after `end` with unknown outcome.
    pub unacknowledged: u64,
    /// A sample of the batches, in acknowledgement order. It tells roughly which sequence numbers were published when.
    marks: Vec<BatchSample>,
}

#[derive(Debug)]
struct BatchSample {
    sent: u64,
    acknowledged: u64,
    numbers: Range<u64>,
}

#[derive(Debug)]
pub(crate) struct ReceiverTally {
    pub name: String,
    pub duty: DeliveryExpectation,
    began: u64,
    pub stopped: Option<u64>,
    pub corrupted: u64,
    pub foreign: u64,
    pub waits: LatencyHistogram,
    pub by_sender: SortedMap<Id, DeliveryTally>,
}

/// The messages that one receiver got from one sender.
#[derive(Debug, Default)]
pub(crate) struct DeliveryTally {
    pub numbers: SortedMap<u32, Ranges>,
    /// One past the highest received sequence number, by the sender's partition and the log that was read.
    ///
    /// Order is checked for each log, because a sender that fails over to another node of a gossip topic continues in
    /// that node's origin log, and there is no order across logs.
    highest: SortedMap<(u32, u32), u64>,
    pub duplicated: u64,
    pub reordered: u64,
}

impl Tally {
    pub fn begin_log(&mut self, name: &str) {
        name.clone_into(&mut self.log);
        self.current = None;
    }

    pub fn take(&mut self, event: &Event) -> Result<(), LogError> {
        if let Event::Start(start) = event {
            self.on_start(start)?;
        }
        let run = self.current.ok_or(LogError::NoLog)?;
        let at = self.sum_up(run, event);
        if let Some(run) = self.runs.get_mut(&run) {
            run.last = run.last.max(at.unwrap_or(0));
            run.has_ended |= matches!(event, Event::End { .. });
        }
        Ok(())
    }

    fn on_start(&mut self, start: &StartEvent) -> Result<(), LogError> {
        if start.format != FORMAT {
            return Err(LogError::Format(start.format));
        }
        if let Some(known) = self.runs.get(&start.run) {
            return Err(LogError::Twice(known.log.clone()));
        }
        self.current = Some(start.run);
        let run = Run {
            log: self.log.clone(),
            start: start.clone(),
            last: start.at,
            has_ended: false,
        };
        self.runs.insert(start.run, run);
        Ok(())
    }

    /// Accumulates an event. Returns its time if it counts towards the run's duration.
    fn sum_up(&mut self, run: u32, event: &Event) -> Option<u64> {
        match event {
            Event::Start(StartEvent { at, .. }) | Event::End { at } => return Some(*at),
            Event::Sender { sender, node } => node.clone_into(&mut self.sender(run, *sender).node),
            Event::Receiver(it) => {
                let receiver = ReceiverTally::new(&it.name, it.duty, it.at);
                self.receivers.entry((run, it.receiver)).or_insert(receiver);
            }
            Event::Acknowledged(batch) => {
                self.on_acknowledged(run, batch);
                return Some(batch.at);
            }
            Event::Unacknowledged {
                at,
                since,
                sender,
                partition,
                count,
            } => {
                let sender = self.sender(run, *sender);
                add(&mut sender.unacknowledged, *count);
                let series = sender.series.entry(*partition).or_default();
                add(&mut series.unacknowledged, *count);
                self.timeline.at(*at);
                self.waited(*since..*at);
                return Some(*at);
            }
            Event::Received(messages) => {
                self.on_received(run, messages);
                return Some(messages.at);
            }
            Event::Strange(messages) => self.on_strange(run, messages),
            Event::Stopped { at, receiver } => self.receiver(run, *receiver).stopped = Some(*at),
            Event::Fault { at, what } => self.faults.push((*at, what.clone())),
            Event::Problem { what } => self.problems.push(what.clone()),
        }
        None
    }

    fn on_acknowledged(&mut self, run: u32, batch: &AckEvent) {
        self.waited(batch.since..batch.at);
        self.timeline.at(batch.at).acknowledged.note(&batch.waits);

        let sender = self.sender(run, batch.sender);
        let count = batch.waits.len() as u64;
        sender.acknowledged += count;
        add(&mut sender.bytes, batch.bytes);

        let longest_wait = batch.waits.iter().copied().max().unwrap_or(0);
        let made = batch.since.min(batch.at.saturating_sub(longest_wait));
        let active = sender.active.get_or_insert(made..batch.at);
        *active = active.start.min(made)..active.end.max(batch.at);
        sender.waits.note(&batch.waits);

        let series = sender.series.entry(batch.partition).or_default();
        let numbers = batch.first..batch.first.saturating_add(count);
        series.end = series.end.max(numbers.end);

        let is_due =
            |last: &BatchSample| batch.at.saturating_sub(last.acknowledged) >= SAMPLE_INTERVAL;
        let mark = BatchSample {
            sent: batch.since,
            acknowledged: batch.at,
            numbers,
        };
        // Overwrite the last sample until a new one is due, so that the samples always end with the latest batch.
        match series.marks.as_mut_slice() {
            [.., before, last] if !is_due(before) => *last = mark,
            _ => series.marks.push(mark),
        }
    }

    fn on_received(&mut self, run: u32, messages: &ReceiveEvent) {
        if !messages.waits.is_empty() {
            let step = self.timeline.at(messages.at);
            step.delivered.note(&messages.waits);
        }
        let receiver = self.receiver(run, messages.receiver);
        receiver.waits.note(&messages.waits);
        let from_sender = receiver.by_sender.entry((messages.run, messages.sender));
        let from_sender = from_sender.or_default();
        let first = messages.first;
        let end = first.saturating_add(messages.count);
        let log = (messages.partition, messages.log);
        let highest = from_sender.highest.entry(log).or_default();
        let turn = (*highest).clamp(first, end);
        *highest = end.max(*highest);
        let numbers = from_sender.numbers.entry(messages.partition).or_default();
        let late = numbers.insert(first..turn);
        let timely = numbers.insert(turn..end);
        add(&mut from_sender.reordered, late);
        add(&mut from_sender.duplicated, end - first - late - timely);
    }

    fn on_strange(&mut self, run: u32, messages: &UnexpectedMessages) {
        let receiver = self.receiver(run, messages.receiver);
        if messages.is_corrupted {
            add(&mut receiver.corrupted, messages.count);
        } else {
            add(&mut receiver.foreign, messages.count);
        }
        let examples = self.strange.get_mut(usize::from(!messages.is_corrupted));
        if let Some(examples) = examples.filter(|it| it.len() < EXAMPLES_MAX) {
            examples.insert((messages.partition, messages.offset), messages.clone());
        }
    }

    fn waited(&mut self, wait: Range<u64>) {
        if wait.end.saturating_sub(wait.start) >= OUTAGE_MIN {
            self.outages.insert(wait);
        }
    }

    fn sender(&mut self, run: u32, number: u32) -> &mut SenderTally {
        self.senders.entry((run, number)).or_default()
    }

    fn receiver(&mut self, run: u32, number: u32) -> &mut ReceiverTally {
        let unknown = || ReceiverTally::new("", DeliveryExpectation::Own, 0);
        self.receivers.entry((run, number)).or_insert_with(unknown)
    }
}

impl ReceiverTally {
    fn new(name: &str, duty: DeliveryExpectation, began: u64) -> Self {
        Self {
            name: name.to_owned(),
            duty,
            began,
            stopped: None,
            corrupted: 0,
            foreign: 0,
            waits: LatencyHistogram::default(),
            by_sender: SortedMap::new(),
        }
    }

    /// Returns the sequence numbers of `series` that this receiver must have got. Returns `None` if that is unknown,
    /// for example because the receiver never stopped and may have been lagging.
    pub(crate) fn expected_range(&self, series: &Series, is_own: bool) -> Option<Range<u64>> {
        let stopped = self.stopped?;
        let marks = series.marks.iter();
        let start = match self.duty {
            _ if is_own => return Some(0..series.end),
            DeliveryExpectation::Own | DeliveryExpectation::Group => return None,
            DeliveryExpectation::All => 0,
            DeliveryExpectation::New => {
                let mut marks = marks.clone();
                let first = marks.find(|it| it.sent >= self.began.saturating_add(MARGIN))?;
                first.numbers.start
            }
        };
        // If the sender finished before the receiver stopped, expect all its messages. Otherwise expect only those
        // acknowledged at least `MARGIN` before the receiver stopped, because later ones may have been in flight.
        let has_finished = series.marks.last()?.acknowledged <= stopped;
        let until = stopped.saturating_sub(if has_finished { 0 } else { MARGIN });
        let before = marks.filter(|it| it.acknowledged <= until);
        Some(start..before.map(|it| it.numbers.end).max()?)
    }
}

/// Adds with saturation, because a damaged log may contain arbitrary numbers.
pub(crate) const fn add(sum: &mut u64, more: u64) {
    *sum = sum.saturating_add(more);
}
