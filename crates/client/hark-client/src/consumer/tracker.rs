//! The interface between a [`GroupMember`](super::GroupMember) and the code that processes its records.

use http_api::RecordAnswer;
use model::{PartitionId, TopicId};
use sorted::SortedSet;

use super::{Positions, Topics};

/// Holds a member's fetched records, and tracks which of them are processed.
///
/// [`Progress`](super::Progress) does so for records that complete in order. A program that processes records
/// concurrently brings its own implementation.
pub trait OffsetTracker {
    /// Returns the positions after the last fetched records, or `None` before the first fetch and after a rewind.
    fn fetched(&self) -> Option<&Positions>;

    /// Returns the positions from which the next poll reads, or `None` to read from the group's commits. They include
    /// the revoked partitions with unfinished records, so that the new owners of those partitions wait.
    fn read_from(&self) -> Option<Positions>;

    /// Returns the positions that are processed and not committed yet.
    fn to_commit(&self) -> Option<Positions>;

    /// Returns false if no record is being processed, so that polls need not ask the new owners of revoked partitions
    /// to keep waiting.
    fn may_be_busy(&self) -> bool;

    /// Adds the records of a fetch. Returns the number of records that were not fetched before.
    fn on_fetch(&mut self, fetch: FetchedRecords<'_>) -> usize;

    /// Drops the records that are still waiting in partitions outside `owned`. `topics` maps records to partitions.
    fn on_assignment(&mut self, owned: &SortedSet<PartitionId>, topics: &Topics);

    /// Records that the coordinator has stored a commit.
    fn on_commit(&mut self, positions: Positions);

    /// Drops the waiting records, because the member restarts from the group's commits.
    fn on_rewind(&mut self, cause: RewindCause);
}

/// The result of one fetch, for an [`OffsetTracker`].
#[derive(Debug)]
pub struct FetchedRecords<'a> {
    /// The records, in the order of their offsets within each partition.
    pub records: Vec<RecordAnswer<'static>>,
    /// Maps the records to their partitions.
    pub topics: &'a Topics,
    /// The positions from which the fetch asked to read.
    pub after: Option<&'a Positions>,
    /// The end of the fetch in each partition that the member owns.
    pub up_to: Positions,
    /// The topic ids whose positions must be dropped, because the topic's name now refers to a new id. The group has
    /// read the old id to its end, or it was deleted.
    pub obsolete: SortedSet<TopicId>,
}

/// The reason why a member restarts from the group's commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RewindCause {
    /// The group has removed the member, or has given its partitions to another member.
    MembershipLost,
    /// The member's positions are invalid, for example because their topic was deleted.
    PositionsVoid,
}
