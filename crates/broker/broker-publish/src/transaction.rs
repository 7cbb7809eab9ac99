//! Builds the batches of a request that runs a whole transaction.

use std::sync::Arc;

use broker_api::Acks;
use broker_api::error::PublishError;
use broker_partitions::topic::Topic;
use model::{PartitionIndex, Record, Timestamp};
use sorted::SortedMap;
use wire::Batch;

use super::PublishService;
use super::batches::pack;

/// A batch, with the caller-assigned number and the timestamp of each of its records.
pub type NumberedBatch = (Batch, Vec<(usize, Timestamp)>);

impl PublishService {
    /// Packs messages into batches without writing them, and returns the batches of each partition in order. Each
    /// message comes with the caller's number for it and its requested partition.
    pub async fn build_for_transaction(
        &self,
        topic: &Arc<Topic>,
        messages: Vec<(usize, Option<PartitionIndex>, &Record)>,
    ) -> Result<SortedMap<PartitionIndex, Vec<NumberedBatch>>, PublishError> {
        if !topic.needs_leaders() {
            return Err(PublishError::TransactionInGossip((&topic.name).into()));
        }
        let checked = self.check(topic, Acks::All).await?;
        let records = messages
            .iter()
            .map(|(_, requested, record)| (*requested, *record));
        let (batches, entries) = pack(&checked, records, self.node.time(), |_| false)?;
        let mut numbers = vec![Vec::new(); batches.len()];
        for ((number, ..), entry) in messages.iter().zip(entries) {
            if let Some(numbers) = numbers.get_mut(entry.batch) {
                numbers.push((*number, entry.timestamp));
            }
        }
        let mut by_partition = SortedMap::<_, Vec<_>>::new();
        for ((index, batch), numbers) in batches.into_iter().zip(numbers) {
            by_partition
                .entry(index)
                .or_default()
                .push((batch, numbers));
        }
        Ok(by_partition)
    }
}
