//! Looks for duplicates in the places where a topic stored records before its mode or partition count changed. Predecessors are
//! queried in the same way as for the [`retries`](crate::retries) of a producer.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{Outage, PublishError};
use broker_api::{Acks, ID_WINDOW, Publish, id_of};
use broker_partitions::replica::AppendOutcome;
use broker_partitions::topic::Topic;
use catalog::SuccessorLink;
use links::prelude::*;
use model::Record;
use model::limits::BATCH_BYTES_MAX;
use sorted::SortedSet;
use tasks::join_all;

use super::partition_with_id;
use crate::PublishService;
use crate::batches::with_id;
use crate::check::AppendOptions;

/// The period after a change of mode or partition count during which the predecessor is queried. It allows for
/// partitions that close late.
const LOOKUP_PERIOD: Duration = ID_WINDOW.saturating_mul(2);

impl PublishService {
    /// Adds the receipts of duplicates that are stored in another partition, because their key or id mapped to that
    /// partition before partitions were added in place.
    pub(crate) async fn find_ids_before_growth(
        &self,
        topic: &Topic,
        publish: &Publish,
        found: &mut [Option<AppendOutcome>],
    ) -> Result<(), PublishError> {
        if publish.partition.is_some() || !topic.places_keys() {
            return Ok(());
        }
        let mut counts = SortedSet::from_iter(topic.former_counts(self.node.now(), LOOKUP_PERIOD));
        if topic.opened.elapsed() < LOOKUP_PERIOD {
            // This node may have been down when the partitions were added, and missed the change. So check the initial
            // partition count too.
            counts.extend(self.node.catalog().initial_partitions(topic.id));
        }

        for count in counts {
            let place = |record: &Record| {
                let id = id_of(record)?;
                let former = wire::partition_for_key(record.key.as_ref().unwrap_or(id), count);
                let leader = topic.partition(former)?.agreed().leader?;
                let has_moved = partition_with_id(topic, None, record)? != former;
                (has_moved && self.node.is_up(leader)).then_some(former)
            };
            let repeats = self.find_records(topic, &publish.records, &place).await;

            // Append each duplicate to its former partition, which responds with the original receipt.
            for (at, index) in repeats {
                if let Some((record, found @ None)) = publish.records.get(at).zip(found.get_mut(at))
                    && let Some(partition) = topic.partition(index)
                {
                    let batch = with_id(record, self.node.time(), BATCH_BYTES_MAX)?;
                    let options = AppendOptions::new(Acks::All);
                    let receipt = self.append_and_wait(topic, partition, batch, options);
                    *found = Some(Ok(receipt.await?));
                }
            }
        }
        Ok(())
    }

    /// Returns, for each record whose id a predecessor knows, the first receipt or [`PublishError::IdReused`].
    pub(crate) async fn find_ids_in_predecessors(
        &self,
        topic: &Topic,
        publish: &Publish,
    ) -> Result<Vec<Option<AppendOutcome>>, PublishError> {
        let mut found = vec![None; publish.records.len()];
        let catalog = self.node.catalog();
        let now = self.node.time();

        for id in catalog.before(topic.id).into_iter().rev() {
            let since = catalog.succession(id).map(|it| it.since);
            let is_recent = since.is_some_and(|since| now < since.after(LOOKUP_PERIOD));
            // Check the monotonic clock too, in case the wall clock is wrong.
            if !is_recent && topic.opened.elapsed() >= LOOKUP_PERIOD {
                break;
            }

            self.topics.until_open(topic).await;
            // A gossip topic must accept records even while other nodes are unreachable, so there the lookup is optional.
            let is_required = is_recent && topic.needs_leaders();
            let link = self.topics.by_id(id).filter(|link| link.is_closed());
            match link.zip(catalog.succession(id)) {
                Some((link, succession)) => {
                    self.ask_for_ids(&link, succession, publish, &mut found, is_required)
                        .await?;
                }
                None if is_required => {
                    return Err(PublishError::LeaderUnavailable(Outage::TopicNotOpen));
                }
                None => {}
            }
        }

        Ok(found)
    }

    /// Looks up message ids in the closed predecessor `link`, for the records that have no outcome in `found` yet.
    /// Skips unavailable partitions, unless `is_required` is set.
    async fn ask_for_ids(
        &self,
        link: &Arc<Topic>,
        succession: &SuccessorLink,
        publish: &Publish,
        found: &mut [Option<AppendOutcome>],
        is_required: bool,
    ) -> Result<(), PublishError> {
        let mut places = Vec::new();
        let mut lookups = Vec::new();
        for (record, found) in publish.records.iter().zip(found) {
            let index = partition_with_id(link, publish.partition, record);
            if let Some(index) = index.filter(|_| found.is_none()) {
                let batch = with_id(record, self.node.time(), BATCH_BYTES_MAX)?;
                lookups.push(self.ask_link(link, succession, index, batch, is_required));
                places.push(found);
            }
        }

        for (found, lookup) in places.into_iter().zip(join_all(lookups).await) {
            match lookup {
                Ok(receipt) => *found = receipt.map(Ok),
                Err(PublishError::IdReused) => *found = Some(Err(PublishError::IdReused)),
                Err(error) if is_required => return Err(error),
                Err(_) => {}
            }
        }
        Ok(())
    }
}
