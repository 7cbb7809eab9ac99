//! Reserved offsets that stand for a position which only the partition's leader can resolve. They are the highest
//! possible offsets, and are never assigned to a record.

use model::{Offset, Timestamp};

/// A placeholder for the current end of a partition.
pub const UNRESOLVED_END: Offset = Offset::MAX;
/// A placeholder for the first retained offset.
pub const UNRESOLVED_START: Offset = match Offset::new(Offset::MAX.get() - 1) {
    Some(offset) => offset,
    None => Offset::MAX,
};
/// The placeholder for the end that a partition had at timestamp 0. The placeholder for a later time is this value plus
/// the time in milliseconds.
const FIRST_PAST_END: u64 = (1 << 63) - (1 << 48);

pub const fn is_unresolved(at: Offset) -> bool {
    at.get() >= FIRST_PAST_END
}

/// Returns a placeholder for the end that a partition had at `time`.
pub fn past_end(time: Timestamp) -> Offset {
    let at = Offset::new(FIRST_PAST_END + time.as_millis().unsigned_abs());
    at.filter(|it| *it < UNRESOLVED_START)
        .unwrap_or(UNRESOLVED_END)
}

/// Returns the time of a placeholder from [`past_end`], and `None` for any other offset.
pub fn time_of_past_end(at: Offset) -> Option<Timestamp> {
    let millis = at.get().checked_sub(FIRST_PAST_END)?;
    Timestamp::from_millis(millis.cast_signed()).filter(|_| at < UNRESOLVED_START)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_past_end_has_a_time() {
        let time = |millis| Timestamp::from_millis(millis).unwrap();
        for millis in [0, 1_800_000_000_000, (1 << 48) - 3] {
            let at = past_end(time(millis));
            assert!(is_unresolved(at));
            assert_eq!(time_of_past_end(at), Some(time(millis)));
        }

        assert_eq!(past_end(time(1_000)).get(), 0x7fff_0000_0000_03e8);
        assert_eq!(past_end(time(i64::MAX)), UNRESOLVED_END);
        for at in [Offset::ZERO, UNRESOLVED_START, UNRESOLVED_END] {
            assert_eq!(time_of_past_end(at), None);
        }
    }
}
