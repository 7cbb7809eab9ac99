//! A broker in this process, on the log engine, as `hark serve` puts it together.

use broker::{Broker, NewTopic};
use bytes::Bytes;
use model::{Record, Timestamp, TopicName};
use terminal::exit::{Failure, Outcome, While as _};
use wire::{Batch, BatchBuilder};

use super::machine::noise;

/// Bytes of one record's value.
pub(super) const RECORD_BYTES: usize = 1024;

/// Makes a topic.
pub(super) async fn topic(broker: &Broker, name: &str, partitions: u32) -> Outcome<TopicName> {
    let name: TopicName = name.parse().while_doing("name a topic")?;
    let topic = NewTopic {
        partitions: Some(partitions),
        ..NewTopic::named(name.clone())
    };
    broker
        .create_topic(topic)
        .await
        .while_doing("make a topic")?;
    Ok(name)
}

/// A batch of this many records of 1 KB.
pub(super) fn batch(records: usize) -> Outcome<Batch> {
    let value = Bytes::from(noise(RECORD_BYTES));
    let record = Record {
        value: Some(value),
        ..Record::default()
    };
    let mut builder = BatchBuilder::new(now());
    for _ in 0..records {
        builder.push(&record).while_doing("build a batch")?;
    }
    builder
        .build()
        .ok_or_else(|| Failure::failed("a batch needs records"))
}

fn now() -> Timestamp {
    broker::seams::Clock::wall(&broker::seams::SystemClock::new())
}
