//! Several producers that send full batches to the partitions in turn.
//!
//! Kafka serves one request of a connection at a time, and librdkafka puts one partition in a request. A single
//! producer would therefore measure Kafka's round trip instead of its throughput.
//!
//! A producer has at most one batch in flight for each partition. With idempotence, librdkafka holds back a second
//! one, and its broker thread spins while it waits, which would take a core from the servers.

use std::time::Instant;

use anyhow::Result;

use super::producer::{Producer, pause};
use super::topic::Topic;

const PRODUCERS: usize = 8;
/// The limit on each producer's unacknowledged batches.
const IN_FLIGHT_MAX: usize = 4;
const BATCH_MESSAGES_MAX: u32 = 1000;

pub(super) struct Pool {
    producers: Vec<Producer>,
    partitions: u64,
    /// Messages per batch.
    pub batch: u64,
    /// The number of messages sent, which is also the number of the next one.
    pub sent: u64,
}

impl Pool {
    /// Connects producers with batches of up to `batch_bytes`, unless the settings have `batch.num.messages`.
    pub(super) fn connect(topic: &Topic, batch_bytes: u32) -> Result<Self> {
        let default = batch_bytes
            .div_ceil(topic.run.size)
            .min(BATCH_MESSAGES_MAX)
            .to_string();
        let batch = topic.client.get("batch.num.messages").unwrap_or(&default);
        // A full batch leaves at once. The long linger only keeps a preempted thread from splitting it.
        let settings = [("batch.num.messages", batch), ("linger.ms", "100")];
        let producers = (0..PRODUCERS).map(|_| Producer::connect(topic, &settings));
        Ok(Self {
            producers: producers.collect::<Result<_>>()?,
            partitions: topic.run.partitions.into(),
            batch: batch.parse()?,
            sent: 0,
        })
    }

    /// Waits for room in the window and sends one batch. Calls `on_ack` with the send time of each acknowledged batch.
    pub(super) fn send(&mut self, mut on_ack: impl FnMut(Instant) -> Result<()>) -> Result<()> {
        let partition = i32::try_from(self.sent / self.batch % self.partitions)?;
        let began = Instant::now();
        loop {
            self.poll(&mut on_ack)?;
            let free = self
                .producers
                .iter_mut()
                .filter(|it| it.in_flight() < IN_FLIGHT_MAX && !it.is_sending_to(partition));
            if let Some(producer) = free.min_by_key(|it| it.in_flight()) {
                self.sent += self.batch;
                return producer.send(partition, self.sent - self.batch..self.sent);
            }
            pause(began)?;
        }
    }

    /// Waits until all batches are acknowledged.
    pub(super) fn flush(&mut self, mut on_ack: impl FnMut(Instant) -> Result<()>) -> Result<()> {
        let began = Instant::now();
        while self.producers.iter().any(|it| it.in_flight() > 0) {
            pause(began)?;
            self.poll(&mut on_ack)?;
        }
        Ok(())
    }

    /// Stores at least `batches` batches, equally many in each partition.
    pub(super) fn fill(&mut self, batches: u64) -> Result<()> {
        for _ in 0..batches.next_multiple_of(self.partitions) {
            self.send(|_| Ok(()))?;
        }
        self.flush(|_| Ok(()))
    }

    /// Stores a batch from every producer, so that all have their producer ids.
    pub(super) fn initialise(&mut self) -> Result<()> {
        for producer in &mut self.producers {
            producer.send(0, self.sent..self.sent + self.batch)?;
            self.sent += self.batch;
        }
        self.flush(|_| Ok(()))
    }

    fn poll(&mut self, on_ack: &mut impl FnMut(Instant) -> Result<()>) -> Result<()> {
        for producer in &mut self.producers {
            while let Some(sent) = producer.poll()? {
                on_ack(sent)?;
            }
        }
        Ok(())
    }
}
