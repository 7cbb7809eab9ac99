//! Republishes records to a compacted topic. Only the newest value of each key is republished, and only if the topic
//! has no newer value. Within one log, a later record wins regardless of its timestamp, so republishing any other
//! record would bring back a value that a client has replaced.
//!
//! A repeated attempt finds the values that the earlier attempt has republished in the topic, and skips those too.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, Outage, PublishError};
use broker_api::{DuplicatePolicy, ReadMode, ReadRequest, ReadStart};
use broker_partitions::topic::Topic;
use model::ProducerId;
use wire::Cursor;

use super::StoredRange;
use super::newest::{KEY_BYTES, NewestRecords};
use crate::PublishService;

/// The time that a read waits for other nodes.
const READ_WAIT: Duration = Duration::from_secs(2);
/// The minimum number of keys per pass, which applies even if the memory budget for key indexes is exhausted.
const KEYS_MIN: usize = 10_000;

impl PublishService {
    /// Republishes the newest value of each key, and returns the number of republished records. The ranges belong to different
    /// logs of one topic. Records without a key are skipped.
    pub async fn republish_values(
        &self,
        ranges: &[StoredRange],
        target: &Arc<Topic>,
    ) -> Result<u64, PublishError> {
        let mut newest = NewestRecords::new(ranges);
        let mut memory = self.node.budget.keys.share();
        let keys_max = KEYS_MIN.max(memory.room() / KEY_BYTES);
        let mut count = 0;
        loop {
            for mut range in ranges.iter().cloned() {
                while let Some(records) = self.read_next(&mut range).await? {
                    records.iter().for_each(|it| newest.add(it, keys_max));
                    memory.set(memory.bytes().max(newest.len() * KEY_BYTES));
                }
                newest.finish_log();
            }
            count += self.republish_newer(&mut newest, target).await?;
            if !newest.begin_next_pass() {
                return Ok(count);
            }
        }
    }

    async fn republish_newer(
        &self,
        newest: &mut NewestRecords<'_>,
        target: &Arc<Topic>,
    ) -> Result<u64, PublishError> {
        // If the ranges belong to a predecessor of the target, start comparing there, because earlier predecessors have
        // only older values.
        let links = self.node.catalog().ids_of(target.id);
        let link = newest.ranges.first().map(|it| it.log.topic);
        let link = link.filter(|it| links.contains(it));
        let mut unread = link.map_or(ReadStart::Earliest, |it| {
            ReadStart::Cursor(Cursor::new(it, []))
        });

        // Use a random producer id, because each attempt may send different batches.
        let id = ProducerId::drawn(u64::from_be_bytes(self.node.random_bytes()));
        let mut batcher = self.batcher(target, id).await?;

        let mut count = 0;
        for mut range in newest.ranges.iter().cloned() {
            while newest.len() > 0
                && let Some(mut records) = self.read_next(&mut range).await?
            {
                // Compare again for each chunk, because clients keep publishing to the target.
                let compared = self.compare_with_topic(newest, target, &mut unread);
                compared.await.map_err(PublishError::store_failed)?;
                records.retain(|it| newest.take(it));
                count += records.len() as u64;

                let mut batches = Vec::new();
                for it in &records {
                    batches.extend(batcher.push(it.offset, &it.record)?);
                }
                batches.extend(batcher.flush());
                for (index, batch) in batches {
                    self.append_again(target, index, batch).await?;
                }
            }
        }

        Ok(count)
    }

    /// Reads the topic from `unread` to its end, and compares its records with the candidates in `newest`.
    async fn compare_with_topic(
        &self,
        newest: &mut NewestRecords<'_>,
        target: &Topic,
        unread: &mut ReadStart,
    ) -> Result<(), FetchError> {
        let name = &target.name;
        let end = (self.read).resolve_all(name, ReadStart::Latest, ReadMode::default());
        let end = end.await?;
        while !matches!(&*unread, ReadStart::Cursor(it) if it.has_reached(&end)) {
            let mut request = ReadRequest::new(name.clone(), unread.clone().into(), READ_WAIT);
            request.is_repeated = true;
            request.duplicates = DuplicatePolicy::All;
            let polled = self.read.poll(request).await?.unless_unavailable()?;
            let link = polled.cursor.topic();
            for it in &polled.records {
                newest.compare(link, it);
            }
            let next = ReadStart::Cursor(polled.cursor);
            if next == *unread {
                let is_past_predecessors = link == target.id;
                let unavailable = FetchError::LeaderUnavailable(Outage::LeaderTimeout);
                return is_past_predecessors.then_some(()).ok_or(unavailable);
            }
            *unread = next;
        }
        Ok(())
    }
}
