//! Redistributes unsent records over the partitions after the topic has changed.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http_api::BatchReceipt;
use model::{PartitionIndex, Record};
use serde_json::Value;
use sorted::{Order as _, SortedMap};
use wire::Batch;

use super::{BatchSettings, Batcher, ClosedBatch, PartitionQueue, RecordError};

/// A record that no server has stored.
enum UnsentRecord {
    /// A record without a message id. If the producer seals (encrypts) payloads, this one is already sealed.
    Record(Record),
    WithId(ClosedBatch),
}

impl Batcher {
    /// Checks whether a receipt reports added partitions.
    ///
    /// If so, the batcher starts to use them once no batch is in flight. The caller must give its records ascending
    /// `line` numbers, because queued records are redistributed in that order.
    pub fn follow_growth(&mut self, receipt: &BatchReceipt) {
        let is_new = |count: &u32| *count > self.settings.partitions && self.fixed.is_none();
        self.grown_to = self.grown_to.max(receipt.partition_count.filter(is_new));
    }

    /// Switches to new settings, and requeues the queued records and those of the `refused` batches in their original
    /// order. No other batch may be in flight.
    pub(crate) fn repartition(
        &mut self,
        settings: BatchSettings,
        refused: Vec<ClosedBatch>,
    ) -> Result<(), RecordError> {
        self.close_all();
        self.requeue(settings, refused, SortedMap::new())
    }

    /// Spreads the queued records over more partitions. The producer id stays, so the sequence numbers continue.
    pub(super) fn grow(&mut self, partitions: u32) {
        self.grown_to = None;
        self.close_all();
        let queues = self.queues.iter();
        let queues = queues.map(|(index, it)| (*index, it.emptied())).collect();
        let settings = BatchSettings {
            partitions,
            ..self.settings
        };
        // If requeueing fails, the records stay queued for the old partitions.
        let requeued = self.requeue(settings, Vec::new(), queues);
        debug_assert_eq!(requeued, Ok(()), "these records were queued before");
    }

    /// Adds the records of `batches` and of all closed batches to `queues`, which must be empty. Changes nothing if it
    /// fails.
    fn requeue(
        &mut self,
        settings: BatchSettings,
        mut batches: Vec<ClosedBatch>,
        queues: SortedMap<PartitionIndex, PartitionQueue>,
    ) -> Result<(), RecordError> {
        batches.extend(self.queues.values().flat_map(|it| &it.full).cloned());
        let mut unsent = Vec::new();
        for batch in batches {
            unsent.extend(records_of(batch)?);
        }
        unsent.order_by_key(|(line, _)| *line);

        let fixed = self
            .fixed
            .map(|it| PartitionIndex(it.0 % settings.partitions.max(1)));
        // Use the larger size limit, because these records were already accepted under the old one. If the limit was
        // lowered, it is the server that refuses them.
        let max_bytes = settings.max_bytes.max(self.settings.max_bytes);
        let mut next = Self::new(
            BatchSettings {
                max_bytes,
                ..settings
            },
            fixed,
        );
        next.queues = queues;

        for (line, record) in unsent {
            match record {
                UnsentRecord::Record(record) => next.push(line, &record)?,
                UnsentRecord::WithId(batch) => next.requeue_with_id(batch),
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

impl PartitionQueue {
    /// Returns an empty queue whose next sequence number is that of this queue's first unsent record.
    fn emptied(&self) -> Self {
        let first = self.full.iter().find(|it| !it.has_id);
        let first = first.and_then(|it| Batch::parse(it.bytes.clone()).ok()?.header().producer);
        Self {
            next: first.map_or(self.next, |it| it.base_sequence),
            is_known: self.is_known,
            ..Self::new()
        }
    }
}

/// Returns the records of a batch with the numbers that the caller gave them.
fn records_of(closed: ClosedBatch) -> Result<Vec<(u64, UnsentRecord)>, RecordError> {
    if closed.has_id {
        return Ok(vec![(closed.lines.first(), UnsentRecord::WithId(closed))]);
    }
    let batch = Batch::parse(closed.bytes)?;
    let lines = closed.lines.runs().flat_map(|(first, last)| first..=last);
    let records = lines.zip(batch.records_in(batch.payload()));
    records
        .map(|(line, record)| Ok((line, UnsentRecord::Record(record?.1))))
        .collect()
}
