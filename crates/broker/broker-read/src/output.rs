//! The consumer of the batches that a scan finds.
//!
//! The scan passes batches one partition at a time, so a poll for a few records across thousands of partitions never
//! holds a batch of each.

use std::borrow::Borrow;
use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{FetchedPartition, GapReason};
use broker_partitions::replica::Replica;
use broker_partitions::replica::tail::DecodedBatch;
use model::{Offset, PartitionIndex, Timestamp};

use super::scan::{Scan, ScanRange};
use crate::FetchSize;

/// The options of the read loop that depend on the kind of output.
#[derive(Debug)]
pub struct OutputPolicy {
    /// True if the output decompresses batches. A cached batch that is still compressed must then be read on the
    /// blocking pool.
    pub(super) decompresses: bool,
    /// True if the response reports a result for each requested position. The read then needs all leaders, not just any
    /// one of them.
    pub(super) reports_positions: bool,
    /// True if the first partition may fill the response. Otherwise each partition gets a share.
    pub(super) fills_in_order: bool,
    /// True if the read ends when it enters a successor. A stream needs the new cursor even if there are no records.
    pub(super) ends_at_successor: bool,
}

impl OutputPolicy {
    pub(super) const RECORDS: Self = Self {
        decompresses: true,
        reports_positions: false,
        fills_in_order: false,
        ends_at_successor: true,
    };
    pub(super) const BATCHES: Self = Self {
        decompresses: false,
        reports_positions: true,
        fills_in_order: true,
        ends_at_successor: false,
    };
}

/// The step after the scan, which either collects stored batches or decodes them.
pub trait ScanOutput: Sized + Send + 'static {
    const POLICY: OutputPolicy;

    /// Lets the first partition fill the response, unless the records must be merged by time.
    fn prefer_runs(&mut self) {}
    /// Prepares to read the next partition. `left` is the number of partitions still to read, including that one.
    /// `max_bytes` is the soft limit of the whole response.
    fn begin(&mut self, left: usize, max_bytes: usize);
    /// Returns the number of bytes to read next, or `None` if the partition has had its share.
    fn wanted(&self, span: &ScanRange<'_>) -> Option<usize>;
    /// Consumes as much of `batches` as fits, and advances `span` past the consumed records.
    fn take(
        &mut self,
        span: &mut ScanRange<'_>,
        batches: &[impl Borrow<DecodedBatch>],
        source: BatchSource<'_>,
    );
    /// Continues reading a batch that an earlier read decoded only partly. Returns false if no such batch is cached.
    fn resume(&mut self, _span: &mut ScanRange<'_>, _partition: &Replica) -> bool {
        false
    }

    /// Reports that the records before `to` are missing.
    fn gap(&mut self, span: &mut ScanRange<'_>, to: Offset, reason: GapReason);
    /// Reports that a partition cannot be read. Returns the error if it fails the whole read.
    fn fail(&mut self, slot: usize, error: FetchError) -> Result<(), FetchError>;
    fn note_bounds(&mut self, _part: &FetchedPartition) {}
    /// Handles a pass that was aborted because it needs the store or a repair. `positions` are the scan's positions
    /// before the pass.
    fn abort(_scan: &mut Scan<Self>, _positions: Vec<(PartitionIndex, Offset)>) {}
    /// Chooses a partition to read more from, after all have had their share. Returns its index in the scan's
    /// positions, or `None` to end the pass.
    fn refill(_scan: &mut Scan<Self>) -> Option<usize> {
        None
    }
    fn complete(_scan: &mut Scan<Self>, _now: &dyn Fn() -> Timestamp) {}

    fn fetch_size(&self, max_bytes: usize) -> FetchSize;
    fn held(&self) -> Option<Duration> {
        None
    }

    /// Returns true if a response must not leave out a slow leader's records.
    fn needs_all_leaders(&self) -> bool {
        false
    }

    fn is_empty(&self) -> bool;
    fn is_enough(&self) -> bool;
}

#[derive(Debug, Clone, Copy)]
pub enum BatchSource<'a> {
    TailCache,
    /// The local store, with the version that the cache of partly read batches had before the read.
    Store(&'a Replica, u64),
    Leader,
}
