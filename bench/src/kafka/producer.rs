//! An idempotent producer with `acks=all`.
//!
//! It sends bursts of messages to the partitions in turn. A partition acknowledges in order, so only the last message
//! of a burst is timed. Each message starts with the offset that it should get.

use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail, ensure};
use rdkafka::ClientContext;
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext};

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
const DEFAULTS: [(&str, &str); 3] = [
    ("acks", "all"),
    ("enable.idempotence", "true"),
    // Unlimited: the caller bounds the messages in flight.
    ("queue.buffering.max.messages", "0"),
];
/// `BaseProducer::poll` always waits for its whole timeout, so the producer polls without one and sleeps instead.
const POLL_INTERVAL: Duration = Duration::from_micros(500);
/// The delivery tag of a message that does not end a burst. Other tags are send times in microseconds.
const UNTIMED: usize = usize::MAX;

pub(super) struct Producer {
    client: BaseProducer<DeliveryReports>,
    acknowledgements: Receiver<usize>,
    topic: Topic,
    payload: Vec<u8>,
    /// The next offset of each partition.
    offsets: Vec<u64>,
    /// The round-robin position.
    partition: usize,
    /// The origin of send times.
    epoch: Instant,
    pub bursts_in_flight: usize,
}

struct DeliveryReports {
    acknowledgements: Sender<usize>,
    first_error: OnceLock<KafkaError>,
}

impl Producer {
    /// Connects, and waits until every partition has acknowledged one message.
    pub(super) fn connect(topic: &Topic, settings: &[(&str, &str)]) -> Result<Self> {
        let (sender, acknowledgements) = channel();
        let reports = DeliveryReports {
            acknowledgements: sender,
            first_error: OnceLock::new(),
        };
        let config = topic.config(&[settings, &DEFAULTS].concat());
        let mut producer = Self {
            client: config
                .create_with_context(reports)
                .context("create a producer")?,
            acknowledgements,
            topic: topic.clone(),
            payload: vec![b'x'; topic.run.size as usize],
            offsets: vec![0; topic.run.partitions as usize],
            partition: 0,
            epoch: Instant::now(),
            bursts_in_flight: 0,
        };
        // Otherwise librdkafka may look up the topic only at its next periodic scan, a second later.
        producer
            .client
            .client()
            .fetch_metadata(Some(&topic.name), TIMEOUT)?;
        for _ in 0..topic.run.partitions {
            producer.send(1)?;
        }
        while producer.wait()?.is_some() {}
        Ok(producer)
    }

    /// Sends a burst of `count` messages to the next partition.
    pub(super) fn send(&mut self, count: u64) -> Result<()> {
        let sent = usize::try_from(self.epoch.elapsed().as_micros())?;
        let timestamp = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
        let partition = i32::try_from(self.partition)?;
        let offset = self
            .offsets
            .get_mut(self.partition)
            .context("no partition")?;
        for n in 1..=count {
            *self
                .payload
                .first_chunk_mut()
                .context("the message is too short")? = offset.to_le_bytes();
            *offset += 1;
            let tag = if n == count { sent } else { UNTIMED };
            let record = BaseRecord::<(), _, _>::with_opaque_to(&self.topic.name, tag)
                .partition(partition)
                .timestamp(timestamp)
                .payload(&self.payload);
            self.client.send(record).map_err(|(error, _)| error)?;
        }
        self.partition = (self.partition + 1) % self.offsets.len();
        self.bursts_in_flight += 1;
        Ok(())
    }

    /// Returns the send time of a newly acknowledged burst, if there is one.
    pub(super) fn poll(&mut self) -> Result<Option<Instant>> {
        loop {
            if let Some(error) = self.client.context().first_error.get() {
                bail!("a message was refused: {error}");
            }
            if let Ok(micros) = self.acknowledgements.try_recv() {
                self.bursts_in_flight -= 1;
                return Ok(Some(self.epoch + Duration::from_micros(micros as u64)));
            }
            // A call handles only one event. The count includes pending events.
            let before = self.client.in_flight_count();
            self.client.poll(Duration::ZERO);
            if self.client.in_flight_count() == before {
                return Ok(None);
            }
        }
    }

    /// Waits until a burst is acknowledged, and returns its send time. Returns `None` if none is in flight.
    pub(super) fn wait(&mut self) -> Result<Option<Instant>> {
        let began = Instant::now();
        while self.bursts_in_flight > 0 {
            if let Some(sent) = self.poll()? {
                return Ok(Some(sent));
            }
            ensure!(began.elapsed() < TIMEOUT, "no acknowledgement");
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(None)
    }

    /// Returns the number of messages sent so far.
    pub(super) fn sent(&self) -> u64 {
        self.offsets.iter().sum()
    }
}

impl ClientContext for DeliveryReports {}

impl ProducerContext for DeliveryReports {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, tag: usize) {
        if let Err((error, _)) = result {
            self.first_error.get_or_init(|| error.clone());
        } else if tag != UNTIMED {
            // The receiver outlives the client.
            let _ = self.acknowledgements.send(tag);
        }
    }
}
