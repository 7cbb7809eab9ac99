//! What a scan does with the batches that it finds.
//!
//! It hands them over partition by partition. A poll for a few records of thousands of partitions therefore never holds
//! a batch of each.

use std::borrow::Borrow;
use std::time::Duration;

use model::{Offset, PartitionIndex, Timestamp};

use super::scan::{Scan, Span};
use crate::api::{FetchedPartition, GapReason};
use crate::error::FetchError;
use crate::remote::FetchSize;
use crate::replica::Replica;
use crate::replica::fresh::Decoded;

/// The step after the scan: keeps batches as they are stored, or decodes them.
pub(crate) trait Output: Sized + Send + 'static {
    const DECODES: bool;

    /// The scan turns to the next of `left` partitions. The whole answer may have about `max_bytes`.
    fn begin(&mut self, left: usize, max_bytes: usize);
    /// How many bytes of the partition to read next; `None` if it has had its share.
    fn wanted(&self, span: &Span<'_>) -> Option<usize>;
    /// Takes as much of these batches as fits, and advances the span.
    fn take(&mut self, span: &mut Span<'_>, batches: &[impl Borrow<Decoded>], source: Source<'_>);
    /// Continues in a batch that an earlier read has left unfinished. False if there is none.
    fn resume(&mut self, _span: &mut Span<'_>, _partition: &Replica) -> bool {
        false
    }
    /// The records before `to` are missing.
    fn gap(&mut self, span: &mut Span<'_>, to: Offset, reason: GapReason);
    /// The partition cannot be read. Returns the error if that fails the whole read.
    fn fail(&mut self, slot: usize, error: FetchError) -> Result<(), FetchError>;
    /// A leader has answered.
    fn note_bounds(&mut self, _part: &FetchedPartition) {}
    /// A pass that began at `positions` was cut short.
    fn abort(_scan: &mut Scan<Self>, _positions: Vec<(PartitionIndex, Offset)>) {}
    /// A pass is complete.
    fn complete(_scan: &mut Scan<Self>, _now: &dyn Fn() -> Timestamp) {}

    /// How much to ask of leaders.
    fn fetch_size(&self, max_bytes: usize) -> FetchSize;
    /// How long the next record is held back.
    fn held(&self) -> Option<Duration> {
        None
    }
    fn is_empty(&self) -> bool;
    fn is_enough(&self) -> bool;
}

/// Where batches come from. Those of one store read, or of one answer, share a buffer.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    Fresh,
    /// With the version of the partition's unfinished batches before the read.
    Store(&'a Replica, u64),
    Leader,
}
