//! Decides from the progress of a node's writes whether its disk is hung or very slow.

use std::time::Duration;

use broker_partitions::writes::WriteProgress;
use model::Instant;

/// The time for which writes may be pending without one finishing. A failure timeout above its default extends this
/// time by the difference.
const STALL_MAX: Duration = Duration::from_secs(2);
/// The rate at which time with progress reduces the accumulated stall time. Short stalls therefore add up only if they
/// last more than twice as long as the progress between them.
const RELIEF: u32 = 2;
/// The most that one check adds to the stall time. A longer gap between checks means that the process itself did not
/// run.
const STEP_MAX: Duration = Duration::from_millis(500);
/// The initial hold: the time for which a disk still counts as slow after a stall has ended.
///
/// It doubles with each new stall, because a node that has given up its work writes little, which makes its disk look
/// better than it is.
const HOLD_MIN: Duration = Duration::from_secs(10);
const HOLD_MAX: Duration = Duration::from_secs(160);

#[derive(Debug)]
pub(super) struct SlowDiskDetector {
    stall_max: Duration,
    checked: Instant,
    progress: WriteProgress,
    stalled_for: Duration,
    /// The accumulated time without progress, minus [`RELIEF`] times the time with progress.
    strain: Duration,
    hold: Duration,
    /// The time until which the disk counts as slow after its last stall; `None` if it has never stalled.
    slow_until: Option<Instant>,
}

impl SlowDiskDetector {
    pub(super) fn new(failure_grace: Duration) -> Self {
        Self {
            stall_max: STALL_MAX + failure_grace,
            checked: Instant::ZERO,
            progress: WriteProgress::default(),
            stalled_for: Duration::ZERO,
            strain: Duration::ZERO,
            hold: HOLD_MIN,
            slow_until: None,
        }
    }

    /// Records a periodic sample, and returns whether the disk counts as slow.
    pub(super) fn check(&mut self, now: Instant, progress: WriteProgress) -> bool {
        let is_stuck = self.progress.started > progress.finished
            && self.progress.finished == progress.finished;
        let step = now.since(self.checked).min(STEP_MAX);
        (self.stalled_for, self.strain) = if is_stuck {
            (
                self.stalled_for + step,
                self.stall_max.min(self.strain + step),
            )
        } else {
            (Duration::ZERO, self.strain.saturating_sub(step * RELIEF))
        };
        self.checked = now;
        self.progress = progress;
        if self.strain >= self.stall_max {
            self.hold = match self.slow_until {
                Some(until) if now < until => self.hold,
                Some(until) if now.since(until) < HOLD_MAX => HOLD_MAX.min(self.hold * 2),
                _ => HOLD_MIN,
            };
            self.slow_until = Some(now.after(self.hold));
        }
        self.slow_until.is_some_and(|until| now < until)
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.stalled_for >= self.stall_max
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// Checks four times a second, except in `paused`, on a disk that finishes no write during `stalls`. Returns the
    /// seconds at which the verdict changed.
    fn changes(stalls: &[Range<u64>], paused: Range<u64>, grace: u64) -> Vec<u64> {
        let mut detector = SlowDiskDetector::new(Duration::from_secs(grace));
        let mut progress = WriteProgress::default();
        let mut was_slow = false;
        let mut changes = Vec::new();
        for tick in (0..4 * 600).filter(|tick| !paused.contains(&(tick / 4))) {
            if !stalls.iter().any(|stall| stall.contains(&(tick / 4))) {
                progress.finished = progress.started;
            }
            progress.started += 1;
            let now = Instant::ZERO.after(Duration::from_millis(250 * tick));
            if detector.check(now, progress) != was_slow {
                was_slow = !was_slow;
                changes.push(tick / 4);
            }
        }
        changes
    }

    #[test]
    fn a_long_stall_counts_until_a_while_after_its_end() {
        assert_eq!(changes(&[10..11, 20..50], 0..0, 0), [21, 59]);
        assert_eq!(changes(&[10..19, 30..50], 0..0, 10), [41, 59]);
    }

    #[test]
    fn short_stalls_count_if_little_else_happens() {
        for (checks_per_write, is_slow) in [(2, false), (3, false), (4, true), (6, true)] {
            let mut detector = SlowDiskDetector::new(Duration::ZERO);
            let mut verdicts = (0..100).map(|tick| {
                let finished = tick / checks_per_write;
                let now = Duration::from_millis(250 * tick);
                let started = finished + 1;
                detector.check(
                    Instant::ZERO.after(now),
                    WriteProgress { started, finished },
                )
            });
            assert_eq!(verdicts.any(|it| it), is_slow, "{checks_per_write}");
        }
    }

    #[test]
    fn a_pause_of_the_process_is_no_stall() {
        assert_eq!(changes(&[10..11, 20..51], 20..50, 0), [0; 0]);
    }

    #[test]
    fn each_relapse_doubles_the_hold_until_the_disk_has_worked_for_long() {
        let stalls = [10..13, 30..33, 60..63, 400..403];
        let expected = [11, 22, 31, 52, 61, 102, 401, 412];
        assert_eq!(changes(&stalls, 0..0, 0), expected);
    }
}
