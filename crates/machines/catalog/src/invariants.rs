//! The catalog's invariants. Debug builds assert them after every command, in all tests and simulations.
//!
//! Release builds do not assert them: all nodes apply the same commands, so a failed assertion would stop the whole
//! cluster, and would do so again at every restart.

use links::prelude::*;
use model::{Offset, PartitionId, PartitionIndex, TopicId};

use crate::{Catalog, Topic};

impl Catalog {
    pub(crate) fn assert_follows(&self, before: &Self) {
        assert!(self.revision >= before.revision, "the revision fell");
        assert!(self.version >= before.version, "the version fell");
        assert!(self.next_slot >= before.next_slot, "a slot is free again");
        assert!(
            self.next_producer_id >= before.next_producer_id,
            "a producer id is free again"
        );

        for id in self.touched_since(before.revision).into_iter().flatten() {
            let Some(topic) = self.topic_by_id(id) else {
                continue;
            };
            assert!(!before.is_deleted(id), "the id of a deleted topic returned");
            assert_leaders_are_in_sync(topic);

            if let Some(earlier) = before.topic_by_id(id) {
                assert_epochs_follow(topic, earlier);
                self.assert_spans_follow(before, earlier);
                self.assert_ends_stay(before, id);
            }
        }
    }

    fn assert_spans_follow(&self, before: &Self, topic: &Topic) {
        if !before.preceded.contains_key(&topic.id) {
            return;
        }

        // A gossip topic has a log for each slot, and no partitions.
        let logs = (topic.partitions.len() as u32).max(before.next_slot);
        let links = self.ids_of(topic.id);
        for index in (0..logs).map(PartitionIndex) {
            let log = PartitionId {
                topic: topic.id,
                index,
            };
            if let Some(first) = before.span(log).first()
                && !before.awaits_start(log)
            {
                assert_eq!(self.span(log).first(), Some(first), "a known start changed");
            }

            let mut used = Offset::ZERO;
            for span in self.spans_in(links.iter().copied(), index) {
                assert!(span.first().is_none_or(|it| it >= used), "spans overlap");
                used = span.end().unwrap_or(used);
            }
        }
    }

    fn assert_ends_stay(&self, before: &Self, topic: TopicId) {
        let Some(earlier) = before.succession(topic) else {
            return;
        };

        let link = self.succession(topic);
        assert_eq!(
            link.map(|it| it.next),
            Some(earlier.next),
            "a successor changed"
        );
        for (index, end) in &earlier.ends {
            let now = link.and_then(|it| it.stored_end(*index));
            assert_eq!(now, Some(*end), "a final offset changed");
        }
    }
}

fn assert_leaders_are_in_sync(topic: &Topic) {
    for partition in &topic.partitions {
        assert!(!partition.isr.is_empty(), "an ISR is empty");
        assert!(
            partition
                .leader
                .is_none_or(|it| partition.isr.contains(&it)),
            "a leader is outside its ISR"
        );
    }
}

fn assert_epochs_follow(topic: &Topic, earlier: &Topic) {
    assert!(
        topic.partitions.len() >= earlier.partitions.len(),
        "a partition disappeared"
    );
    for (now, earlier) in topic.partitions.iter().zip(&earlier.partitions) {
        assert!(now.epoch >= earlier.epoch, "a partition epoch fell");
        assert!(
            now.leader_epoch >= earlier.leader_epoch,
            "a leader epoch fell"
        );
        assert!(
            now.leader == earlier.leader || now.leader_epoch > earlier.leader_epoch,
            "two leaders share an epoch"
        );
    }
}
