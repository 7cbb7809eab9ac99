//! An idempotent producer with `acks=all`.
//!
//! Each message starts with its number. A partition acknowledges in order, so only the last message of a batch is
//! tracked.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail, ensure};
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext};
use rdkafka::{ClientContext, Message as _};

use super::topic::{TIMEOUT, Topic};

/// Settings that keep the client's backoff, of up to 10 s by default, out of the time to start or to fail over.
pub(super) const FAST_RETRIES: [(&str, &str); 7] = [
    ("linger.ms", "0"),
    ("retry.backoff.ms", "10"),
    ("retry.backoff.max.ms", "50"),
    ("reconnect.backoff.ms", "10"),
    ("reconnect.backoff.max.ms", "50"),
    ("topic.metadata.refresh.fast.interval.ms", "10"),
    ("topic.metadata.refresh.interval.ms", "100"),
];
const DEFAULTS: [(&str, &str); 2] = [("acks", "all"), ("enable.idempotence", "true")];
/// `BaseProducer::poll` always waits for its whole timeout, so the producer polls without one and sleeps instead.
const POLL_INTERVAL: Duration = Duration::from_micros(500);

pub(super) struct Producer {
    client: BaseProducer<DeliveryReports>,
    acknowledgements: Receiver<i32>,
    topic: Topic,
    payload: Vec<u8>,
    /// The partition and send time of each unacknowledged batch, oldest first.
    in_flight: VecDeque<(i32, Instant)>,
}

struct DeliveryReports {
    acknowledgements: Sender<i32>,
    first_error: OnceLock<KafkaError>,
}

impl Producer {
    pub(super) fn connect(topic: &Topic, settings: &[(&str, &str)]) -> Result<Self> {
        let (sender, acknowledgements) = channel();
        let reports = DeliveryReports {
            acknowledgements: sender,
            first_error: OnceLock::new(),
        };
        let config = topic.config(&[settings, &DEFAULTS].concat());
        let producer = Self {
            client: config
                .create_with_context(reports)
                .context("create a producer")?,
            acknowledgements,
            topic: topic.clone(),
            payload: vec![b'x'; topic.run.size as usize],
            in_flight: VecDeque::new(),
        };
        // Otherwise librdkafka may look up the topic only at its next periodic scan, a second later.
        producer
            .client
            .client()
            .fetch_metadata(Some(&topic.name), TIMEOUT)?;
        Ok(producer)
    }

    /// Sends message 0 to the first partition, and waits for its acknowledgement.
    pub(super) fn send_first(&mut self) -> Result<()> {
        self.send(0, 0..1)?;
        self.wait().map(drop)
    }

    /// Sends a batch with a message for each number.
    pub(super) fn send(&mut self, partition: i32, numbers: Range<u64>) -> Result<()> {
        self.in_flight.push_back((partition, Instant::now()));
        let timestamp = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
        for number in numbers.clone() {
            let head = self.payload.first_chunk_mut();
            *head.context("the message is too short")? = number.to_le_bytes();
            let remaining = usize::try_from(numbers.end - number - 1)?;
            let record = BaseRecord::<(), _, _>::with_opaque_to(&self.topic.name, remaining)
                .partition(partition)
                .timestamp(timestamp)
                .payload(&self.payload);
            self.client.send(record).map_err(|(error, _)| error)?;
        }
        Ok(())
    }

    /// Returns the send time of a newly acknowledged batch, if there is one.
    pub(super) fn poll(&mut self) -> Result<Option<Instant>> {
        loop {
            if let Some(error) = self.client.context().first_error.get() {
                bail!("a message was refused: {error}");
            }
            if let Ok(partition) = self.acknowledgements.try_recv() {
                let index = self.in_flight.iter().position(|(it, _)| *it == partition);
                let batch = self
                    .in_flight
                    .remove(index.context("unexpected acknowledgement")?);
                return Ok(batch.map(|(_, sent)| sent));
            }
            // A call handles only one event. The count includes pending events.
            let before = self.client.in_flight_count();
            self.client.poll(Duration::ZERO);
            if self.client.in_flight_count() == before {
                return Ok(None);
            }
        }
    }

    /// Waits until a batch is acknowledged, and returns its send time. Returns `None` if none is in flight.
    pub(super) fn wait(&mut self) -> Result<Option<Instant>> {
        let began = Instant::now();
        while self.in_flight() > 0 {
            if let Some(sent) = self.poll()? {
                return Ok(Some(sent));
            }
            pause(began)?;
        }
        Ok(None)
    }

    /// Returns the number of unacknowledged batches.
    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    pub(super) fn is_sending_to(&self, partition: i32) -> bool {
        self.in_flight.iter().any(|(it, _)| *it == partition)
    }
}

/// Sleeps until the next poll. Fails if an acknowledgement is overdue.
pub(super) fn pause(waiting_since: Instant) -> Result<()> {
    ensure!(waiting_since.elapsed() < TIMEOUT, "no acknowledgement");
    std::thread::sleep(POLL_INTERVAL);
    Ok(())
}

impl ClientContext for DeliveryReports {}

impl ProducerContext for DeliveryReports {
    /// The number of later messages in the batch.
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, remaining: usize) {
        match result {
            Ok(message) if remaining == 0 => {
                // The receiver outlives the client.
                let _ = self.acknowledgements.send(message.partition());
            }
            Ok(_) => {}
            Err((error, _)) => {
                self.first_error.get_or_init(|| error.clone());
            }
        }
    }
}
