//! Where two logs part.
//!
//! Every record carries the epoch of the leader that took it, epochs never go down in a log, and one epoch
//! has one leader. So two logs whose records at one offset have the same epoch are equal up to there.

use model::{LeaderEpoch, Offset};

/// A log, as far as epochs tell.
pub trait History {
    /// Why it could not be read.
    type Error;

    /// The first offset kept, and one past the last record.
    fn bounds(&self) -> (Offset, Offset);

    /// The epoch of the record before this offset, which is above the start and not above the end.
    ///
    /// # Errors
    /// It could not be read.
    fn epoch_before(&self, offset: Offset) -> Result<LeaderEpoch, Self::Error>;

    /// One past the last record whose epoch is not above this one: the start, if there is none.
    ///
    /// # Errors
    /// It could not be read.
    fn end_of(&self, epoch: LeaderEpoch) -> Result<Offset, Self::Error>;
}

/// How a log ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tip {
    /// One past the last record.
    pub end: Offset,
    /// The epoch of that record; none if no record is kept.
    pub epoch: Option<LeaderEpoch>,
}

/// How a follower's log goes with that of its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Joint {
    /// It is the beginning of the leader's.
    Fits,
    /// They part at `end` or before: the follower [cuts](cut_at) and asks again.
    Parts {
        /// One past the last record of the leader that the follower may have.
        end: Offset,
        /// The epoch of that record.
        epoch: LeaderEpoch,
    },
    /// The leader keeps nothing that the follower has: it starts over here.
    Begins(Offset),
}

/// Compares the log of a leader, as far as it is on disk, with the end of a follower's. What is still in
/// memory may be gone after a crash, and others stand at its offsets then, of the same epoch.
///
/// # Errors
/// The leader's log could not be read.
pub fn compare<H: History>(leader: &H, follower: Tip) -> Result<Joint, H::Error> {
    let (start, end) = leader.bounds();
    let Some(epoch) = follower.epoch else {
        let fits = start <= follower.end && follower.end <= end;
        return Ok(if fits {
            Joint::Fits
        } else {
            Joint::Begins(start)
        });
    };
    // Nothing is left to compare its last record with.
    if follower.end <= start {
        return Ok(Joint::Begins(start));
    }
    if follower.end <= end && leader.epoch_before(follower.end)? == epoch {
        return Ok(Joint::Fits);
    }
    let end = leader.end_of(epoch)?.min(follower.end);
    if end <= start {
        return Ok(Joint::Begins(start));
    }
    let epoch = leader.epoch_before(end)?;
    Ok(Joint::Parts { end, epoch })
}

/// Where a follower's log has to end so that it can fit one that [parts](Joint::Parts) from it here.
///
/// # Errors
/// It could not be read.
pub fn cut_at<H: History>(
    follower: &H,
    end: Offset,
    epoch: LeaderEpoch,
) -> Result<Offset, H::Error> {
    let (start, _) = follower.bounds();
    Ok(follower.end_of(epoch)?.min(end).max(start))
}
