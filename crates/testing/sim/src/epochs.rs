//! Where the epochs of one origin log begin, in short schedules of what can become of its node.
//!
//! No position may be used twice, once somebody has seen what stands there: a record is shown only when it is on the disk.

use std::time::Duration;

use model::{OFFSETS_PER_EPOCH, Offset, OriginEpoch, Rng, Timestamp};

use crate::Violation;
use crate::check::ensure;

/// Steps of one schedule.
const STEPS: u32 = 12;
/// A node that keeps other copies of the log.
const NEIGHBOURS: usize = 3;
/// The least time between a start and one from an older disk: an epoch is told from another by the second.
const DISK_CHANGE: Duration = Duration::from_secs(1);

struct Origin {
    now: Timestamp,
    /// When its process started, and where it began to write.
    started: Timestamp,
    first: Offset,
    /// Where the log ends for its process, and on its disk.
    next: Offset,
    synced: Offset,
    /// The end of its log in a backup.
    backup: Offset,
    /// How far the log is at each neighbour.
    copies: [Offset; NEIGHBOURS],
    /// One past everything that anybody has seen.
    seen: Offset,
}

/// Plays one schedule; gives how often the node started.
pub fn run(seed: u64) -> Result<u32, Violation> {
    let mut random = Rng::new(seed);
    let now = Timestamp::from_millis(1_790_000_000_000).unwrap_or_default();
    let mut origin = Origin {
        now,
        started: now,
        first: Offset::ZERO,
        next: Offset::ZERO,
        synced: Offset::ZERO,
        backup: Offset::ZERO,
        copies: [Offset::ZERO; NEIGHBOURS],
        seen: Offset::ZERO,
    };
    let mut starts = 1;
    origin.start(&mut random)?;
    for _ in 0..STEPS {
        origin.now = origin.now.after(Duration::from_millis(random.below(1_500)));
        match random.below(8) {
            0..=2 => origin.write(&mut random),
            3 => origin.synced = origin.next,
            4 => origin.push(&mut random),
            5 => origin.backup = origin.synced,
            6 => {
                // What was not on the disk is gone, and nobody has seen it.
                starts += 1;
                origin.next = origin.synced;
                origin.start(&mut random)?;
            }
            _ => {
                starts += 1;
                let lost = random.below(2) == 0;
                origin.synced = if lost { Offset::ZERO } else { origin.backup };
                origin.backup = origin.backup.min(origin.synced);
                origin.next = origin.synced;
                origin.now = origin.now.max(origin.started.after(DISK_CHANGE));
                origin.start(&mut random)?;
            }
        }
    }
    Ok(starts)
}

impl Origin {
    /// A process starts and begins an epoch, behind what its disk has and what the neighbours that answer have.
    fn start(&mut self, random: &mut Rng) -> Result<(), Violation> {
        let answers = self.copies.iter().filter(|_| random.below(2) == 0);
        let elsewhere = answers.max().copied().unwrap_or_default();
        let epoch = OriginEpoch::after(self.next.max(elsewhere), self.now);
        let first = epoch.first_offset();
        ensure(first >= self.seen, "G1", || {
            let seen = self.seen;
            format!("epoch {epoch} begins at {first}, and others have seen all before {seen}")
        })?;
        self.started = self.now;
        (self.first, self.next) = (first, first);
        Ok(())
    }

    /// At most two million records a second: then the clock stays ahead of the positions.
    fn write(&mut self, random: &mut Rng) {
        let millis = self.now.as_millis() - self.started.as_millis();
        let most = u64::try_from(millis).unwrap_or(0) * OFFSETS_PER_EPOCH / 2_000;
        let left = most.saturating_sub(self.next.since(self.first));
        let count = match random.below(10) {
            0 => left,
            _ => left.min(1 + random.below(999)),
        };
        self.next = self.next.saturating_add(count);
    }

    /// Only what is on the disk is handed on, acknowledged or read.
    fn push(&mut self, random: &mut Rng) {
        let at = random.below(NEIGHBOURS as u64) as usize;
        self.copies[at] = self.synced;
        self.seen = self.seen.max(self.synced);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_position_is_used_twice() {
        let starts = (0..50_000).map(|seed| super::run(seed).unwrap());
        assert!(starts.sum::<u32>() > 150_000);
    }
}
