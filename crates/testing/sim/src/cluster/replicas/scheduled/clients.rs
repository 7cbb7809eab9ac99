//! The clients that schedule and cancel messages. Each request goes through a random node.

use std::time::Duration;

use broker::{Acks, DelayedMessage, DeliveryTime, ID_HEADER, ScheduleError};
use model::{Header, Mode, PartitionIndex, Record};
use tokio::time::sleep;

use super::Workload;

const DELAY_MS_MAX: u64 = 6_000;

impl Workload {
    pub(super) async fn publish(self) {
        loop {
            self.world.think(150).await;
            let count = 1 + self.world.below(3);
            let (ids, messages): (Vec<_>, Vec<_>) = (0..count).map(|_| self.message()).unzip();
            // In a gossip topic, a retry through another node would store the messages twice.
            let attempts = if self.mode == Mode::Leader { 3 } else { 1 };
            for attempt in 0..attempts {
                if !self.schedule(messages.clone(), attempt > 0).await {
                    continue;
                }
                // Cancel only if the first attempt succeeded. A retry may schedule a message that was already
                // delivered, and a confirmed cancellation would then look like a violation of D3.
                if attempt == 0 && self.world.chance(40) {
                    drop(tokio::spawn(self.clone().cancel(ids[0].clone())));
                }
                break;
            }
        }
    }

    /// Returns a new message, whose value is its id.
    fn message(&self) -> (String, DelayedMessage) {
        let id = self.world.next_batch().to_string();
        let delay = Duration::from_millis(self.world.below(DELAY_MS_MAX));
        let time = self.world.wall().after(delay);
        self.ledger.lock().on_created(&id, time);
        let header = Header {
            name: ID_HEADER.into(),
            value: Some(id.clone().into()),
        };
        let message = DelayedMessage {
            due: if self.world.chance(50) {
                DeliveryTime::After(delay)
            } else {
                DeliveryTime::At(time)
            },
            partition: self.world.chance(20).then_some(PartitionIndex(0)),
            record: Record {
                value: Some(id.clone().into()),
                headers: vec![header],
                ..Record::default()
            },
        };
        (id, message)
    }

    /// Returns true if the messages were acknowledged.
    async fn schedule(&self, messages: Vec<DelayedMessage>, is_retry: bool) -> bool {
        let sent = self
            .world
            .request(|it| async move { it.schedule(&self.topic, messages, Acks::Usual).await });
        let outcome = sent.await;
        let text = format_args!("scheduling: {outcome:?}");
        self.world.note(text);
        let Some(Ok(receipts)) = outcome else {
            return false;
        };
        for receipt in &receipts {
            self.world.lock().history.acknowledged += 1;
            let now = self.world.wall();
            self.ledger.lock().on_receipt(receipt, is_retry, now);
        }
        true
    }

    /// Cancels a message, often at the moment at which it is due.
    async fn cancel(self, id: String) {
        let due = self.ledger.lock().not_before(&id);
        let left = (due.as_millis() - self.world.wall().as_millis()).max(0);
        let pause = if self.world.chance(50) {
            left.unsigned_abs() + self.world.below(20)
        } else {
            self.world.below(left.unsigned_abs() + 1)
        };
        sleep(Duration::from_millis(pause.saturating_sub(10))).await;
        self.ledger.lock().set_may_be_cancelled(&id, true);
        let topic = &self.topic;
        let id = id.as_str();
        let outcome = self
            .world
            .request(|it| async move { it.cancel_scheduled(topic, id).await });
        let outcome = outcome.await;
        let text = format_args!("cancelling {id}: {outcome:?}");
        self.world.note(text);
        match outcome {
            Some(Ok(())) => {
                self.world.lock().report.cancelled += 1;
                let checked = self.ledger.lock().on_cancelled(id);
                self.world.record_violation(checked);
            }
            Some(Err(ScheduleError::Unknown | ScheduleError::Delivering)) => {
                self.ledger.lock().set_may_be_cancelled(id, false);
            }
            _ => {}
        }
    }
}
