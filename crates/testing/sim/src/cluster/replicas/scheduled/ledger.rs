//! Records what the clients know of each delayed message, and checks the invariants D1 to D4.

use std::time::Duration;

use broker::ScheduleReceipt;
use model::{Delivered, Mode, Offset, PartitionIndex, Timestamp};
use sorted::SortedMap;

use super::super::check::{D1, D2, D3, D4};
use crate::check::{Violation, ensure};

/// Clocks are read and compared in whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

#[derive(Debug, Default)]
pub(super) struct Ledger(SortedMap<String, Message>);

/// The clients' knowledge of one delayed message. `not_before` is in true time, whereas `waited_for` comes from a node,
/// whose clock may be wrong.
#[derive(Debug, Default)]
struct Message {
    not_before: Timestamp,
    is_acknowledged: bool,
    /// The delivery time in the receipt. It is set only if the first attempt was acknowledged before the message was
    /// due.
    waited_for: Option<Timestamp>,
    /// True if the message waited in the replicated topic `__scheduled`, instead of the log of the node that accepted
    /// it.
    is_replicated: bool,
    may_be_cancelled: bool,
    is_cancelled: bool,
    position: Option<(PartitionIndex, Offset)>,
}

impl Ledger {
    pub(super) fn on_created(&mut self, id: &str, not_before: Timestamp) {
        self.message(id).not_before = not_before;
    }

    pub(super) fn not_before(&mut self, id: &str) -> Timestamp {
        self.message(id).not_before
    }

    pub(super) fn on_receipt(&mut self, receipt: &ScheduleReceipt, is_retry: bool, now: Timestamp) {
        let message = self.message(&receipt.id);
        message.is_acknowledged = true;
        let has_waited = !is_retry && now.after(ROUNDING) < receipt.deliver_at;
        message.is_replicated = receipt.copies > 1;
        message.waited_for = has_waited.then_some(receipt.deliver_at);
    }

    pub(super) fn set_may_be_cancelled(&mut self, id: &str, may_be: bool) {
        self.message(id).may_be_cancelled = may_be;
    }

    pub(super) fn on_cancelled(&mut self, id: &str) -> Result<(), Violation> {
        let message = self.message(id);
        message.is_cancelled = true;
        ensure(message.position.is_none(), D3, || {
            format!("{id} was cancelled after it had arrived: {message:?}")
        })
    }

    pub(super) fn on_delivery(
        &mut self,
        delivered: &Delivered,
        now: Timestamp,
    ) -> Result<(), Violation> {
        let id = String::from_utf8_lossy(delivered.record.value.as_deref().unwrap_or_default());
        let message = self.message(&id);
        let position = (delivered.partition, delivered.offset);
        let detail = || format!("{id} arrives at {position:?} at {now:?}: {message:?}");
        ensure(message.position.is_none(), D1, detail)?;
        let due = message
            .not_before
            .max(message.waited_for.unwrap_or_default());
        ensure(now.after(ROUNDING) >= due, D2, detail)?;
        ensure(!message.is_cancelled, D3, detail)?;
        message.position = Some(position);
        Ok(())
    }

    pub(super) fn first_missing(&self) -> Option<String> {
        let is_missing =
            |it: &Message| it.is_acknowledged && !it.may_be_cancelled && it.position.is_none();
        let (id, message) = self.0.iter().find(|(_, it)| is_missing(it))?;
        Some(format!("{id} has not arrived: {message:?}"))
    }

    /// Checks D4: within a partition, messages that were stored before they were due arrive in the order of their
    /// delivery times.
    ///
    /// In a gossip topic, this holds only among messages that waited in the same place. They normally wait in the
    /// accepting node's own log, but in `__scheduled` if that node cannot use its log, as when its disk hangs.
    pub(super) fn check_order(&self, mode: Mode) -> Result<(), Violation> {
        let waited = self.0.iter().filter_map(|(id, it)| {
            let (partition, offset) = it.position?;
            let source = (partition, mode == Mode::Gossip && it.is_replicated);
            Some(((source, offset), it.waited_for?, id))
        });
        let mut waited: Vec<_> = waited.collect();
        waited.sort_unstable();
        for (first, second) in waited.iter().zip(waited.iter().skip(1)) {
            let is_ordered = first.0.0 != second.0.0 || first.1 <= second.1;
            ensure(is_ordered, D4, || format!("{first:?} precedes {second:?}"))?;
        }
        Ok(())
    }

    fn message(&mut self, id: &str) -> &mut Message {
        self.0.entry(id.to_owned()).or_default()
    }
}
