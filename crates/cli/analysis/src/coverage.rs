//! Finds the senders, receivers and messages that the logs are too incomplete to check.

use crate::Ranges;
use crate::tables::grouped;
use crate::tally::{Id, ReceiverTally, Tally, add};

impl Tally {
    /// Returns one phrase for each kind of item that could not be checked, such as `2 of 3 receivers ended early …`.
    pub(crate) fn unchecked(&self) -> Vec<String> {
        let receivers = self.receivers.len();
        let senders = self.senders.len();
        let clauses = [
            (
                self.unfinished_receivers(),
                format!("of {receivers} receivers ended early and could not be checked"),
            ),
            (
                self.unfinished_senders(),
                format!("of {senders} senders ended early, and their logs may lack messages"),
            ),
            (
                self.unread_messages(),
                "acknowledged messages reached no receiver in these logs".to_owned(),
            ),
            (
                self.deliveries_without_sender(),
                "deliveries came from senders that are not in these logs".to_owned(),
            ),
        ];
        let found = clauses.into_iter().filter(|(count, _)| *count > 0);
        found
            .map(|(count, what)| format!("{} {what}", grouped(count)))
            .collect()
    }

    /// Counts receivers that lack messages but have no `Stopped` event. They may merely have been lagging.
    fn unfinished_receivers(&self) -> u64 {
        let is_unfinished = |(id, receiver): &(&Id, &ReceiverTally)| {
            let mut senders = self.senders_in_topic_of(**id);
            receiver.stopped.is_none() && senders.any(|it| !self.has_received_all(receiver, it))
        };
        self.receivers.iter().filter(is_unfinished).count() as u64
    }

    fn unfinished_senders(&self) -> u64 {
        let runs = self.senders.keys().filter_map(|id| self.runs.get(&id.0));
        runs.filter(|run| !run.has_ended).count() as u64
    }

    fn unread_messages(&self) -> u64 {
        let mut unread = 0;
        for (id, sender) in &self.senders {
            let receivers = self.receivers.values();
            let by_sender = Vec::from_iter(receivers.filter_map(|it| it.by_sender.get(id)));
            for (partition, series) in &sender.series {
                let mut read = Ranges::default();
                let numbers = by_sender.iter().filter_map(|it| it.numbers.get(partition));
                for run in numbers.flat_map(Ranges::runs) {
                    read.insert(run.start..run.end.min(series.end));
                }
                add(&mut unread, series.end - read.count());
            }
        }
        unread
    }

    fn deliveries_without_sender(&self) -> u64 {
        let by_sender = self.receivers.values().flat_map(|it| &it.by_sender);
        let unknown = by_sender.filter(|(sender, _)| !self.senders.contains_key(sender));
        let numbers = unknown.flat_map(|(_, it)| it.numbers.values());
        numbers.map(Ranges::count).fold(0, u64::saturating_add)
    }
}
