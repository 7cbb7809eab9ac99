//! Counts the memory that a poll or stream keeps for its topic names and partitions while it waits.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use broker::{TopicSelection, TopicSet};
use listener::{LimitError, PIECE_BYTES};
use memory::Reservation;
use model::{PartitionIndex, TopicName};
use parking_lot::Mutex;
use sorted::SortedSet;

use crate::Door;

/// The estimated memory of a topic name besides its text.
const NAME_BYTES: usize = 64;
/// The estimated memory of one partition's positions.
const PARTITION_BYTES: usize = 80;

/// The topics that one poll or stream reads.
#[derive(Debug, Clone, Copy)]
pub enum ReaderTopics<'a> {
    /// One topic, and the selected partitions, or `None` if the reader reads all partitions.
    One(&'a TopicName, Option<&'a [PartitionIndex]>),
    Several(&'a TopicSet),
}

/// The memory that a poll or stream has reserved from the budget for requests. It is released when dropped.
#[derive(Debug, Default)]
pub struct ReaderMemory {
    _reservation: Reservation,
    _member: Option<MemberEntry>,
}

/// The group members that have an open poll or stream whose state is large enough to need a reservation. Each is stored
/// as a hash of its group, consumer and topic.
#[derive(Debug, Default)]
pub(crate) struct ActiveMembers {
    hasher: RandomState,
    hashes: Mutex<SortedSet<u64>>,
}

#[derive(Debug)]
struct MemberEntry(Arc<ActiveMembers>, u64);

impl Door {
    /// Reserves memory for a reader's state. Small amounts are not reserved. `member` names the reader's group and
    /// consumer.
    ///
    /// A group member reads only its share of the partitions, and the budget for groups already bounds that share. So
    /// the partitions are not counted for a member's first reader. They are counted only for additional readers that
    /// the same member has at the same time.
    pub async fn reserve_reader(
        &self,
        topics: ReaderTopics<'_>,
        member: Option<(&str, &str)>,
    ) -> Result<ReaderMemory, LimitError> {
        let (bytes, entry) = self.reader_bytes(topics, member);
        let reservation = match bytes {
            0..=PIECE_BYTES => Reservation::default(),
            _ => Box::pin(self.budget().reserve(bytes)).await?,
        };
        Ok(ReaderMemory {
            _reservation: reservation,
            _member: entry,
        })
    }

    fn reader_bytes(
        &self,
        topics: ReaderTopics<'_>,
        member: Option<(&str, &str)>,
    ) -> (usize, Option<MemberEntry>) {
        let (topic, name_bytes, partitions) = match topics {
            ReaderTopics::One(topic, chosen) => {
                let all = || self.client.count_partitions(topic);
                (topic.as_str(), 0, chosen.map_or_else(all, <[_]>::len))
            }
            ReaderTopics::Several(set) => {
                let names = set.names().iter().map(|it| NAME_BYTES + it.as_str().len());
                ("", names.sum(), self.client.count_partitions_in(set))
            }
        };
        let bytes = name_bytes + PARTITION_BYTES * partitions;
        let member = member.filter(|_| bytes > PIECE_BYTES);
        let entry = member.and_then(|it| self.shared.reading_members.enter(it, topic));
        (if entry.is_some() { name_bytes } else { bytes }, entry)
    }
}

impl<'a> ReaderTopics<'a> {
    pub const fn of(topics: &'a TopicSelection, partitions: Option<&'a [PartitionIndex]>) -> Self {
        match topics {
            TopicSelection::One(topic) => Self::One(topic, partitions),
            TopicSelection::Several(set) => Self::Several(set),
        }
    }
}

impl ActiveMembers {
    /// Registers a member's reader of `topic`. Returns `None` if the member already has one.
    fn enter(self: &Arc<Self>, member: (&str, &str), topic: &str) -> Option<MemberEntry> {
        let hash = self.hasher.hash_one((member, topic));
        let is_first = self.hashes.lock().insert(hash);
        is_first.then(|| MemberEntry(Arc::clone(self), hash))
    }
}

impl Drop for MemberEntry {
    fn drop(&mut self) {
        self.0.hashes.lock().remove(&self.1);
    }
}
