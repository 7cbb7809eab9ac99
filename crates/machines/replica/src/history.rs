//! Finds where a follower's log diverges from the leader's, by leader epoch (Kafka's KIP-101 and KIP-279).
//!
//! Every record carries the epoch of the leader that appended it, epochs never decrease within a log, and each epoch
//! has one leader. So two logs with the same epoch at one offset are identical up to that offset.

use model::{LeaderEpoch, Offset};

/// A log's offsets and leader epochs.
pub trait EpochHistory {
    type Error;

    fn bounds(&self) -> (Offset, Offset);

    /// Returns the epoch of the record before `offset`, which must be in `start + 1..=end`.
    fn epoch_before(&self, offset: Offset) -> Result<LeaderEpoch, Self::Error>;

    /// Returns the offset after the last record whose epoch is at most `epoch`, or the start offset if there is none.
    fn end_of(&self, epoch: LeaderEpoch) -> Result<Offset, Self::Error>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogEnd {
    pub end: Offset,
    /// The epoch of the last record, or `None` if the log is empty.
    pub epoch: Option<LeaderEpoch>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogMatch {
    /// The follower's log is a prefix of the leader's.
    Matches,
    /// The logs diverge at or before `end`. The follower [truncates](truncation_offset) and fetches again.
    Diverges {
        /// The offset after the last record that both logs may share.
        end: Offset,
        /// The epoch of that record in the leader's log.
        epoch: LeaderEpoch,
    },
    /// The logs have no record in common. The follower discards its log and restarts at this offset.
    Restart(Offset),
}

/// Compares the end of a follower's log with the leader's log.
///
/// The result is valid only if no offset is assigned twice within an epoch. So a leader that may have lost records
/// which a follower has must not append again in the same epoch.
pub fn compare<H: EpochHistory>(leader: &H, follower: LogEnd) -> Result<LogMatch, H::Error> {
    let (start, end) = leader.bounds();
    let Some(epoch) = follower.epoch else {
        let fits = start <= follower.end && follower.end <= end;
        return Ok(if fits {
            LogMatch::Matches
        } else {
            LogMatch::Restart(start)
        });
    };
    // The leader has already deleted the follower's last record, so the epochs cannot be compared.
    if follower.end <= start {
        return Ok(LogMatch::Restart(start));
    }
    if follower.end <= end && leader.epoch_before(follower.end)? == epoch {
        return Ok(LogMatch::Matches);
    }
    let end = leader.end_of(epoch)?.min(follower.end);
    if end <= start {
        return Ok(LogMatch::Restart(start));
    }
    let epoch = leader.epoch_before(end)?;
    Ok(LogMatch::Diverges { end, epoch })
}

/// Returns the offset to which a follower must truncate after [`LogMatch::Diverges`].
pub fn truncation_offset<H: EpochHistory>(
    follower: &H,
    end: Offset,
    epoch: LeaderEpoch,
) -> Result<Offset, H::Error> {
    let (start, _) = follower.bounds();
    Ok(follower.end_of(epoch)?.min(end).max(start))
}
