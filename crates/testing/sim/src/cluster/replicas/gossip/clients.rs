//! Clients of a gossip topic. Each publisher uses one node, and readers switch between nodes.

use std::time::Duration;

use broker::{ReadStart, Receipt};
use model::{Instant, Mode, PartitionIndex, Sequence};
use simcluster::{Machine, REQUEST_TIMEOUT};
use tokio::time::timeout;
use wire::Batch;
use wire::batch::Producer;

use super::super::check::{G2, G5};
use super::super::contents::BatchNumber;
use super::super::publishers::{Topic, append};
use super::super::world::World;
use super::reader::ReaderChecker;
use crate::check::{Violation, ensure};

/// A timeout so short that the client retries while its first attempt is still in flight.
const SHORT_TIMEOUT: Duration = Duration::from_micros(300);
/// The longest time that a node may reject batches, as when it does not know the topic yet or its disk is slow.
const REFUSING_MAX: Duration = Duration::from_secs(8);

/// The time since which a running node has rejected every batch.
type RejectingSince = Option<Instant>;

impl World {
    pub(super) async fn publish_with_retries(self, topic: Topic, machine: Machine) {
        let grant = self.grant().await;
        let mut next = Sequence::ZERO;
        let mut refusing = None;
        loop {
            let records = 1 + self.below(3) as u32;
            let number = self.next_batch();
            let producer = Producer {
                id: grant.id,
                epoch: grant.epoch,
                base_sequence: next,
            };
            let batch = self.batch(Some(producer), number, records);
            self.lock().witness.origins.note_sequence(number);
            while !self
                .publish_at(&topic, machine, number, &batch, &mut refusing)
                .await
            {
                self.think(100).await;
            }
            next = next.wrapping_add(records);
            self.think(200).await;
        }
    }

    pub(super) async fn publish_once(self, topic: Topic, machine: Machine) {
        let mut refusing = None;
        loop {
            let number = self.next_batch();
            let batch = self.batch(None, number, 1);
            self.publish_at(&topic, machine, number, &batch, &mut refusing)
                .await;
            self.think(200).await;
        }
    }

    /// Makes one attempt. Returns whether the batch was acknowledged.
    pub(super) async fn publish_at(
        &self,
        topic: &Topic,
        machine: Machine,
        number: BatchNumber,
        batch: &Batch,
        refusing: &mut RejectingSince,
    ) -> bool {
        let Some((life, broker)) = self.broker_on(machine) else {
            *refusing = None;
            return false;
        };
        let index = PartitionIndex(0);
        let asked = append(&broker, &topic.name, topic.id, index, batch.clone());
        let time_limit = match self.below(20) {
            0 => SHORT_TIMEOUT,
            _ => REQUEST_TIMEOUT,
        };
        let answer = timeout(time_limit, life.run_until_exit(asked)).await;
        self.note(format_args!(
            "publish {number} to node {machine}: {answer:?}"
        ));
        match answer {
            Ok(Some(Ok(receipt))) => {
                *refusing = None;
                self.lock().count_acknowledged(machine);
                self.record_violation(self.g2_acked_batch_is_durable(topic, number, &receipt));
                true
            }
            // A node whose disk hangs or is full cannot store the batch itself, so it may refuse it.
            Ok(Some(Err(_))) if self.lacks_disk(machine) => {
                *refusing = None;
                false
            }
            Ok(Some(Err(error))) => {
                let since = *refusing.get_or_insert_with(|| self.now());
                let is_short = self.now().since(since) < REFUSING_MAX;
                self.record_violation(ensure(is_short, G5, || {
                    format!("node {machine} runs and has refused since {since:?}: {error}")
                }));
                false
            }
            // The request timed out, or the node was killed or paused.
            _ => {
                *refusing = None;
                false
            }
        }
    }

    fn lacks_disk(&self, machine: Machine) -> bool {
        let now = self.now();
        let machine = &self.lock().machines[machine];
        now < machine.disk_hangs_until.max(machine.disk_is_full_until)
    }

    fn g2_acked_batch_is_durable(
        &self,
        topic: &Topic,
        number: BatchNumber,
        receipt: &Receipt,
    ) -> Result<(), Violation> {
        let log = topic.partition(receipt.partition);
        let base = self.lock().witness.origins.base_in(log, number);
        ensure(
            base == Some(receipt.offset) && receipt.mode == Mode::Gossip,
            G2,
            || format!("batch {number} is at {base:?} of {log}, and the receipt says {receipt:?}"),
        )
    }

    /// Reads the topic from the beginning, forever.
    pub(super) async fn follow(self, topic: Topic) {
        let mut check = ReaderChecker::during_faults(self.lock().witness.origins.clone());
        let mut start = ReadStart::Earliest;
        loop {
            if let Some(polled) = self.poll(&topic, &start).await {
                self.record_violation(check.receive(&topic, &polled));
                start = ReadStart::Cursor(polled.cursor);
            }
            self.think(60).await;
        }
    }
}
