//! Frees disk space on an edge node before the node has to refuse messages, by deleting records that a hub also has.

use std::cmp::Reverse;
use std::future::pending;
use std::sync::Arc;

use broker_partitions::replica::Replica;
use broker_partitions::topic::Topic;
use model::Offset;
use sorted::Order as _;

use super::Trimmer;

impl Trimmer {
    /// Waits until an append has left an edge node's disk with so little free space that it will soon refuse records.
    /// Never returns on a hub.
    pub(super) async fn until_edge_needs_room(&self) {
        if !self.node.cluster.is_edge() {
            return pending().await;
        }
        self.node.headroom.nearly_reached.notified().await;
    }

    /// Deletes old records until the disk has enough room. Begins with the topics that no client reads on this node,
    /// and with the largest logs.
    pub(super) async fn make_room_on_edge(&self) {
        let mut wanted_bytes = self.node.headroom.bytes_short_of_margin();
        if !self.node.cluster.is_edge() || wanted_bytes == 0 {
            return;
        }

        let mut logs = Vec::new();
        for topic in self.topics.all().iter().filter(|it| self.may_shorten(it)) {
            let is_read = topic
                .as_gossip()
                .is_some_and(|it| self.gossip.is_stored_here(&it));
            let replicas = self.replicas_of(topic.id).into_iter();
            let confirmed = replicas.filter(|it| it.start() < self.gossip.confirmed_end(it));
            logs.extend(confirmed.map(|it| (is_read, Reverse(it.bytes()), it)));
        }
        logs.order_by(|a, b| (a.0, a.1).cmp(&(b.0, b.1)));

        let mut cuts = Vec::new();
        for (_, _, log) in logs {
            let (before, bytes) = self.oldest_confirmed(&log, wanted_bytes).await;
            cuts.push((log, before));
            wanted_bytes = wanted_bytes.saturating_sub(bytes);
            if wanted_bytes == 0 {
                break;
            }
        }

        if !cuts.is_empty() {
            tracing::info!(
                logs = cuts.len(),
                "the disk is nearly full: deleting the oldest messages that a hub has too"
            );
            self.delete(cuts).await;
            self.retention.retain().await;

            let headroom = Arc::clone(&self.node.headroom);
            let measured = self.node.on_disk(move |store| headroom.measure(store));
            let _ = measured.await;
        }
    }

    /// Returns false for a topic whose old records may still be needed: as the latest value of a key, or by a group.
    fn may_shorten(&self, topic: &Topic) -> bool {
        let catalog = self.node.catalog();
        !catalog.is_compacted(topic.id)
            && !catalog.deletes_consumed(topic.id)
            && !self.topics.is_provisional(topic.id)
    }

    /// Returns the offset before which to delete in order to free `wanted_bytes`, or as much as possible. Also returns
    /// the number of bytes that this is certain to free.
    async fn oldest_confirmed(&self, log: &Arc<Replica>, wanted_bytes: u64) -> (Offset, u64) {
        let id = log.id;
        let confirmed = self.gossip.confirmed_end(log);
        let parts = self.node.try_on_disk(move |store| store.finished(id)).await;
        let parts = parts.unwrap_or_default();
        let mut bytes = 0;
        for part in parts.iter().take_while(|it| it.offsets.end <= confirmed) {
            bytes += part.bytes;
            if bytes >= wanted_bytes {
                return (part.offsets.end, bytes);
            }
        }
        if confirmed == log.end() {
            (confirmed, log.bytes())
        } else {
            (confirmed, bytes)
        }
    }
}
