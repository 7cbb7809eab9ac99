//! Exponential backoff with jitter between connection attempts.

use std::time::Duration;

use model::Rng;
use tokio::time::Instant;

use crate::PeerTimings;

#[derive(Debug)]
pub(super) struct Backoff {
    delays: tasks::Backoff,
    next: Instant,
    jitter: Rng,
}

impl Backoff {
    pub(super) fn new(timings: &PeerTimings, jitter: Rng) -> Self {
        Self {
            delays: tasks::Backoff::new(timings.backoff_min, timings.backoff_max),
            next: Instant::now(),
            jitter,
        }
    }

    pub(super) const fn next(&self) -> Instant {
        self.next
    }

    pub(super) fn failed(&mut self) {
        self.next = Instant::now() + jittered(&mut self.jitter, self.delays.next_delay());
    }

    pub(super) fn succeeded(&mut self) {
        self.delays.reset();
        self.next = Instant::now();
    }
}

/// Returns 50 to 100 % of `duration`, so that nodes do not reconnect in lockstep.
fn jittered(rng: &mut Rng, duration: Duration) -> Duration {
    let half = duration / 2;
    half + half * rng.below(1024) as u32 / 1023
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_backoff_doubles_up_to_its_maximum_and_resets_after_a_success() {
        let timings = PeerTimings {
            backoff_min: Duration::from_millis(100),
            backoff_max: Duration::from_millis(1000),
            ..PeerTimings::default()
        };
        let mut backoff = Backoff::new(&timings, Rng::new(7));
        for longest_ms in [100, 200, 400, 800, 1000, 1000] {
            backoff.failed();
            let wait = backoff.next() - Instant::now();
            let longest = Duration::from_millis(longest_ms);
            assert!(
                wait >= longest / 2 && wait <= longest,
                "{wait:?} of {longest:?}"
            );
        }
        backoff.succeeded();
        assert_eq!(backoff.next(), Instant::now());
        backoff.failed();
        assert!(backoff.next() - Instant::now() <= Duration::from_millis(100));
    }

    #[test]
    fn the_same_seed_gives_the_same_waits() {
        let waits = |seed| {
            let mut jitter = Rng::new(seed).fork();
            [(); 8].map(|()| jittered(&mut jitter, Duration::from_secs(1)))
        };
        assert_eq!(waits(1), waits(1));
        assert_ne!(waits(1), waits(2));
    }
}
