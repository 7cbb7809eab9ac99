//! `hark.db`, the SQLite database in the data directory that holds the node's state other than records. Every change is
//! synced before it returns; see [`StateDb`].
//!
//! | table | one row for |
//! |---|---|
//! | `node` | the node: storage id, last boot id, whether a broker has opened it, cluster id, next producer id, topic defaults applied to the store |
//! | `topics` | each user topic with partitions in the store |
//! | `held` | each partition created in the store |
//! | `copies` | each closed partition that this node stores for a gossip topic, without being one of its replicas |
//! | `profiles` | each node with a name or subscriptions |
//! | `awaited` | each subscription that waits for its topic or its node |
//! | `provisional` | each gossip topic that was created without a majority |
//! | `producers` | each partition that an idempotent producer has written to: a [snapshot](SavedProducers) |
//! | `transactions`, `aborted` | each partition that has had a transaction: a snapshot; each aborted transaction in its log |
//! | `hidden` | each block of offsets without messages in such a partition |
//! | `id_windows` | each partition that has had message ids: the offset from which a restart rebuilds them |
//! | `deleted_ids` | each remembered id whose message is deleted, or is about to be |
//! | `replicated_ends` | each origin log of this node: the offset up to which another node has had it |
//! | `discarded` | one row: the number of messages that were lost before another node had them |
//! | `edge_reports` | each edge node that this hub has seen: when, and how many messages it had not sent |
//! | `continuity` | the node: how its last boot ended, and when it last suspected that its directory was outdated |
//! | `lifetime` | the node: its [run time and downtime](crate::ages) |
//! | `ages` | each non-empty partition of a user topic: its [age marks](SavedAges) |
//!
//! The catalog defines which topics exist; `topics` and `held` record which parts of them this node has created.
//! `PRAGMA user_version` is the schema version. SQLite blocks, so async code calls it through [`MetadataDb::run`].

pub mod continuity;
mod copies;
mod edge_reports;
mod id_windows;
mod profiles;
pub mod provisional;
mod replicated_ends;
pub mod rows;
mod schema;
#[cfg(test)]
mod tests;
mod transactions;

use std::path::Path;
use std::sync::Arc;

use broker_api::TopicSettings;
use broker_api::error::{OpenError, PublishError, StoreFailure, TopicError};
use model::{
    BootId, ClusterId, Offset, PartitionId, PartitionIndex, StorageId, Timestamp, TopicId,
    TopicName,
};
use parking_lot::Mutex;
use rusqlite::{OptionalExtension, Params, Row, Transaction, params};
use sorted::{SortedMap, SortedSet};
use statedb::StateDb;

pub use self::id_windows::MessageIdEntry;
use self::rows::SavedAges;
use crate::blocking::unblock;
use crate::writes::WriteCounter;

/// The tables whose rows belong to one replica. `replicated_ends` is not listed, because its rows are kept as long as
/// their topic exists.
const PARTITION_TABLES: [&str; 9] = [
    "held",
    "copies",
    "producers",
    "transactions",
    "aborted",
    "hidden",
    "id_windows",
    "deleted_ids",
    "ages",
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicRow {
    pub id: TopicId,
    pub name: TopicName,
    pub partitions: u32,
    pub created: Timestamp,
    pub settings: TopicSettings,
    pub applied: bool,
    /// The partitions that were created in the store.
    pub held: SortedSet<PartitionIndex>,
}

impl TopicRow {
    pub fn held_ids(&self) -> Vec<PartitionId> {
        let topic = self.id;
        Vec::from_iter(self.held.iter().map(|&index| PartitionId { topic, index }))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseOwner {
    pub storage: StorageId,
    /// The last boot that used the database; `None` if no boot has been recorded.
    pub boot: Option<BootId>,
    pub cluster: Option<ClusterId>,
    pub is_opened: bool,
}

/// A snapshot of a partition's idempotent producer state at the committed offset `up_to`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedProducers {
    pub partition: PartitionId,
    pub up_to: Offset,
    /// An encoded `ProducerTable`.
    pub table: Vec<u8>,
}

#[derive(Debug, Clone)]
pub struct MetadataDb {
    database: Arc<Mutex<StateDb>>,
    pub(crate) jobs: Arc<WriteCounter>,
}

impl MetadataDb {
    /// Opens `hark.db` in the directory `data`. If the file is missing, creates it with `new_identity` as the storage
    /// id, or fails if `new_identity` is `None`.
    pub fn open(data: &Path, new_identity: impl Into<Option<[u8; 16]>>) -> Result<Self, OpenError> {
        let database = schema::open(&data.join("hark.db"), new_identity.into())?;
        Ok(Self {
            database: Arc::new(Mutex::new(database)),
            jobs: Arc::default(),
        })
    }

    /// Runs `work` on a blocking thread, to completion even if the caller is cancelled.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, MetadataError> {
        let this = self.clone();
        self.jobs.start();
        let done = unblock(move || {
            let result = work(&this);
            this.jobs.finish();
            result
        });
        match done.await {
            Ok(result) => result.map_err(MetadataError::from),
            // Only a runtime that is shutting down drops blocking work.
            Err(_) => Err(MetadataError::Failed("the node is stopping".to_owned())),
        }
    }

    pub fn owner(&self) -> rusqlite::Result<DatabaseOwner> {
        let query = "SELECT storage_id, boot, cluster, opened FROM node";
        let database = self.database.lock();
        database.connection().query_row(query, [], |row| {
            let boot: Option<[u8; 16]> = row.get(1)?;
            let cluster: Option<[u8; 16]> = row.get(2)?;
            Ok(DatabaseOwner {
                storage: StorageId::from_bytes(row.get(0)?),
                boot: boot.map(BootId::from_bytes),
                cluster: cluster.map(ClusterId::from_bytes),
                is_opened: row.get(3)?,
            })
        })
    }

    pub(crate) fn set_boot(&self, storage: StorageId, boot: BootId) -> rusqlite::Result<()> {
        let change = "UPDATE node SET storage_id = ?1, boot = ?2";
        let ids = [storage.as_bytes(), boot.as_bytes()];
        self.execute(change, ids)
    }

    /// Records that a broker has opened the database. From then on, the database lists the partitions in the store.
    pub fn set_opened(&self) -> rusqlite::Result<()> {
        let change = "UPDATE node SET opened = 1 WHERE opened = 0";
        self.execute(change, [])
    }

    /// Stores the node's topic defaults. If a default that affects the store has changed, marks the settings of every
    /// topic that inherits it as not yet applied.
    pub fn set_topic_defaults(&self, defaults: &TopicSettings) -> rusqlite::Result<()> {
        let [retention, retention_bytes, segment_bytes, _] = rows::settings(defaults);
        let values = params![retention, retention_bytes, segment_bytes];
        self.change(|change| {
            let changed = change.execute(
                "UPDATE node SET default_retention_ms = ?1, default_retention_bytes = ?2, \
             default_segment_bytes = ?3 WHERE default_retention_ms IS NOT ?1 \
             OR default_retention_bytes IS NOT ?2 OR default_segment_bytes IS NOT ?3",
                values,
            )?;
            if changed > 0 {
                let follow = "UPDATE topics SET applied = 0 WHERE retention_ms IS NULL \
                 OR retention_bytes IS NULL OR segment_bytes IS NULL";
                change.execute(follow, [])?;
            }
            Ok(())
        })
    }

    /// Records that this cluster's catalog contains every topic of this node.
    pub fn set_cluster(&self, cluster: ClusterId) -> rusqlite::Result<()> {
        let change = "UPDATE node SET cluster = ?1";
        self.execute(change, [cluster.as_bytes()])
    }

    pub fn topics(&self) -> rusqlite::Result<SortedMap<TopicId, TopicRow>> {
        let database = self.database.lock();
        let connection = database.connection();
        let mut topics = SortedMap::new();
        let mut query = connection.prepare(rows::SELECT_TOPICS)?;
        for topic in query.query_map([], rows::topic)? {
            let topic = topic?;
            topics.insert(topic.id, topic);
        }
        let mut query = connection.prepare("SELECT topic, partition FROM held")?;
        for partition in query.query_map([], rows::partition)? {
            let partition = partition?;
            if let Some(topic) = topics.get_mut(&partition.topic) {
                topic.held.insert(partition.index);
            }
        }
        Ok(topics)
    }

    /// Records that the partitions in `topic.held` exist in the store. If the topic has no row yet, inserts one with
    /// its settings marked as applied.
    pub fn hold(&self, topic: &TopicRow) -> rusqlite::Result<()> {
        self.change(|change| {
        let settings = rows::settings(&topic.settings);
change.execute(
            "INSERT OR IGNORE INTO topics (id, name, partitions, created_ms, applied, retention_ms, \
             retention_bytes, segment_bytes, max_message_bytes) \
             VALUES (?1, ?2, ?3, ?4, 1, ?5, ?6, ?7, ?8)",
            params![
                topic.id.as_bytes(),
                topic.name.as_str(),
                topic.partitions,
                topic.created.as_millis(),
                settings[0],
                settings[1],
                settings[2],
                settings[3],
            ],
        )?;

        let grow = "UPDATE topics SET partitions = ?2 WHERE id = ?1 AND partitions < ?2";
        change.execute(grow, params![topic.id.as_bytes(), topic.partitions])?;

        let mut insert = change.prepare("INSERT OR IGNORE INTO held VALUES (?1, ?2)")?;
for PartitionIndex(index) in &topic.held {
insert.execute(params![topic.id.as_bytes(), index])?;
}
            Ok(())
        })
    }

    /// Removes partitions with all their rows.
    pub fn release(&self, partitions: &[PartitionId]) -> rusqlite::Result<()> {
        self.change(|change| {
            for table in PARTITION_TABLES {
                let delete = format!("DELETE FROM {table} WHERE topic = ?1 AND partition = ?2");
                let mut delete = change.prepare(&delete)?;
                for PartitionId { topic, index } in partitions {
                    delete.execute(params![topic.as_bytes(), index.0])?;
                }
            }
            Ok(())
        })
    }

    pub fn delete_topic(&self, id: TopicId) -> rusqlite::Result<()> {
        self.change(|change| {
            change.execute("DELETE FROM topics WHERE id = ?1", [id.as_bytes()])?;
            for table in PARTITION_TABLES.into_iter().chain(["replicated_ends"]) {
                let delete = format!("DELETE FROM {table} WHERE topic = ?1");
                change.execute(&delete, [id.as_bytes()])?;
            }
            Ok(())
        })
    }

    /// Stores a topic's new settings, and marks them as not yet applied to the store.
    pub fn configure_topic(&self, id: TopicId, settings: &TopicSettings) -> rusqlite::Result<()> {
        let [retention, bytes, segment, message] = rows::settings(settings);
        self.execute(
            "UPDATE topics SET applied = 0, retention_ms = ?2, retention_bytes = ?3, \
             segment_bytes = ?4, max_message_bytes = ?5 WHERE id = ?1",
            params![id.as_bytes(), retention, bytes, segment, message],
        )
    }

    pub fn mark_applied(&self, id: TopicId) -> rusqlite::Result<()> {
        let change = "UPDATE topics SET applied = 1 WHERE id = ?1";
        self.execute(change, [id.as_bytes()])
    }

    pub fn mark_all_applied(&self) -> rusqlite::Result<()> {
        let change = "UPDATE topics SET applied = 1 WHERE applied = 0";
        self.execute(change, [])
    }

    /// Returns the id after the last producer id that was allocated to this node.
    pub fn next_producer_id(&self) -> rusqlite::Result<u64> {
        let query = "SELECT next_producer_id FROM node";
        let database = self.database.lock();
        database
            .connection()
            .query_row(query, [], |row| row.get(0).map(i64::cast_unsigned))
    }

    /// Records that producer ids below `next` have been allocated. Never lowers the value.
    pub fn raise_next_producer_id(&self, next: u64) -> rusqlite::Result<()> {
        let change = "UPDATE node SET next_producer_id = max(next_producer_id, ?1)";
        let next = i64::try_from(next).unwrap_or(i64::MAX);
        self.execute(change, [next])
    }

    pub fn saved_producers(&self) -> rusqlite::Result<Vec<SavedProducers>> {
        let query = "SELECT topic, partition, up_to, state FROM producers";
        self.select(query, [], rows::producers)
    }

    pub fn save_producers(&self, saved: &[SavedProducers]) -> rusqlite::Result<()> {
        self.change(|change| {
            // Skip topics that were deleted concurrently, to leave no orphaned rows.
            let mut insert = change.prepare(
                "INSERT OR REPLACE INTO producers (topic, partition, up_to, state) \
                 SELECT ?1, ?2, ?3, ?4 WHERE EXISTS (SELECT 1 FROM topics WHERE id = ?1)",
            )?;
            for one in saved {
                let PartitionId { topic, index } = one.partition;
                let up_to = one.up_to.to_wire();
                insert.execute(params![topic.as_bytes(), index.0, up_to, one.table])?;
            }
            Ok(())
        })
    }

    pub fn ages(&self) -> rusqlite::Result<SavedAges> {
        let database = self.database.lock();
        let connection = database.connection();
        let query = "SELECT lived FROM lifetime";
        let lifetime = connection.query_row(query, [], |row| row.get(0));
        let lifetime = lifetime.optional()?;
        let mut query = connection.prepare("SELECT topic, partition, marks FROM ages")?;
        let logs = query.query_map([], |row| Ok((rows::partition(row)?, row.get(2)?)))?;
        let logs = logs.collect::<Result<_, _>>()?;
        Ok(SavedAges { lifetime, logs })
    }

    pub fn save_ages(
        &self,
        lifetime: &[u8],
        logs: &[(PartitionId, Vec<u8>)],
    ) -> rusqlite::Result<()> {
        self.change(|change| {
            let lived = "INSERT OR REPLACE INTO lifetime VALUES (1, ?1)";
            change.execute(lived, [lifetime])?;
            // Skip topics that were deleted concurrently, to leave no orphaned rows.
            let mut insert = change.prepare(
                "INSERT OR REPLACE INTO ages (topic, partition, marks) \
                 SELECT ?1, ?2, ?3 WHERE EXISTS (SELECT 1 FROM topics WHERE id = ?1)",
            )?;
            for (PartitionId { topic, index }, marks) in logs {
                insert.execute(params![topic.as_bytes(), index.0, marks])?;
            }
            Ok(())
        })
    }

    fn has_table(&self, name: &str) -> rusqlite::Result<bool> {
        self.database.lock().connection().table_exists(None, name)
    }

    fn select<T, C: FromIterator<T>>(
        &self,
        query: &str,
        values: impl Params,
        decode: fn(&Row<'_>) -> rusqlite::Result<T>,
    ) -> rusqlite::Result<C> {
        let database = self.database.lock();
        let mut query = database.connection().prepare(query)?;
        query.query_map(values, decode)?.collect()
    }

    fn change(
        &self,
        change: impl Fn(&Transaction<'_>) -> rusqlite::Result<()>,
    ) -> rusqlite::Result<()> {
        self.database.lock().change(change)
    }

    fn execute(&self, change: &str, values: impl Params + Clone) -> rusqlite::Result<()> {
        self.change(|it| it.execute(change, values.clone()).map(drop))
    }

    /// Checkpoints the write-ahead log, so that the main file is complete on its own.
    pub fn close(&self) -> rusqlite::Result<()> {
        self.database.lock().merge_log()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    #[error("the disk is full")]
    Full,
    #[error("{0}")]
    Failed(String),
}

impl From<rusqlite::Error> for MetadataError {
    fn from(error: rusqlite::Error) -> Self {
        if statedb::is_full(&error) {
            Self::Full
        } else {
            Self::Failed(format!("hark.db: {error}"))
        }
    }
}

impl From<MetadataError> for TopicError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::Full => Self::Full,
            MetadataError::Failed(why) => Self::Stopped(StoreFailure::reported(why)),
        }
    }
}

impl From<MetadataError> for PublishError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::Full => Self::Full,
            MetadataError::Failed(why) => Self::Stopped(StoreFailure::reported(why)),
        }
    }
}

/// Saves one offset per partition. Skips partitions that were dropped concurrently, to leave no orphaned rows.
fn save_offsets(
    change: &Transaction<'_>,
    table: &'static str,
    column: &'static str,
    offsets: &[(PartitionId, Offset)],
) -> rusqlite::Result<()> {
    let mut insert = change.prepare(&format!(
        "INSERT OR REPLACE INTO {table} (topic, partition, {column}) SELECT ?1, ?2, ?3 \
         WHERE EXISTS (SELECT 1 FROM held WHERE topic = ?1 AND partition = ?2)"
    ))?;
    for (PartitionId { topic, index }, offset) in offsets {
        insert.execute(params![topic.as_bytes(), index.0, offset.to_wire()])?;
    }
    Ok(())
}
