//! Builds the batches of a request that runs a whole transaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_api::Acks;
use broker_api::error::PublishError;
use broker_partitions::topic::Topic;
use model::limits::BATCH_RECORDS_MAX;
use model::{PartitionIndex, Record, Timestamp};
use wire::{Batch, BatchBuilder};

use super::PublishService;
use super::batches::{size_at_most, unfit};

/// A batch, with the caller's number and the timestamp of each of its records.
pub type NumberedBatch = (Batch, Vec<(usize, Timestamp)>);

impl PublishService {
    /// Returns the batches of each partition, in order. Nothing is written.
    pub async fn build_for_transaction(
        &self,
        topic: &Arc<Topic>,
        messages: Vec<(usize, Option<PartitionIndex>, &Record)>,
    ) -> Result<BTreeMap<PartitionIndex, Vec<NumberedBatch>>, PublishError> {
        if !topic.needs_leaders() {
            return Err(PublishError::TransactionInGossip((&topic.name).into()));
        }
        let checked = self.check(topic, Acks::All).await?;
        let (now, max, mut spread) = (self.node.time(), topic.max_message_bytes(), topic.spread());
        let mut builders = BTreeMap::<_, Vec<(BatchBuilder, Vec<_>)>>::new();
        for (number, requested, record) in messages {
            let (size, partition) = (
                size_at_most(record),
                checked.choose(requested, record, &mut spread)?,
            );
            let batches = builders.entry(partition).or_default();
            let has_room = |(it, numbers): &(BatchBuilder, Vec<_>)| {
                numbers.len() < BATCH_RECORDS_MAX && it.size() + size <= max
            };
            if !batches.last().is_some_and(has_room) {
                batches.push((BatchBuilder::with_capacity(now, size, max), Vec::new()));
            }
            if let Some((builder, numbers)) = batches.last_mut() {
                builder.push(record).map_err(|error| unfit(error, max))?;
                numbers.push((number, record.timestamp.unwrap_or(now)));
            }
        }
        let build = |(builder, numbers): (BatchBuilder, _)| Some((builder.build()?, numbers));
        let built = builders
            .into_iter()
            .map(|(index, it)| (index, it.into_iter().filter_map(build).collect()));
        Ok(built.collect())
    }
}
