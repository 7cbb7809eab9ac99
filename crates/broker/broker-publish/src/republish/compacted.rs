//! Republishes to a compacted topic only the newest value of each key, and only if the topic has no newer one. In one log a later
//! record wins whatever its timestamp, so any other would bring back a value that a client has replaced.
//!
//! A repeated attempt finds the values of the earlier one in the topic, and leaves them out too.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{FetchError, Outage, PublishError};
use broker_api::{ReadMode, ReadRequest, ReadStart};
use broker_partitions::topic::Topic;
use model::{Delivered, ProducerId, Record, TopicId};
use wire::{Cursor, RecordVersion};

use super::StoredRange;
use crate::PublishService;

/// The time that a read waits for other nodes.
const READ_WAIT: Duration = Duration::from_secs(2);
/// The memory of a key, while its hash table grows.
const KEY_BYTES: usize = 168;
/// The keys of a pass, even if the budget for indexes has no room.
const KEYS_MIN: usize = 10_000;

/// The newest local record of each key, by two independent hashes of the key.
struct NewestRecords<'a> {
    ranges: &'a [StoredRange],
    versions: HashMap<(u64, u64), RecordVersion>,
    hashers: (RandomState, RandomState),
    /// The first hashes of the keys in this pass. Keys that do not fit the memory take further passes.
    hashes: RangeInclusive<u64>,
}

impl PublishService {
    /// Returns the number of records that it has republished. The ranges are of one topic. Leaves out records without a key.
    pub async fn republish_values(
        &self,
        ranges: &[StoredRange],
        target: &Arc<Topic>,
    ) -> Result<u64, PublishError> {
        let mut newest = NewestRecords {
            ranges,
            versions: HashMap::new(),
            hashers: Default::default(),
            hashes: 0..=u64::MAX,
        };
        let mut memory = self.node.budget.keys.share();
        let keys_max = KEYS_MIN.max(memory.room() / KEY_BYTES);
        let mut count = 0;
        loop {
            for mut range in ranges.iter().cloned() {
                while let Some(records) = self.read_next(&mut range).await? {
                    records.iter().for_each(|it| newest.add(it, keys_max));
                    memory.set(memory.bytes().max(newest.versions.len() * KEY_BYTES));
                }
            }
            count += self.republish_newer(&mut newest, target).await?;
            let Some(next) = newest.hashes.end().checked_add(1) else {
                return Ok(count);
            };
            newest.hashes = next..=u64::MAX;
            newest.versions.clear();
        }
    }

    async fn republish_newer(
        &self,
        newest: &mut NewestRecords<'_>,
        target: &Arc<Topic>,
    ) -> Result<u64, PublishError> {
        // The links before that of the ranges have only older values.
        let links = self.node.catalog().ids_of(target.id);
        let link = newest.ranges.first().map(|it| it.log.topic);
        let link = link.filter(|it| links.contains(it));
        let mut unread = link.map_or(ReadStart::Earliest, |it| {
            ReadStart::Cursor(Cursor::new(it, []))
        });
        // Each attempt has other batches.
        let id = ProducerId::drawn(u64::from_be_bytes(self.node.random_bytes()));
        let mut batcher = self.batcher(target, id).await?;
        let mut count = 0;
        for mut range in newest.ranges.iter().cloned() {
            while !newest.versions.is_empty()
                && let Some(mut records) = self.read_next(&mut range).await?
            {
                // Clients publish meanwhile.
                let removed = self.remove_superseded(newest, target, &mut unread);
                removed.await.map_err(PublishError::store_failed)?;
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

    /// Reads the topic from `unread` to its end, and removes the keys that have a value there which is not older.
    async fn remove_superseded(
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
            let polled = self.read.poll(request).await?.unless_unavailable()?;
            let link = polled.cursor.topic();
            for it in &polled.records {
                newest.remove_if_older(link, it);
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

impl NewestRecords<'_> {
    fn add(&mut self, delivered: &Delivered, keys_max: usize) {
        let version = RecordVersion::of(0, delivered);
        if let Some(key) = self.key_of(&delivered.record) {
            let known = self.versions.entry(key).or_insert(version);
            if version.supersedes(known) {
                *known = version;
            }
        }
        if self.versions.len() > keys_max {
            let first = *self.hashes.start();
            let last = first.midpoint(*self.hashes.end());
            self.hashes = first..=last;
            self.versions.retain(|(hash, _), _| *hash <= last);
        }
    }

    fn remove_if_older(&mut self, link: TopicId, than: &Delivered) {
        let key = self.key_of(&than.record);
        let Some((key, known)) = key.and_then(|it| Some((it, self.versions.get(&it)?))) else {
            return;
        };
        // This node's readers may still get the records of the ranges, and those before them in their log.
        let is_earlier = than.partition == known.partition && than.offset < known.offset;
        let is_own = self.ranges.iter().any(|it| {
            (it.log.topic, it.log.index) == (link, than.partition)
                && (is_earlier || it.offsets.contains(&than.offset))
        });
        if !is_own && Some(known.timestamp) <= than.record.timestamp {
            self.versions.remove(&key);
        }
    }

    /// Removes a record's key and returns true, if it is the key's newest.
    fn take(&mut self, delivered: &Delivered) -> bool {
        let version = RecordVersion::of(0, delivered);
        let key = self.key_of(&delivered.record);
        key.filter(|it| self.versions.get(it) == Some(&version))
            .is_some_and(|it| self.versions.remove(&it).is_some())
    }

    fn key_of(&self, record: &Record) -> Option<(u64, u64)> {
        let key = record.key.as_ref()?;
        let hashes = (self.hashers.0.hash_one(key), self.hashers.1.hash_one(key));
        self.hashes.contains(&hashes.0).then_some(hashes)
    }
}
