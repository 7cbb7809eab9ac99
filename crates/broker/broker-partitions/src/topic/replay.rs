//! Replays part of a log, to rebuild in-memory state.

use std::ops::Range;

use model::{Offset, PartitionId};
use seglog::{ReadError, Store};
use wire::Batch;

const READ_BYTES: usize = 1 << 20;

/// Passes each batch in `offsets` to `take`, skipping damaged ones.
pub fn replay(
    store: &dyn Store,
    id: PartitionId,
    offsets: Range<Offset>,
    mut take: impl FnMut(&Batch),
) -> Result<(), ReadError> {
    let mut next = offsets.start;
    while next < offsets.end {
        match store.read(id, next, READ_BYTES) {
            Ok(batches) => {
                let Some(last) = batches.last().map(|batch| batch.header().last_offset) else {
                    break;
                };
                batches.iter().for_each(&mut take);
                next = last.saturating_add(1);
            }
            Err(ReadError::Damaged { resume_at, .. }) if resume_at > next => next = resume_at,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
