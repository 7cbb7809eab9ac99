//! A consumer of all partitions, without group membership or commits.

use anyhow::{Context as _, Result};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::{Message as _, Offset};

use super::topic::{TIMEOUT, Topic};

/// Settings that keep librdkafka from pausing while it reads a backlog.
pub(super) const BACKLOG: [(&str, &str); 2] = [
    // The default pauses fetching for a second once `queued.min.messages` are queued. They last much longer than 5 ms.
    ("fetch.queue.backoff.ms", "5"),
    // A fetch of only the finished partitions would hold up the others for half a second.
    ("fetch.wait.max.ms", "10"),
];
const DEFAULTS: [(&str, &str); 4] = [
    // librdkafka needs a group id even for a manual assignment.
    ("group.id", "unused"),
    ("enable.auto.commit", "false"),
    ("enable.auto.offset.store", "false"),
    ("auto.offset.reset", "error"),
];

pub(super) struct Consumer {
    client: BaseConsumer,
    /// The number of messages in the topic when the consumer connected.
    pub stored: u64,
}

impl Consumer {
    /// Connects to all leaders, without fetching.
    pub(super) fn connect(topic: &Topic, settings: &[(&str, &str)]) -> Result<Self> {
        let config = topic.config(&[settings, &DEFAULTS].concat());
        let client = config.create().context("create a consumer")?;
        Ok(Self {
            stored: topic.stored_through(&client)?,
            client,
        })
    }

    /// Starts fetching every partition at `offset`.
    pub(super) fn start(&self, topic: &Topic, offset: u64) -> Result<()> {
        self.client
            .assign(&topic.partitions_at(Offset::Offset(offset.try_into()?))?)?;
        Ok(())
    }

    /// Waits for a message, and returns its number.
    pub(super) fn next(&self) -> Result<u64> {
        let message = loop {
            let polled = self.client.poll(TIMEOUT);
            match polled.context("a message was not delivered")? {
                // A killed node is still among the bootstrap addresses.
                Err(KafkaError::MessageConsumption(RDKafkaErrorCode::BrokerTransportFailure)) => {}
                result => break result?,
            }
        };
        let number = message.payload().and_then(<[u8]>::first_chunk);
        Ok(u64::from_le_bytes(*number.context("not a message")?))
    }
}
