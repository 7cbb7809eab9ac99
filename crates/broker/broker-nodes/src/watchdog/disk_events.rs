//! Decides when to log that the disk is full or has room again.

use std::time::Duration;

use broker_api::StoreCondition;
use model::Instant;

/// The time for which the disk must have room before that is logged, so that a nearly full disk cannot flood the log.
const HAS_SPACE_FOR: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskEvent {
    IsFull,
    HasSpace,
}

/// Debounces the store's condition into one event per change.
#[derive(Debug, Default)]
pub(super) struct DiskEvents {
    is_full: bool,
    /// The time since which the store has accepted records again.
    healthy_since: Option<Instant>,
}

impl DiskEvents {
    pub(super) fn next(&mut self, condition: StoreCondition, now: Instant) -> Option<DiskEvent> {
        match condition {
            StoreCondition::DiskFull => {
                self.healthy_since = None;
                let is_new = !std::mem::replace(&mut self.is_full, true);
                is_new.then_some(DiskEvent::IsFull)
            }
            StoreCondition::Ok if self.is_full => {
                let since = *self.healthy_since.get_or_insert(now);
                let is_over = now.since(since) >= HAS_SPACE_FOR;
                self.is_full = !is_over;
                is_over.then_some(DiskEvent::HasSpace)
            }
            // A stopped store logs its own error.
            StoreCondition::Ok | StoreCondition::Stopped | StoreCondition::DiskSlow => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_of_disk_state_is_reported_once_and_flapping_is_debounced() {
        use StoreCondition::{DiskFull, Ok, Stopped};
        let mut events = DiskEvents::default();
        let steps = [
            (0, Ok, None),
            (1, DiskFull, Some(DiskEvent::IsFull)),
            (2, DiskFull, None),
            (3, Ok, None),
            (7, Ok, None),
            (8, DiskFull, None),
            (9, Ok, None),
            (14, Ok, Some(DiskEvent::HasSpace)),
            (30, Ok, None),
            (31, DiskFull, Some(DiskEvent::IsFull)),
            (32, Stopped, None),
        ];
        for (second, condition, expected) in steps {
            let now = Instant::from_nanos(second * 1_000_000_000);
            assert_eq!(events.next(condition, now), expected, "second {second}");
        }
    }
}
