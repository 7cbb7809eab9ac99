//! Uploads to a compacted topic only the values that are newer than the cluster's. An upload follows all records of the backup,
//! and would otherwise bring back a value that another node had replaced.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker_access::Permit;
use broker_api::error::{Outage, PublishError};
use broker_api::{Acks, ID_HEADER, Publish, ReadRequest, ReadStart};
use broker_partitions::topic::Topic;
use broker_publish::StoredRange;
use model::{Delivered, Offset, PartitionIndex, Record};
use wire::RecordVersion;

use crate::services::Services;

/// The time that a read waits for other nodes.
const READ_WAIT: Duration = Duration::from_secs(2);

/// The newest local record of each key, by two independent hashes of the key.
#[derive(Default)]
struct NewestRecords {
    versions: HashMap<(u64, u64), RecordVersion>,
    hashers: (RandomState, RandomState),
    /// The offsets at which a read of the topic returns these records themselves.
    readable: Vec<(PartitionIndex, Range<Offset>)>,
}

impl Services {
    pub(super) async fn upload_newer_values(
        &self,
        ranges: Vec<StoredRange>,
        target: &Arc<Topic>,
    ) -> Result<(), PublishError> {
        let mut newest = NewestRecords::default();
        for mut range in ranges.iter().cloned() {
            while let Some(records) = self.publish.read_next(&mut range).await? {
                records.iter().for_each(|it| newest.add(it));
            }
        }
        let mut unread = ReadStart::Earliest;
        // After a rejoin in place, this node's readers still get the records that it is uploading.
        let links = self.node.catalog().ids_of(target.id);
        let local = ranges.iter().filter(|it| links.contains(&it.log.topic));
        newest.readable = Vec::from_iter(local.map(|it| (it.log.index, it.offsets.clone())));
        for mut range in ranges {
            while let Some(records) = self.publish.read_next(&mut range).await? {
                // Clients publish meanwhile, and in one log a later record wins whatever its timestamp.
                unread = self.remove_superseded(&mut newest, target, unread).await?;
                let newer = records.into_iter().filter(|it| newest.contains(it));
                let newer = Vec::from_iter(newer.map(|it| without_id(it.record)));
                if !newer.is_empty() {
                    let publish = Publish::new(&target.name, newer);
                    self.publish
                        .publish(publish, Acks::Usual, Permit::Node)
                        .await?;
                }
            }
        }
        Ok(())
    }

    /// Reads the topic from `start` on, and removes the keys that have a value there which is not older. Returns the position
    /// that it has reached.
    async fn remove_superseded(
        &self,
        newest: &mut NewestRecords,
        target: &Topic,
        mut start: ReadStart,
    ) -> Result<ReadStart, PublishError> {
        let failed = |error| PublishError::store_failed(error);
        let began = self.node.time();
        // Only the first read may need other nodes, and a wait at the end would let more records pass unseen.
        let wait = match start {
            ReadStart::Earliest => READ_WAIT,
            _ => Duration::ZERO,
        };
        loop {
            let mut request = ReadRequest::new(target.name.clone(), start.into(), wait);
            request.is_repeated = true;
            let polled = self.read.poll(request).await.map_err(failed)?;
            let records = || polled.records.iter();
            records().for_each(|it| newest.remove_if_older(it));
            // A steady publisher must not keep the read going.
            if records().all(|it| it.record.timestamp > Some(began)) {
                let link = self.topics.by_id(polled.cursor.topic());
                let is_past_backup = link.is_some_and(|it| !it.is_closed());
                if is_past_backup {
                    return Ok(ReadStart::Cursor(polled.cursor));
                }
                if polled.records.is_empty() {
                    return Err(PublishError::LeaderUnavailable(Outage::LeaderTimeout));
                }
            }
            start = ReadStart::Cursor(polled.cursor);
        }
    }
}

impl NewestRecords {
    fn add(&mut self, delivered: &Delivered) {
        let version = RecordVersion::of(0, delivered);
        if let Some(key) = self.key_of(&delivered.record) {
            let known = self.versions.entry(key).or_insert(version);
            if version.supersedes(known) {
                *known = version;
            }
        }
    }

    fn remove_if_older(&mut self, than: &Delivered) {
        let mut readable = self.readable.iter();
        if !readable.any(|(index, at)| *index == than.partition && at.contains(&than.offset))
            && let Some(key) = self.key_of(&than.record)
            && let Some(known) = self.versions.get(&key)
            && Some(known.timestamp) <= than.record.timestamp
        {
            self.versions.remove(&key);
        }
    }

    fn contains(&self, delivered: &Delivered) -> bool {
        let known = self
            .key_of(&delivered.record)
            .and_then(|it| self.versions.get(&it));
        known == Some(&RecordVersion::of(0, delivered))
    }

    fn key_of(&self, record: &Record) -> Option<(u64, u64)> {
        let key = record.key.as_ref()?;
        Some((self.hashers.0.hash_one(key), self.hashers.1.hash_one(key)))
    }
}

/// Two of the records may have had the same id, at different times.
fn without_id(mut record: Record) -> Record {
    record.headers.retain(|it| it.name != ID_HEADER);
    record
}
