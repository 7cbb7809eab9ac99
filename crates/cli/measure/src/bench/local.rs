//! Creates topics and batches for the in-process benchmarks.

use broker::{Broker, NewTopic};
use bytes::Bytes;
use model::{Record, TopicName};
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::time::timestamp;
use wire::{Batch, BatchBuilder};

use super::machine::noise;

pub(super) const RECORD_BYTES: usize = 1024;

pub(super) async fn topic(broker: &Broker, name: &str, partitions: u32) -> Outcome<TopicName> {
    let name: TopicName = name.parse().while_doing("name a topic")?;
    let topic = NewTopic {
        partitions: Some(partitions),
        ..NewTopic::named(name.clone())
    };
    let created = broker.create_topic(topic).await;
    created.while_doing("create a topic")?;
    Ok(name)
}

pub(super) fn batch(records: usize) -> Outcome<Batch> {
    let value = Bytes::from(noise(RECORD_BYTES));
    let record = Record {
        value: Some(value),
        ..Record::default()
    };
    let mut builder = BatchBuilder::new(timestamp().unwrap_or_default());
    for _ in 0..records {
        builder.push(&record).while_doing("build a batch")?;
    }
    builder
        .build()
        .ok_or_else(|| Failure::failed("a batch needs records"))
}
