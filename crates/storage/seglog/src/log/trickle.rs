//! Postpones empty groups and checkpoints during a *trickle*: a slow, steady stream of small appends. These extra writes
//! would otherwise cost more than the appends themselves.

use std::time::{Duration, Instant};

use super::group::JournalPosition;

/// Commits count as a trickle (a slow, steady stream) while the pauses between them are shorter than this multiple of
/// the usual delay before an empty group is written.
const TRICKLE_FACTOR: u32 = 100;
/// The journal growth that justifies a checkpoint, which creates two files and syncs four or more times.
const CHECKPOINT_FROM_BYTES: u32 = 8 << 20;
/// The interval between checkpoints while the journal grows by less than `CHECKPOINT_FROM_BYTES`.
const CHECKPOINT_INTERVAL_MAX: Duration = Duration::from_secs(120);

/// The idle time after which an empty group is written, to prove to recovery that the last group was durable.
///
/// The time is longer during a slow, steady stream of appends, because the next commit will soon give the same proof.
#[derive(Debug)]
pub(super) struct EmptyGroupTimer {
    usual: Duration,
    delay: Duration,
    last_commit: Option<Instant>,
}

/// The time and the journal position of the last checkpoint.
#[derive(Debug, Default)]
pub(super) struct CheckpointTimer(Option<(Instant, JournalPosition)>);

impl EmptyGroupTimer {
    pub(super) const fn new(usual: Duration) -> Self {
        Self {
            usual,
            delay: usual,
            last_commit: None,
        }
    }

    pub(super) const fn delay(&self) -> Duration {
        self.delay
    }

    pub(super) fn committed(&mut self, started: Instant, ended: Instant) {
        let longest = self.usual.saturating_mul(TRICKLE_FACTOR);
        match self.last_commit.replace(ended).map(|last| started - last) {
            // Keep the current delay. A short pause within a burst of commits does not predict the pause after the
            // burst.
            Some(pause) if pause < self.usual => {}
            Some(pause) if pause < longest => self.delay = longest,
            _ => self.delay = self.usual,
        }
    }
}

impl CheckpointTimer {
    pub(super) fn is_due(&self, now: Instant, flushed: JournalPosition) -> bool {
        self.0.is_none_or(|(at, covered)| {
            now - at >= CHECKPOINT_INTERVAL_MAX
                || flushed.file != covered.file
                || flushed.position.abs_diff(covered.position) >= CHECKPOINT_FROM_BYTES
        })
    }

    pub(super) const fn checkpointed(&mut self, now: Instant, flushed: JournalPosition) {
        self.0 = Some((now, flushed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_trickle_delays_the_empty_group() {
        for (commits, expected) in [
            (&[0][..], 20),
            (&[0, 5, 10], 20),
            (&[0, 100], 2000),
            (&[0, 1000, 1005], 2000),
            (&[0, 100, 3000], 20),
        ] {
            let mut timer = EmptyGroupTimer::new(Duration::from_millis(20));
            let begin = Instant::now();
            for millis in commits {
                let at = begin + Duration::from_millis(*millis);
                timer.committed(at, at);
            }
            assert_eq!(timer.delay().as_millis(), expected, "{commits:?}");
        }
    }

    #[test]
    fn a_checkpoint_waits_for_enough_bytes_or_time() {
        let mut timer = CheckpointTimer::default();
        let begin = Instant::now();
        let place = |file, position| JournalPosition { file, position };
        assert!(timer.is_due(begin, place(0, 4096)));
        timer.checkpointed(begin, place(0, 4096));
        for (seconds, flushed, expected) in [
            (110, place(0, 5 << 20), false),
            (120, place(0, 8192), true),
            (10, place(0, 9 << 20), true),
            (10, place(1, 4096), true),
        ] {
            let now = begin + Duration::from_secs(seconds);
            assert_eq!(
                timer.is_due(now, flushed),
                expected,
                "{seconds} s, {flushed:?}"
            );
        }
    }
}
