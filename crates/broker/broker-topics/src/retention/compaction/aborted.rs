//! Frees the space of aborted records at the end of a log with retention by consumption. No message follows them, so no
//! group ever commits past them, and they would never count as consumed.
//!
//! The aborted records are replaced by gaps, as in compaction. Deleting them instead would move the log's start past
//! the groups' commits.

use std::sync::Arc;

use broker_partitions::replica::Replica;
use broker_partitions::topic::Topic;

use super::{CompactionPass, Retention};

impl Retention {
    /// Rewrites a log without its aborted records. Keeps all other messages, even superseded ones.
    pub async fn remove_aborted(
        self: &Arc<Self>,
        topic: &Arc<Topic>,
        log: &Arc<Replica>,
    ) -> Result<(), String> {
        if !self.topics.save_producers().await {
            return Err("could not save the producer state".to_owned());
        }
        let end = log.stable_end();
        // Only finished segments can be rewritten.
        self.retain_and_roll(Some((log.id, end))).await;
        let _compacting = self.compacting.lock().await;
        let pass = CompactionPass {
            topic: Arc::clone(topic),
            log: Arc::clone(log),
            newest: Arc::default(),
            is_full: true,
        };
        self.rewrite(&pass, end).await?;
        let log = Arc::clone(log);
        let measured = self.node.on_disk(move |store| log.measure(store));
        measured.await.map_err(|error| error.to_string())
    }
}
