//! Uploads the part of an origin log that a cluster has lost. The cluster stores that part only once, even if many edge
//! nodes upload their replicas of it.
//!
//! All edge nodes send their records to the same hub. The hub stores each contiguous range of offsets under an
//! idempotent producer whose id encodes the range's first offset, and whose sequence numbers count from there. The
//! hub's producer table therefore shows which offsets it has.

use std::ops::Range;
use std::sync::Arc;

use broker_api::Acks;
use broker_api::error::{Outage, PublishError, TopicError, TopicRef};
use broker_partitions::replica::Replica;
use broker_partitions::topic::GossipTopic;
use broker_remote::version::VERSION_OF_UPLOADS;
use broker_remote::{CALL_TIMEOUT, unexpected};
use catalog::NodeState;
use links::prelude::*;
use model::{
    Delivered, OFFSETS_PER_EPOCH, Offset, PartitionId, ProducerEpoch, ProducerId, Sequence,
    Timestamp, TopicId,
};
use wire::batch::Producer;
use wire::{Batch, BatchBuilder};

use crate::rpc::{Request, Response};
use crate::{PublishService, StoredRange};

const BATCH_BYTES: usize = 64 << 10;

/// The records of a lost log from `first` (inclusive) to `end` (exclusive). They lie within one block of
/// [`OFFSETS_PER_EPOCH`] offsets.
#[derive(Debug)]
pub struct UploadedPart {
    pub(crate) log: PartitionId,
    pub(crate) first: Offset,
    pub(crate) end: Offset,
    pub(crate) batch: Batch,
}

impl PublishService {
    pub async fn upload(
        &self,
        mut range: StoredRange,
        target: &GossipTopic,
    ) -> Result<(), PublishError> {
        let catalog = self.node.catalog();
        if let Some(older) = catalog.nodes_older_than(VERSION_OF_UPLOADS).next() {
            return Err(TopicError::Unavailable(Outage::OlderRelease(older.id)).into());
        }

        // Choose the hub independently of the topic's replicas, because a change of mode reassigns those.
        let hub = catalog
            .hubs()
            .filter(|it| it.state == NodeState::Active)
            .map(|it| it.id)
            .min()
            .ok_or(PublishError::LeaderUnavailable(Outage::Isolated))?;

        let batch_bytes = BATCH_BYTES.min(target.max_message_bytes() / 2);
        // The range of offsets that the hub has most recently reported as stored.
        let mut stored = Range::<Offset>::default();
        while let Some(records) = self.read_next(&mut range).await? {
            let mut rest = records.as_slice();
            while let Some(part) = next_part(range.log, &mut rest, &stored, batch_bytes)? {
                let topic = target.id;
                let revision = target.agreed().changed;
                let request = Request::Upload { topic, part };
                let uploaded = self.remote.request(hub, revision, request, CALL_TIMEOUT);
                stored = match uploaded.await {
                    Ok(Response::Uploaded(run)) => run.map(|(first, end)| first..end)?,
                    other => return Err(PublishError::OutcomeUnknown(unexpected(hub, other))),
                };
            }
        }
        Ok(())
    }

    /// Appends a part to this node's origin log, and returns its offsets. If the part overlaps earlier uploads, appends
    /// nothing and returns the offsets of the first overlapping upload.
    pub(crate) async fn store_upload(
        &self,
        topic: TopicId,
        part: UploadedPart,
    ) -> Result<(Offset, Offset), PublishError> {
        let target = self.topics.gossip_by_id(topic);
        let target = target.ok_or(TopicError::Unknown(TopicRef::Id(topic)))?;
        let own = target.replica(self.gossip.begin_own_log(&target).await?);
        let own = own.ok_or_else(PublishError::stopping)?;
        let _upload_lock = self.upload_lock.lock().await;
        // Wait for writes in flight, because the caller of an earlier upload may have stopped waiting for the disk.
        let written = own.next_offset();
        own.until(|| own.synced_end() >= written).await;

        let block = block_of(part.first);
        let drawn = ProducerId::drawn(overlay::draw(part.log, block.get())).0;
        let first_id = drawn - drawn % OFFSETS_PER_EPOCH;
        let runs_in = |log: &Replica| {
            let producers = log.active_producers();
            producers.into_iter().filter_map(move |it| {
                let place = it.id.0.checked_sub(first_id);
                let first = block.saturating_add(place.filter(|it| *it < OFFSETS_PER_EPOCH)?);
                Some(first..first.saturating_add(it.next_sequence.to_wire().unsigned_abs().into()))
            })
        };
        let earlier = self.topics.predecessors_of(&target);
        let earlier = earlier.iter().filter_map(|it| it.replica(own.id.index));
        let mut runs = earlier
            .chain([Arc::clone(&own)])
            .flat_map(|it| runs_in(&it));
        if let Some(run) = runs.find(|it| it.start < part.end && it.end > part.first) {
            return Ok((run.start, run.end));
        }
        let continued = runs_in(&own).find(|it| it.end == part.first);
        let first = continued.map_or(part.first, |it| it.start);
        let count = part.batch.header().record_count;
        let skipped = (part.end.since(first) as u32).saturating_sub(count);
        let batch = part.batch.produced_by(Producer {
            id: ProducerId(first_id + first.since(block)),
            epoch: ProducerEpoch(0),
            base_sequence: Sequence::ZERO.wrapping_add(skipped),
        });
        self.append_for_drained(topic, batch, Acks::Usual).await?;
        Ok((part.first, part.end))
    }
}

/// Skips the leading records whose offsets are in `stored`, and returns the next records as one batch. The batch never
/// overlaps `stored`: if it begins before that range, it also ends before it.
fn next_part(
    log: PartitionId,
    records: &mut &[Delivered],
    stored: &Range<Offset>,
    bytes_max: usize,
) -> Result<Option<UploadedPart>, PublishError> {
    while records
        .first()
        .is_some_and(|it| stored.contains(&it.offset))
    {
        records.split_off_first();
    }
    let Some(first) = records.first().map(|it| it.offset) else {
        return Ok(None);
    };

    let mut builder = BatchBuilder::new(Timestamp::default());
    let mut end = first;
    for Delivered { offset, record, .. } in *records {
        let is_full = builder.record_count() > 0 && builder.size() + record.size() > bytes_max;
        let reaches_stored = first < stored.start && *offset >= stored.start;
        let leaves_block = block_of(*offset) != block_of(first);
        if is_full || reaches_stored || leaves_block {
            break;
        }

        builder.push(record)?;
        end = offset.saturating_add(1);
    }

    Ok(builder.build().map(|batch| UploadedPart {
        log,
        first,
        end,
        batch,
    }))
}

fn block_of(offset: Offset) -> Offset {
    Offset::new(offset.get() - offset.get() % OFFSETS_PER_EPOCH).unwrap_or_default()
}
