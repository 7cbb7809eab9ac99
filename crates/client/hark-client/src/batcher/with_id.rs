//! Records with a message id. The server deduplicates them only if they are published one by one, not in a raw batch.

use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http_api::{Encoding, PublishLine, record_answer};
use model::{Delivered, Offset, PartitionIndex, Record};
use wire::BatchBuilder;

use super::{Batcher, ClosedBatch, PartitionQueue, RecordError, unfit};
use crate::ranges::Ranges;

impl Batcher {
    /// Adds a record with a message id, like [`push`](Self::push). The record is sent in a request of its own, while no
    /// other request for its partition is in flight.
    pub fn push_with_id(
        &mut self,
        line: u64,
        record: &Record,
        id: &str,
    ) -> Result<(), RecordError> {
        if self.recipients.is_some() {
            return Err(RecordError::SealedWithId);
        }
        let max = self.settings.max_bytes;
        let mut builder = BatchBuilder::with_capacity(Default::default(), 0, max);
        builder.push(record).map_err(|error| unfit(error, max))?;
        let mut lines = Ranges::default();
        lines.insert(line);
        self.enqueue_alone(ClosedBatch {
            partition: self.partition_of_id(record.key.as_deref(), id),
            bytes: json_of(record, id, self.fixed).into(),
            lines: Arc::new(lines),
            message_bytes: record.value.as_ref().map_or(0, |value| value.len()),
            has_id: true,
        });
        Ok(())
    }

    /// Returns the partition of a record with a message id: the fixed one, or else the one that its key or id hashes
    /// to.
    ///
    /// The server chooses the partition in the same way, but with the topic's current partition count.
    pub(super) fn partition_of_id(&self, key: Option<&[u8]>, id: &str) -> PartitionIndex {
        let by_key =
            wire::partition_for_key(key.unwrap_or(id.as_bytes()), self.settings.partitions);
        self.fixed.unwrap_or(by_key)
    }

    pub(super) fn enqueue_alone(&mut self, closed: ClosedBatch) {
        let partition = closed.partition;
        self.bytes += closed.bytes.len();
        let queue = self.queues.entry(partition);
        let queue = queue.or_insert_with(PartitionQueue::new);
        queue.close(partition);
        queue.full.push_back(closed);
    }
}

/// Returns the fields of `POST /publish` except `topic`, as a JSON object.
fn json_of(record: &Record, id: &str, partition: Option<PartitionIndex>) -> Vec<u8> {
    let line = PublishLine {
        id: Some(id.into()),
        ..line_of(record, partition)
    };
    // Serializing strings and numbers cannot fail.
    serde_json::to_vec(&line).unwrap_or_default()
}

pub(crate) fn line_of(record: &Record, partition: Option<PartitionIndex>) -> PublishLine<'static> {
    let only_headers = Delivered {
        partition: PartitionIndex(0),
        offset: Offset::ZERO,
        record: Record {
            headers: record.headers.clone(),
            ..Record::default()
        },
    };
    // Use base64, because JSON escaping can make text six times as long, which could exceed the request size limit.
    let base64 = |bytes: &bytes::Bytes| BASE64_STANDARD.encode(bytes).into();
    PublishLine {
        key: record.key.as_ref().map(base64),
        message: record.value.as_ref().map(base64),
        headers: record_answer(&only_headers).headers,
        partition: partition.map(|it| it.0),
        timestamp: record.timestamp.map(|it| it.as_millis()),
        key_encoding: Encoding::Base64,
        message_encoding: Encoding::Base64,
        ..PublishLine::default()
    }
}

/// Returns the body of `POST /publish` for a batch that [has an id](ClosedBatch::has_id).
pub(crate) fn publish_body(topic: &str, batch: &ClosedBatch) -> Vec<u8> {
    let topic = serde_json::Value::from(topic);
    let fields = batch.bytes.get(1..).unwrap_or_default();
    [format!("{{\"topic\":{topic},").as_bytes(), fields].concat()
}
