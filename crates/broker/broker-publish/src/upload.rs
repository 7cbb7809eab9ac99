//! Uploads an origin log of a lost cluster to a gossip topic, once, however many edge nodes have a replica of it.
//!
//! All of them act as the same idempotent producer, whose sequence numbers count the log's records, and all append to the same
//! hub. That hub stores each record once, and tells a node that is behind where to continue.

use broker_api::Acks;
use broker_api::error::{Outage, PublishError};
use broker_partitions::topic::GossipTopic;
use broker_remote::CALL_TIMEOUT;
use model::{Delivered, ProducerId, Sequence, Timestamp};
use wire::BatchBuilder;

use crate::republish::numbered;
use crate::{PublishService, StoredRange};

const BATCH_BYTES: usize = 64 << 10;

impl PublishService {
    /// Returns the number of records that this call has added.
    pub async fn upload(
        &self,
        mut range: StoredRange,
        target: &GossipTopic,
    ) -> Result<u64, PublishError> {
        let hub = self.topics.assigned_replicas(target).into_iter().min();
        let hub = hub.ok_or(PublishError::LeaderUnavailable(Outage::Isolated))?;
        let id = ProducerId::drawn(overlay::draw(range.log, range.offsets.start.get()));
        let batch_bytes = BATCH_BYTES.min(target.max_message_bytes() / 2);
        // The sequence number of the next record, and the number of records from there on that the hub has.
        let (mut next, mut known, mut added) = (Sequence::ZERO, 0, 0);
        while let Some(records) = self.read_next(&mut range).await? {
            let mut rest = records.as_slice();
            loop {
                let skipped = rest.len().min(known);
                rest = rest.get(skipped..).unwrap_or_default();
                next = next.wrapping_add(skipped as u32);
                known -= skipped;
                let Some(batch) = numbered(id, &mut next.clone(), first_batch(rest, batch_bytes)?)
                else {
                    break;
                };
                let (count, revision) = (batch.header().record_count, target.agreed().changed);
                let append = (batch, Acks::Usual);
                let appended = self.append_at(hub, revision, target.id, append, CALL_TIMEOUT);
                known = match appended.await {
                    Ok(receipt) => {
                        added += if receipt.duplicate {
                            0
                        } else {
                            u64::from(count)
                        };
                        count as usize
                    }
                    Err(PublishError::OutOfOrder { expected, given }) if expected > given => {
                        expected.abs_diff(given) as usize
                    }
                    Err(error) => return Err(error),
                };
            }
        }
        Ok(added)
    }
}

fn first_batch(records: &[Delivered], bytes_max: usize) -> Result<BatchBuilder, PublishError> {
    let mut builder = BatchBuilder::new(Timestamp::default());
    for Delivered { record, .. } in records {
        if builder.record_count() > 0 && builder.size() + record.size() > bytes_max {
            break;
        }
        builder.push(record)?;
    }
    Ok(builder)
}
