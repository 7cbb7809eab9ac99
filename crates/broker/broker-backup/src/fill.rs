//! Fills the offsets between the batches of a backup, because a log has no holes.

use broker_api::error::PublishError;
use broker_partitions::replica::jumps::epoch_start;
use model::{LeaderEpoch, OFFSETS_PER_EPOCH, Offset, Timestamp};
use wire::{Batch, CompactedRange};

/// Returns the control batches that take a log from `end` to `to`: a jump as far as possible, and then a gap.
pub(crate) fn fill(mut end: Offset, to: Offset) -> Result<Vec<Batch>, PublishError> {
    let mut batches = Vec::new();
    // The marker of a jump takes an offset itself.
    let last = to.get().saturating_sub(1);
    let marker = Offset::new(last - last % OFFSETS_PER_EPOCH).unwrap_or_default();
    if marker > end {
        // With the timestamp 0, a search by time skips the batch.
        batches.push(epoch_start(end, Timestamp::default())?.placed_at(marker, LeaderEpoch(0)));
        end = marker.saturating_add(1);
    }
    batches.extend(
        CompactedRange {
            offsets: end..to,
            epoch: LeaderEpoch(0),
        }
        .to_batch(),
    );
    Ok(batches)
}

#[cfg(test)]
mod tests {
    use wire::EpochStart;

    use super::*;

    #[test]
    fn the_batches_cover_exactly_the_hole() {
        const E: u64 = OFFSETS_PER_EPOCH;
        let cases = [
            (5, 5, vec![]),
            (9, 5, vec![]),
            (0, 3, vec![(None, 0..3)]),
            (7, E, vec![(None, 7..E)]),
            (E, E + 9, vec![(None, E..E + 9)]),
            (0, 900 * E + 1, vec![(Some(0), 900 * E..900 * E + 1)]),
            (
                7,
                900 * E + 4,
                vec![
                    (Some(7), 900 * E..900 * E + 1),
                    (None, 900 * E + 1..900 * E + 4),
                ],
            ),
            (
                7,
                900 * E,
                vec![
                    (Some(7), 899 * E..899 * E + 1),
                    (None, 899 * E + 1..900 * E),
                ],
            ),
        ];
        for (end, to, expected) in cases {
            let batches = fill(Offset::new(end).unwrap(), Offset::new(to).unwrap()).unwrap();
            let described = batches.iter().map(|it| {
                let (header, jump) = (it.header(), EpochStart::read(it));
                (
                    jump.map(|it| it.previous_end.get()),
                    header.base_offset.get()..header.last_offset.get() + 1,
                )
            });
            assert_eq!(Vec::from_iter(described), expected, "{end}..{to}");
        }
    }
}
