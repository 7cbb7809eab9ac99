//! Converts committed offsets, which in Kafka may be negative.

use broker::CommittedOffset;
use model::{LeaderEpoch, Offset};

const ABSENT: i32 = -1;
/// Some tools commit this offset to reset a group to the start, and expect to read it back.
const EARLIEST: i64 = -2;
/// The leader epoch that marks a commit of [`EARLIEST`]. Such a commit is stored as offset 0 with this epoch, so that
/// members that use other doors also begin at the start.
const EARLIEST_MARK: LeaderEpoch = LeaderEpoch(i32::MAX.unsigned_abs());

/// Converts a Kafka commit to its stored form. Returns `None` for a negative offset other than `EARLIEST`, which means
/// that the group has no position.
pub(crate) fn stored(offset: i64, leader_epoch: i32, metadata: &str) -> Option<CommittedOffset> {
    let (offset, leader_epoch) = match offset {
        EARLIEST => (Offset::ZERO, Some(EARLIEST_MARK)),
        _ => {
            let epoch = u32::try_from(leader_epoch).ok().map(LeaderEpoch);
            (
                Offset::from_wire(offset)?,
                epoch.filter(|it| *it != EARLIEST_MARK),
            )
        }
    };
    Some(CommittedOffset {
        offset,
        leader_epoch,
        metadata: metadata.into(),
    })
}

/// Returns the offset and the leader epoch that the client committed.
pub(crate) fn shown(commit: &CommittedOffset) -> (i64, i32) {
    match commit.leader_epoch {
        Some(EARLIEST_MARK) => (EARLIEST, ABSENT),
        epoch => (
            commit.offset.to_wire(),
            epoch.map_or(ABSENT, |it| it.0.cast_signed()),
        ),
    }
}
