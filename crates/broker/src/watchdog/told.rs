//! When the log says that the disk is full, or no longer.

use std::time::Duration;

use model::Instant;

use crate::api::Condition;

/// A disk that fills up again within this time was never said to have room: at the brink that would be a line each time.
const HAS_SPACE_FOR: Duration = Duration::from_secs(5);

/// Something for the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum News {
    IsFull,
    HasSpace,
}

/// Says each of them once.
#[derive(Debug, Default)]
pub(super) struct Teller {
    /// Whether the log says that the disk is full.
    is_full: bool,
    /// Since when the store takes records again.
    well_since: Option<Instant>,
}

impl Teller {
    pub(super) fn next(&mut self, condition: Condition, now: Instant) -> Option<News> {
        match condition {
            Condition::DiskFull => {
                self.well_since = None;
                let is_new = !std::mem::replace(&mut self.is_full, true);
                is_new.then_some(News::IsFull)
            }
            Condition::Ok if self.is_full => {
                let since = *self.well_since.get_or_insert(now);
                let is_over = now.since(since) >= HAS_SPACE_FOR;
                self.is_full = !is_over;
                is_over.then_some(News::HasSpace)
            }
            // What has stopped says so by itself.
            Condition::Ok | Condition::Stopped => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_is_said_once_and_the_brink_is_one_full_disk() {
        use Condition::{DiskFull, Ok, Stopped};
        let mut teller = Teller::default();
        let story = [
            (0, Ok, None),
            (1, DiskFull, Some(News::IsFull)),
            (2, DiskFull, None),
            (3, Ok, None),
            (7, Ok, None),
            (8, DiskFull, None),
            (9, Ok, None),
            (14, Ok, Some(News::HasSpace)),
            (30, Ok, None),
            (31, DiskFull, Some(News::IsFull)),
            (32, Stopped, None),
        ];
        for (second, condition, expected) in story {
            let now = Instant::from_nanos(second * 1_000_000_000);
            assert_eq!(teller.next(condition, now), expected, "second {second}");
        }
    }
}
