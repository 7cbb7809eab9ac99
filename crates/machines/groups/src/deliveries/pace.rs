//! The adaptive batch size and session timeout of a consumer that has been too slow for its session timeout.
//!
//! Smaller batches help when the processing time grows with the number of records. They do not help when a single
//! record takes longer than the session, or when the consumer pauses between polls. So the time of the fastest paced
//! batch counts as the fixed cost of a batch, and the session timeout grows to cover it.

use core::time::Duration;

use model::Instant;
use model::limits::{POLL_RECORDS_MAX, SESSION_TIMEOUT_MAX};

/// The maximum size of the first batch after taking over from a member that timed out.
const TAKEOVER_RECORDS: usize = 16;
/// The maximum factor by which the batch limit grows from one batch to the next.
const GROWTH_MAX: usize = 8;
/// An extended session timeout stays in effect for this many times its own length: 60 seconds stay for 10 minutes.
const EXTENSION_LIFETIME: u32 = 10;

#[derive(Debug, Clone, Copy)]
pub(super) struct Batch {
    pub(super) records: usize,
    /// True if the adaptive limit [`ConsumerPace::records_max`] was in effect for this batch.
    pub(super) is_paced: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct ConsumerPace {
    pub(super) records_max: usize,
    /// The shortest time that a batch took under the adaptive limit. It estimates the fixed cost of a batch.
    fastest: Duration,
    /// The expected processing time of the next batch.
    expected: Duration,
    /// A session timeout long enough for the slowest recent batch, and the time when it stops applying.
    extension: (Duration, Instant),
}

impl Default for ConsumerPace {
    fn default() -> Self {
        Self {
            records_max: POLL_RECORDS_MAX,
            fastest: Duration::MAX,
            expected: Duration::ZERO,
            extension: (Duration::ZERO, Instant::ZERO),
        }
    }
}

impl ConsumerPace {
    /// Returns the session timeout to use: `requested`, or a longer one if the consumer's batches need it.
    pub(super) fn session(&self, now: Instant, requested: Duration) -> Duration {
        let needed = self.extended(now).max(2 * self.expected);
        if needed <= requested {
            return requested;
        }
        // Round up to whole seconds. A changed session timeout makes the member send a new join, which jitter would
        // otherwise cause at every poll.
        Duration::from_secs(needed.as_secs() + 1).min(SESSION_TIMEOUT_MAX)
    }

    /// Returns the pace for a new member. It omits the session extension, so one member's long pause does not affect
    /// others.
    pub(super) fn inherited(self) -> Self {
        let extension = Self::default().extension;
        Self { extension, ..self }
    }

    /// Lowers the batch limit after another member failed to finish `lost` within its session.
    pub(super) fn take_over(&mut self, lost: Batch) {
        let records = if lost.is_paced {
            (lost.records / 4).clamp(1, TAKEOVER_RECORDS)
        } else {
            TAKEOVER_RECORDS
        };
        self.records_max = self.records_max.min(records);
    }

    /// Adapts the pace after a batch took longer than the session timeout. The next batch is small, to measure the
    /// fixed cost of a batch.
    pub(super) fn time_out(
        &mut self,
        now: Instant,
        batch: Batch,
        took: Duration,
        requested: Duration,
    ) {
        self.extend(now, took);
        self.records_max = fitting(batch.records, took, requested / 8);
        self.fastest = Duration::MAX;
        self.expected = took / u32::try_from(batch.records.max(1)).unwrap_or(u32::MAX);
    }

    /// Adapts the pace after a batch finished within the session timeout.
    pub(super) fn finish(
        &mut self,
        now: Instant,
        batch: Batch,
        took: Duration,
        requested: Duration,
    ) {
        self.extend(now, took);
        if !batch.is_paced {
            return;
        }
        self.fastest = self.fastest.min(took);
        let target = (requested / 3).max(2 * self.fastest);
        let fitting = fitting(batch.records, took, target);
        self.records_max = if took > target {
            fitting
        } else {
            // The batch finished in time, so never lower the limit. The batch may have been small only because few
            // records were available.
            fitting.clamp(self.records_max, GROWTH_MAX * self.records_max)
        };
        self.expected = target;
    }

    fn extend(&mut self, now: Instant, took: Duration) {
        let session = (2 * took).min(SESSION_TIMEOUT_MAX);
        if session >= self.extended(now) {
            self.extension = (session, now.after(EXTENSION_LIFETIME * session));
        }
    }

    fn extended(&self, now: Instant) -> Duration {
        let (session, until) = self.extension;
        if now < until { session } else { Duration::ZERO }
    }
}

/// Returns the number of records that can be processed in the time `target`, given that `records` records took the time
/// `took`. Rounds to the nearest integer.
fn fitting(records: usize, took: Duration, target: Duration) -> usize {
    let took = took.as_nanos().max(1);
    let fitting = (records as u128 * target.as_nanos() + took / 2) / took;
    usize::try_from(fitting).map_or(POLL_RECORDS_MAX, |it| it.clamp(1, POLL_RECORDS_MAX))
}
