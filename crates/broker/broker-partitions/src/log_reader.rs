//! Iterates over the batches of a stored log, and decides which of them are visible.
//!
//! All code that interprets a log reads it through this module. There are two exceptions, which call the store
//! directly: the code that copies logs between nodes, and the read loop, which has its own caches and budgets. The read
//! loop still uses [`BatchVisibility`].

use std::ops::Range;

use model::{Offset, PartitionId};
use seglog::{ReadError, Reader};
use wire::{Batch, BatchHeader};

const READ_BYTES: usize = 1 << 20;

/// Selects which batches of a log are visible to a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchVisibility {
    /// Every stored batch, including Hark's own markers.
    Stored,
    /// The batches with published records.
    Published,
}

/// An iterator over the visible batches that overlap a range of offsets. It blocks on the disk.
///
/// Iteration continues after [`ReadError::Damaged`], and ends after any other error.
#[expect(missing_debug_implementations, reason = "it holds the store")]
pub struct LogReader<'a> {
    store: &'a dyn Reader,
    log: PartitionId,
    unread: Range<Offset>,
    visibility: BatchVisibility,
    read_bytes: usize,
    reads_left: usize,
    buffered: std::vec::IntoIter<Batch>,
}

impl BatchVisibility {
    #[inline]
    pub const fn includes(self, header: &BatchHeader) -> bool {
        match self {
            Self::Stored => true,
            Self::Published => !header.is_control,
        }
    }
}

impl<'a> LogReader<'a> {
    pub fn new(
        store: &'a dyn Reader,
        log: PartitionId,
        offsets: Range<Offset>,
        visibility: BatchVisibility,
    ) -> Self {
        Self {
            store,
            log,
            unread: offsets,
            visibility,
            read_bytes: READ_BYTES,
            reads_left: usize::MAX,
            buffered: Vec::new().into_iter(),
        }
    }

    /// Disables read-ahead, for a caller that needs only the first few batches.
    pub const fn unbuffered(mut self) -> Self {
        self.read_bytes = 1;
        self
    }

    /// Makes the iteration end after this many reads from the store, of about a megabyte each.
    pub const fn limit_reads(mut self, reads: usize) -> Self {
        self.reads_left = reads;
        self
    }

    /// Returns the offset at which another reader would continue.
    pub const fn position(&self) -> Offset {
        self.unread.start
    }

    /// Passes each batch to `take`, and skips damaged ones.
    pub fn replay(self, mut take: impl FnMut(&Batch)) -> Result<(), ReadError> {
        for batch in self {
            match batch {
                Ok(batch) => take(&batch),
                Err(ReadError::Damaged { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn fill_buffer(&mut self) -> Result<(), ReadError> {
        let from = self.unread.start;
        match self.store.read(self.log, from, self.read_bytes) {
            Ok(batches) if batches.is_empty() => self.unread.start = self.unread.end,
            Ok(batches) => self.buffered = batches.into_iter(),
            Err(error @ ReadError::Damaged { resume_at, .. }) if resume_at > from => {
                self.unread.start = resume_at;
                return Err(error);
            }
            Err(error) => {
                self.reads_left = 0;
                return Err(match error {
                    ReadError::Damaged { .. } => ReadError::Io(error.to_string()),
                    error => error,
                });
            }
        }
        Ok(())
    }
}

impl Iterator for LogReader<'_> {
    type Item = Result<Batch, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.unread.is_empty() {
            let Some(batch) = self.buffered.next() else {
                self.reads_left = self.reads_left.checked_sub(1)?;
                match self.fill_buffer() {
                    Ok(()) => continue,
                    Err(error) => return Some(Err(error)),
                }
            };
            let header = batch.header();
            if header.base_offset >= self.unread.end {
                self.unread.start = self.unread.end;
                break;
            }
            self.unread.start = header.next_offset();
            if self.visibility.includes(&header) {
                return Some(Ok(batch));
            }
        }
        None
    }
}

/// Returns the stored batch that holds `offset`, or else the next one.
pub fn batch_at(
    store: &dyn Reader,
    log: PartitionId,
    offset: Offset,
) -> Result<Option<Batch>, ReadError> {
    Ok(store.read(log, offset, 1)?.into_iter().next())
}

/// Reports a failure to read or decode stored records.
pub fn unreadable(error: impl ToString) -> ReadError {
    ReadError::Io(error.to_string())
}

#[cfg(test)]
mod tests {
    use model::LeaderEpoch;
    use wire::CompactedRange;

    use super::*;
    use crate::replica::testing::{batch_of, offset, partition};

    const LOG: PartitionId = partition(1, 0);

    /// A log with one letter for each offset: a record, a marker, damage, or a failing disk. A read returns two batches.
    struct ScriptedLog(&'static str);

    impl Reader for ScriptedLog {
        fn read(&self, _: PartitionId, from: Offset, _: usize) -> Result<Vec<Batch>, ReadError> {
            let letters = (0..).map(offset).zip(self.0.chars());
            let mut batches = Vec::new();
            for (at, letter) in letters.filter(|(at, _)| *at >= from).take(2) {
                let resume_at = at.saturating_add(1);
                match letter {
                    'r' => batches.push(batch_of(1, 0).placed_at(at, LeaderEpoch(0))),
                    'm' => batches.push(marker(at)),
                    _ if !batches.is_empty() => break,
                    'd' => return Err(ReadError::Damaged { at, resume_at }),
                    _ => return Err(ReadError::Io("failed".to_owned())),
                }
            }
            Ok(batches)
        }
    }

    fn marker(at: Offset) -> Batch {
        let offsets = at..at.saturating_add(1);
        let epoch = LeaderEpoch(0);
        CompactedRange { offsets, epoch }.to_batch().unwrap()
    }

    #[test]
    fn a_reader_yields_the_visible_batches_of_its_range() {
        use BatchVisibility::{Published, Stored};
        let any = usize::MAX;
        // Columns: log, range, visibility, reads, the offsets or errors yielded, the final position.
        let cases = [
            ("rmrrr", 0..5, Stored, any, "01234", 5),
            ("rmrrm", 0..5, Published, any, "023", 5),
            ("rrrrr", 1..4, Stored, any, "123", 4),
            ("rr", 0..9, Stored, any, "01", 9),
            ("rmrrr", 0..5, Published, 1, "0", 2),
            ("rdr", 0..3, Stored, any, "0d2", 3),
            ("rfr", 0..3, Stored, any, "0f", 1),
        ];
        for (log, range, visibility, reads, expected, position) in cases {
            let store = ScriptedLog(log);
            let offsets = offset(range.start)..offset(range.end);
            let mut reader = LogReader::new(&store, LOG, offsets, visibility).limit_reads(reads);
            let items = reader.by_ref().map(|item| match item {
                Ok(batch) => batch.header().base_offset.to_string(),
                Err(ReadError::Damaged { .. }) => "d".to_owned(),
                Err(_) => "f".to_owned(),
            });
            assert_eq!(items.collect::<String>(), expected, "{log} {range:?}");
            assert_eq!(reader.position(), offset(position), "{log} {range:?}");
        }
    }
}
