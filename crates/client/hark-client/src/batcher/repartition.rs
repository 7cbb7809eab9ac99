//! Moves unsent records to the partitions of a topic that has changed.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use model::{PartitionIndex, Record};
use serde_json::Value;
use sorted::Order as _;
use wire::Batch;

use super::{BatchSettings, Batcher, ClosedBatch, RecordError};

/// A record that no server has stored.
enum Unsent {
    /// Already sealed, if the producer seals.
    Record(Record),
    WithId(ClosedBatch),
}

impl Batcher {
    /// Continues with other settings. Keeps the queued records and those of the `refused` batches, in their order. No other
    /// batch may be in flight.
    pub(crate) fn repartition(
        &mut self,
        settings: BatchSettings,
        refused: Vec<ClosedBatch>,
    ) -> Result<(), RecordError> {
        let mut batches = refused;
        for (partition, queue) in &mut self.queues {
            queue.close(*partition);
            batches.extend(queue.full.drain(..));
        }
        let mut unsent = Vec::new();
        for batch in batches {
            unsent.extend(records_of(batch)?);
        }
        unsent.order_by_key(|(line, _)| *line);
        let fixed = self
            .fixed
            .map(|it| PartitionIndex(it.0 % settings.partitions.max(1)));
        // These records were accepted under the old limit. If it was lowered, the server refuses them.
        let max_bytes = settings.max_bytes.max(self.settings.max_bytes);
        let mut next = Self::new(
            BatchSettings {
                max_bytes,
                ..settings
            },
            fixed,
        );
        for (line, record) in unsent {
            match record {
                Unsent::Record(record) => next.push(line, &record)?,
                Unsent::WithId(batch) => next.requeue_with_id(batch),
            }
        }
        next.settings = settings;
        if let Some(recipients) = self.recipients.take() {
            next.seal_for(recipients);
        }
        *self = next;
        Ok(())
    }

    fn requeue_with_id(&mut self, mut batch: ClosedBatch) {
        let mut line: Value = serde_json::from_slice(&batch.bytes).unwrap_or_default();
        let text = |field: &str| line.get(field).and_then(Value::as_str);
        let key = text("key").and_then(|key| BASE64_STANDARD.decode(key).ok());
        batch.partition = self.partition_of_id(key.as_deref(), text("id").unwrap_or_default());
        if let Some(partition) = line.get_mut("partition").filter(|_| self.fixed.is_some()) {
            *partition = batch.partition.0.into();
            batch.bytes = line.to_string().into();
        }
        self.enqueue_alone(batch);
    }
}

/// Returns the records of a batch with the numbers that the caller gave them.
fn records_of(closed: ClosedBatch) -> Result<Vec<(u64, Unsent)>, RecordError> {
    if closed.has_id {
        return Ok(vec![(closed.lines.first(), Unsent::WithId(closed))]);
    }
    let batch = Batch::parse(closed.bytes)?;
    let lines = closed.lines.runs().flat_map(|(first, last)| first..=last);
    let records = lines.zip(batch.records_in(batch.payload()));
    records
        .map(|(line, record)| Ok((line, Unsent::Record(record?.1))))
        .collect()
}
