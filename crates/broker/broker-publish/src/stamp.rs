//! Stamps records with the user who published them. See `docs/decisions/2027-01-02-stamps.md`.

use broker_access::Permit;
use broker_api::error::PublishError;
use broker_partitions::topic::Topic;
use bytes::Bytes;
use model::limits::BATCH_BYTES_MAX;
use model::{Header, Record};
use wire::batch::TimestampType;
use wire::{Batch, BatchBuilder, Compression, PUBLISHER_HEADER};

use super::PublishService;
use super::batches::unfit;

/// The verified publisher of records: a user's name, or `None` for a client that is not logged in as a user.
#[derive(Debug)]
struct PublisherStamp(Option<Bytes>);

impl PublishService {
    /// Sets the publisher header of each record to `user`, if the topic stamps its records.
    pub fn stamp<'a>(
        &self,
        topic: &Topic,
        user: Option<&str>,
        records: impl IntoIterator<Item = &'a mut Record>,
    ) {
        if let Some(stamp) = self.stamp_of(topic, user) {
            for record in records {
                stamp.apply(record);
            }
        }
    }

    /// Stamps the records of a client's batch. Waits only if the batch is compressed. The node's own batches keep their stamps.
    pub async fn stamp_batch(
        &self,
        topic: &Topic,
        permit: Permit<'_>,
        batch: Batch,
    ) -> Result<Batch, PublishError> {
        let stamp = permit
            .principal()
            .and_then(|it| self.stamp_of(topic, it.user()));
        let Some(stamp) = stamp else {
            return Ok(batch);
        };
        let bytes_max = topic.max_message_bytes();
        if batch.header().compression == Compression::None {
            return stamp.rebuild(batch, bytes_max);
        }
        let rebuilt = Box::pin(self.node.on_disk(move |_| stamp.rebuild(batch, bytes_max)));
        rebuilt.await.map_err(|_| PublishError::stopping())?
    }

    fn stamp_of(&self, topic: &Topic, user: Option<&str>) -> Option<PublisherStamp> {
        if !topic.may_stamp {
            return None;
        }
        if self.topics.stamps_publisher(topic) {
            return Some(PublisherStamp(
                user.map(|it| Bytes::copy_from_slice(it.as_bytes())),
            ));
        }
        // The records of a provisional topic may later be merged into a topic that stamps, so remove any claimed publisher.
        self.topics
            .is_provisional(topic.id)
            .then_some(PublisherStamp(None))
    }
}

impl PublisherStamp {
    /// Replaces any publisher header in a record with the verified publisher. Returns false if no header was removed or
    /// added.
    fn apply(&self, record: &mut Record) -> bool {
        let count = record.headers.len();
        // Ignore case, because a reader may treat header names as case-insensitive, as HTTP does.
        (record.headers).retain(|it| !it.name.eq_ignore_ascii_case(PUBLISHER_HEADER));
        record.headers.extend(self.0.clone().map(|user| Header {
            name: Bytes::from_static(PUBLISHER_HEADER),
            value: Some(user),
        }));
        self.0.is_some() || record.headers.len() != count
    }

    /// Rebuilds a batch with stamped records. Keeps the producer, its sequence and the number of records, so that a retry is
    /// still recognised.
    fn rebuild(&self, batch: Batch, bytes_max: usize) -> Result<Batch, PublishError> {
        let header = batch.header();
        // Readers skip control records, and a client's signed batch is refused later.
        if header.is_control || header.is_signed {
            return Ok(batch);
        }

        let undecodable = |why: String| PublishError::Undecodable { why };
        let mut builder = BatchBuilder::new(header.max_timestamp);
        let mut is_changed = false;
        for item in compress::records(&batch).map_err(|it| undecodable(it.to_string()))? {
            let (_, mut record) = item.map_err(|it| undecodable(it.to_string()))?;
            is_changed |= self.apply(&mut record);
            builder
                .push(&record)
                .map_err(|it| unfit(it, BATCH_BYTES_MAX))?;
        }
        if !is_changed {
            return Ok(batch);
        }

        if let Some(producer) = header.producer {
            builder = builder.producer(producer);
        }
        let compression = match header.compression {
            // The client filled its batch without allowing for the stamps. They compress well, so compression can make the
            // batch fit.
            Compression::None if builder.size() > bytes_max => Compression::Lz4,
            compression => compression,
        };

        let mut stamped = compress::build(builder, compression).ok_or(PublishError::Empty)?;
        if header.is_transactional {
            stamped = stamped.in_transaction();
        }
        if header.timestamp_type == TimestampType::LogAppendTime {
            stamped = stamped.appended_at(header.max_timestamp);
        }
        Ok(stamped)
    }
}
