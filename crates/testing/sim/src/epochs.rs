//! Checks the choice of origin log epochs under crashes, disk loss and restores from backup.
//!
//! An offset must never be reused once another node or a client has seen its record. Only durable records are visible.

use std::time::Duration;

use model::{OFFSETS_PER_EPOCH, Offset, OriginEpoch, Rng, Timestamp};

use crate::Violation;
use crate::check::ensure;

const STEPS: u32 = 12;
/// Number of other nodes that replicate the log.
const NEIGHBOURS: usize = 3;
/// Minimum time between a boot and the next boot from an older disk, because epochs have one-second resolution.
const DISK_CHANGE: Duration = Duration::from_secs(1);

struct Origin {
    now: Timestamp,
    /// Start time of the current process. `first` is the first offset that it wrote.
    started: Timestamp,
    first: Offset,
    /// The log end in memory. `synced` is the log end on disk.
    next: Offset,
    synced: Offset,
    /// The log end in the backup.
    backup: Offset,
    /// The log end on each neighbour.
    replicas: [Offset; NEIGHBOURS],
    /// The offset after the last record ever made visible.
    seen: Offset,
}

/// Runs one random schedule and returns the number of boots.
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
        replicas: [Offset::ZERO; NEIGHBOURS],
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
                // A crash loses unsynced records, which were never visible.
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
    /// Starts a new epoch after the local log end and the log ends of the reachable neighbours.
    fn start(&mut self, random: &mut Rng) -> Result<(), Violation> {
        let answers = self.replicas.iter().filter(|_| random.below(2) == 0);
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

    /// Appends at most two million records per second, the rate up to which the clock stays ahead of the offsets.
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

    /// Replicates the durable records to a random neighbour, which makes them visible.
    fn push(&mut self, random: &mut Rng) {
        let at = random.below(NEIGHBOURS as u64) as usize;
        self.replicas[at] = self.synced;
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
