//! Retention by time and size. This engine has no segments, so it works on single batches.

use model::{Offset, PartitionId, Timestamp};
use rusqlite::params;
use sorted::SortedMap;

use super::change::NewStart;
use super::read::{ReaderPool, first_base, offset, stored_bytes, unsigned};
use super::state::{PartitionView, SharedState};
use crate::{ReadError, RetentionCutoff};

/// Timestamps closer than this are merged into one entry of [`ReaderPool::written`].
const MERGE_WINDOW_MS: i64 = 60_000;

/// Returns the new start offsets of the partitions that retention shortens.
pub(super) fn moves(
    shared: &SharedState,
    readers: &ReaderPool,
    ages: &SortedMap<PartitionId, RetentionCutoff>,
) -> Result<Vec<NewStart>, ReadError> {
    let mut moves = Vec::new();
    for partition in shared.partitions() {
        let Ok(place) = shared.place(partition) else {
            continue;
        };

        let cutoff = ages.get(&partition).copied().unwrap_or_default();
        let retention_bytes = place
            .settings
            .retention_bytes
            .filter(|_| !cutoff.ignores_size);
        let enough = match retention_bytes {
            Some(bytes) => readers.enough_from(&place, bytes)?,
            None => Offset::ZERO,
        };
        let enough = enough.min(cutoff.kept_from.unwrap_or(Offset::MAX));

        let start = cutoff.too_old.min(place.bounds.end).max(enough);
        if start > place.bounds.start {
            moves.push(NewStart {
                partition,
                key: place.key,
                start,
            });
        }
    }

    Ok(moves)
}

impl ReaderPool {
    /// Returns the highest start offset that retains at least `bytes_min`. The newest batch always stays.
    fn enough_from(&self, place: &PartitionView, bytes_min: u64) -> Result<Offset, ReadError> {
        self.query(|connection| {
            let mut bytes = stored_bytes(connection, place)?;
            let mut from = place.bounds.start;
            let mut rows = connection.prepare_cached(
                "SELECT last, size FROM batches
                 WHERE partition = ?1 AND base >= ?2 AND base < ?3 ORDER BY base",
            )?;
            let first = first_base(connection, place)?;
            let mut rows = rows.query(params![place.key, first, place.bounds.end.to_wire()])?;
            while let Some(row) = rows.next()? {
                let next = offset(row.get(0)?)?.saturating_add(1);
                bytes = bytes.saturating_sub(unsigned(row.get(1)?)?);
                if next >= place.bounds.end || bytes < bytes_min {
                    break;
                }
                from = next;
            }
            Ok(from)
        })
    }

    /// Implements [`crate::Store::written`] with the running maximum of the record timestamps.
    pub(super) fn written(
        &self,
        place: &PartitionView,
    ) -> Result<Vec<(Offset, Timestamp)>, ReadError> {
        self.query(|connection| {
            let mut rows = connection.prepare_cached(
                "SELECT last, max_timestamp FROM batches
                 WHERE partition = ?1 AND base >= ?2 AND base < ?3 ORDER BY base",
            )?;
            let first = first_base(connection, place)?;
            let mut rows = rows.query(params![place.key, first, place.bounds.end.to_wire()])?;

            let mut written: Vec<(Offset, Timestamp)> = Vec::new();
            let mut newest = 0;
            let mut entry_start = i64::MIN;
            while let Some(row) = rows.next()? {
                let end = offset(row.get(0)?)?.saturating_add(1);
                newest = row.get::<_, i64>(1)?.max(newest);
                let at = Timestamp::from_millis(newest).unwrap_or_default();
                match written.last_mut() {
                    Some(last) if newest < entry_start.saturating_add(MERGE_WINDOW_MS) => {
                        *last = (end, at);
                    }
                    _ => {
                        entry_start = newest;
                        written.push((end, at));
                    }
                }
            }

            Ok(written)
        })
    }
}
