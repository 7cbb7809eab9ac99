//! Limits the memory of the shared progress, which every node holds for the whole cluster.
//!
//! The limit is enforced only by the node that is about to add an entry, which can refuse it. An entry that other nodes
//! already know is never dropped: that could revive a deleted group's offsets, and make a new group of that name skip
//! records. Refusing is safe, because a fallback coordinator then merely lacks the group's progress.

use std::sync::atomic::Ordering::Relaxed;

use catalog::Catalog;
use groups::GroupName;
use sorted::SortedSet;

use super::Progress;

/// The memory limit for shared progress. It is the same on all nodes, regardless of their memory.
const BYTES_MAX: usize = 32 << 20;
/// The memory of a group or a queue's definition, not counting its name. `OFFSET_BYTES` is the memory of one offset.
const NAME_BYTES: usize = 640;
pub(super) const OFFSET_BYTES: usize = 80;

impl Progress {
    /// Reserves memory for entries that this node is about to add. Returns false if there is no room for them.
    pub(super) fn admit(&self, bytes: usize) -> bool {
        let has_room = self.bytes.load(Relaxed) + bytes <= BYTES_MAX;
        if has_room {
            self.bytes.fetch_add(bytes, Relaxed);
        } else if !self.has_refused.swap(true, Relaxed) {
            tracing::warn!(
                "the progress that groups share in gossip topics has reached {} MiB; a node that is cut off will start new groups \
                 and queues from their beginning",
                BYTES_MAX >> 20
            );
        }
        has_room
    }

    /// Forgets the offsets in deleted topics, and recomputes the memory usage. Does nothing while less than half of the
    /// limit is used, or if the catalog has not changed since the last time.
    pub(super) fn prune(&self, catalog: &Catalog) {
        if self.bytes.load(Relaxed) < BYTES_MAX / 2
            || self.pruned_at.swap(catalog.revision(), Relaxed) == catalog.revision()
        {
            return;
        }
        let queues: usize = self.queues.lock().keys().map(name_bytes).sum();
        let mut groups = self.groups.lock();
        groups.retain(|_, logs| {
            logs.retain(|id, _| !catalog.is_deleted(id.topic));
            !logs.is_empty()
        });
        let offsets: usize = groups
            .iter()
            .map(|(name, logs)| name_bytes(name) + logs.len() * OFFSET_BYTES)
            .sum();
        self.bytes.store(queues + offsets, Relaxed);
        drop(groups);

        // A single node keeps these names indefinitely. The lock comes first, so that no new group is missed.
        let mut unwritten = self.unwritten.lock();
        let names = SortedSet::from_iter(self.names());
        unwritten.retain(|name, _| names.contains(name));
    }
}

pub(super) fn name_bytes(name: &GroupName) -> usize {
    NAME_BYTES + name.as_str().len()
}

#[cfg(test)]
mod tests {
    use model::{Offset, PartitionId, PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn beyond_the_budget_only_known_groups_advance() {
        let progress = Progress::default();
        let topic = TopicId::from_bytes([7; 16]);
        let log = PartitionId {
            topic,
            index: PartitionIndex(0),
        };
        let name = |number: usize| format!("g{number}").parse::<GroupName>().unwrap();
        let at = |offset| vec![(log, Offset::new(offset).unwrap())];
        let groups_max = BYTES_MAX / (NAME_BYTES + OFFSET_BYTES);
        (0..10 * groups_max).for_each(|it| progress.advance(&name(it), &at(1)));
        assert!((groups_max * 9 / 10..=groups_max).contains(&progress.names().len()));

        progress.advance(&name(0), &at(2));
        assert_eq!(
            progress.groups.lock()[&name(0)][&log].offset,
            Some(at(2)[0].1)
        );
    }
}
