//! Compares the messages that one receiver got with those that one sender sent.

use serde::Serialize;
use sorted::SortedSet;

use crate::Ranges;
use crate::event::DeliveryExpectation;
use crate::tally::{DeliveryTally, Id, ReceiverTally, Tally, add};

#[derive(Debug, Default, Serialize)]
pub(crate) struct DeliveryReport {
    pub sender: String,
    pub receiver: String,
    pub correct: bool,
    /// The number of distinct messages that were received.
    pub received: u64,
    pub missing: u64,
    pub duplicated: u64,
    pub reordered: u64,
    /// The number of received messages that the sender never sent. They are counted only if the sender's log is
    /// complete.
    pub never_sent: u64,
    pub first_missing: Option<MessageNumber>,
    /// True if the logs show which messages the receiver was required to get, or show that it got all of the sender's
    /// messages.
    ///
    /// If false, only messages before the last received one can count as missing.
    pub is_checked: bool,
}

#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct MessageNumber {
    pub partition: u32,
    pub number: u64,
}

impl Tally {
    /// Returns a result for each sender and receiver pair with expected or received messages.
    pub(crate) fn deliveries(&self) -> Vec<DeliveryReport> {
        let mut deliveries = Vec::new();
        for (id, receiver) in &self.receivers {
            let by_sender = receiver.by_sender.keys().copied();
            let senders = SortedSet::from_iter(self.senders_in_topic_of(*id).chain(by_sender));
            let all = senders
                .into_iter()
                .map(|it| self.delivery(it, *id, receiver));
            deliveries.extend(all.filter(|it| it.is_checked || it.received > 0));
        }
        deliveries
    }

    pub(crate) fn senders_in_topic_of(&self, receiver: Id) -> impl Iterator<Item = Id> {
        let topic = |(run, _): Id| self.runs.get(&run).map(|it| &it.start.topic);
        let senders = self.senders.keys().copied();
        senders.filter(move |sender| topic(*sender) == topic(receiver))
    }

    /// Checks whether a receiver got every acknowledged message of a sender whose log is known.
    pub(crate) fn has_received_all(&self, receiver: &ReceiverTally, sender: Id) -> bool {
        let Some(sent) = self.senders.get(&sender) else {
            return false;
        };
        let received = receiver.by_sender.get(&sender);
        sent.series.iter().all(|(partition, series)| {
            let numbers = received.and_then(|it| it.numbers.get(partition));
            numbers.map_or(0, |it| it.first_missing(0)) >= series.end
        })
    }

    fn delivery(&self, sender: Id, id: Id, receiver: &ReceiverTally) -> DeliveryReport {
        let nothing = DeliveryTally::default();
        let none = Ranges::default();
        let from_sender = receiver.by_sender.get(&sender).unwrap_or(&nothing);
        let sent = self.senders.get(&sender);
        let all_series = sent.map(|it| &it.series);
        let has_acknowledged = sent.is_some_and(|it| it.acknowledged > 0);
        let is_log_complete = self.runs.get(&sender.0).is_some_and(|run| run.has_ended);
        let mut delivery = DeliveryReport {
            sender: self.name(sender, "sender", ""),
            receiver: self.name(id, "receiver", &receiver.name),
            duplicated: from_sender.duplicated,
            reordered: from_sender.reordered,
            is_checked: has_acknowledged && self.has_received_all(receiver, sender),
            ..DeliveryReport::default()
        };
        let partitions = all_series.into_iter().flat_map(|it| it.keys());
        for &partition in SortedSet::from_iter(partitions.chain(from_sender.numbers.keys())) {
            let series = all_series.and_then(|it| it.get(&partition));
            let received = from_sender.numbers.get(&partition).unwrap_or(&none);
            let made = series.map_or(0, |it| it.end.saturating_add(it.unacknowledged));
            let numbers = received.below(if is_log_complete { made } else { u64::MAX });
            add(&mut delivery.received, received.count());
            add(&mut delivery.never_sent, received.count() - numbers.count());

            let expected_range =
                series.and_then(|it| receiver.expected_range(it, sender.0 == id.0));
            let expected_range = expected_range.filter(|it| !it.is_empty());
            delivery.is_checked |= expected_range.is_some();
            // Also expect every sequence number between two received ones. A receiver that read the topic from its
            // beginning must have every number from 0.
            let beginning = (receiver.duty == DeliveryExpectation::All).then_some(0..0);
            let spans = [expected_range, numbers.span(), beginning].into_iter();
            let Some(all) = spans
                .flatten()
                .reduce(|a, b| a.start.min(b.start)..a.end.max(b.end))
            else {
                continue;
            };
            let missing = all.end - all.start - numbers.count();
            add(&mut delivery.missing, missing);
            let number = numbers.first_missing(all.start);
            let first = (missing > 0).then_some(MessageNumber { partition, number });
            delivery.first_missing = delivery.first_missing.or(first);
        }
        let is_in_order = from_sender.duplicated == 0 && from_sender.reordered == 0;
        delivery.correct = delivery.missing == 0
            && delivery.never_sent == 0
            && (is_in_order || receiver.duty == DeliveryExpectation::Group);
        delivery
    }
}
