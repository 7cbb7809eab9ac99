//! Compacts a topic's predecessor: the topic from before a change of mode or partitions. A record there is removed if
//! its key was written again after the change.

use std::sync::Arc;

use broker_partitions::topic::Topic;
use model::Offset;
use seglog::Health;

use super::{CompactionPass, OffsetMap, Retention};

/// The keys that were written after a change of mode or partitions. They supersede all records with the same keys in
/// the predecessor.
#[derive(Debug, Default)]
pub struct SuccessorKeys(OffsetMap);

impl SuccessorKeys {
    pub fn insert(&mut self, key: &[u8]) {
        self.0.insert(key, Offset::MAX);
    }

    pub fn is_full(&self) -> bool {
        self.0.is_full()
    }
}

impl Retention {
    /// Returns true if this node has records of a closed predecessor, and each of its replicas can be rewritten up to
    /// its final offset.
    pub async fn can_compact_predecessor(&self, link: &Topic) -> bool {
        if !self.topics.is_final(link) {
            return false;
        }
        let mut has_records = false;
        for log in link.replicas() {
            let end = self.topics.span(link, log.id.index).limit();
            if log.start() < end {
                // Keep the records with recent message ids, because a restart rebuilds the ids from them.
                let parts = self.finished_parts(&log, log.oldest_id().unwrap_or(Offset::MAX));
                let parts = parts.await.unwrap_or_default();
                if parts.last().is_none_or(|last| last.offsets.end < end) {
                    return false;
                }
                has_records = true;
            }
        }
        has_records
    }

    /// Removes these keys from this node's replicas of a predecessor.
    pub async fn compact_predecessor(
        &self,
        link: &Arc<Topic>,
        keys: SuccessorKeys,
    ) -> Result<(), String> {
        if keys.0.is_empty() {
            return Ok(());
        }
        if !self.topics.save_producers().await {
            return Err("could not save the producer state".to_owned());
        }
        let newest = Arc::new(keys.0);
        for log in link.replicas() {
            let _compacting = self.compacting.lock().await;
            let pass = CompactionPass {
                topic: Arc::clone(link),
                log: Arc::clone(&log),
                newest: Arc::clone(&newest),
                is_full: self.node.health() == Health::Full,
            };
            self.rewrite(&pass, log.end()).await?;
            let measured = self.node.on_disk(move |store| log.measure(store));
            measured.await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}
