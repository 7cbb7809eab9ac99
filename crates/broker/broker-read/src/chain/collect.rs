//! Collects the stored batches of one link (topic or predecessor) of a chain, within a limit for each partition and one
//! for the whole response.

use std::borrow::Borrow;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use broker_api::error::FetchError;
use broker_api::{FetchedPartition, GapReason, Watermarks};
use broker_partitions::replica::tail::DecodedBatch;
use model::{Offset, PartitionIndex};
use sorted::SortedMap;
use wire::Batch;

use crate::FetchSize;
use crate::output::{BatchSource, OutputPolicy, ScanOutput};
use crate::scan::ScanRange;

#[derive(Debug, Clone, Copy)]
pub(super) struct ResponseLimits {
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    pub(super) reports_skips: bool,
    /// False if batches are only counted, to learn when there are enough.
    pub(super) keeps_batches: bool,
}

/// The size of a response, shared by the collectors of all its links.
#[derive(Debug)]
pub(super) struct ResponseSize {
    limits: ResponseLimits,
    bytes: AtomicUsize,
    /// The bytes that were read from the store but discarded, because they exceeded their partition's limit.
    discarded: AtomicUsize,
    is_full: AtomicBool,
    is_due: AtomicBool,
}

#[derive(Debug)]
pub(super) struct LinkCollector {
    size: Arc<ResponseSize>,
    /// The smaller of the request's byte limit and the response's current share of the node's memory.
    max_bytes: usize,
    /// The state of each partition, in the order of the scan's positions.
    pub(super) slots: Vec<PartitionSlot>,
    /// The log bounds that remote leaders have reported.
    pub(super) bounds: SortedMap<PartitionIndex, (Range<Offset>, Option<Watermarks>)>,
}

#[derive(Debug)]
pub(super) struct PartitionSlot {
    bytes_left: usize,
    /// The offset at which this link's part of the partition ends.
    stop: Offset,
    is_closed: bool,
    pub(super) batches: Vec<Batch>,
    pub(super) error: Option<FetchError>,
}

impl ResponseSize {
    pub(super) fn new(limits: ResponseLimits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            bytes: AtomicUsize::new(0),
            discarded: AtomicUsize::new(0),
            is_full: AtomicBool::new(false),
            is_due: AtomicBool::new(false),
        })
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full.load(Relaxed)
    }

    pub(super) fn is_enough(&self) -> bool {
        self.bytes.load(Relaxed) >= self.limits.min_bytes
            || self.is_due.load(Relaxed)
            || self.is_full()
    }

    pub(super) fn end_wait(&self) {
        self.is_due.store(true, Relaxed);
    }

    pub(super) fn note_skip(&self) {
        if self.limits.reports_skips {
            self.end_wait();
        }
    }

    /// Counts a batch if it fits both limits. The first batch of a response always fits.
    fn admit(&self, size: usize, partition_left: usize, max_bytes: usize) -> bool {
        let add = |bytes: usize| {
            let fits = size <= partition_left && bytes + size <= max_bytes;
            (fits || bytes == 0).then_some(bytes + size)
        };
        let Err(bytes) = self.bytes.try_update(Relaxed, Relaxed, add) else {
            return true;
        };
        if bytes + size > max_bytes {
            self.is_full.store(true, Relaxed);
        }
        false
    }

    /// Ends a response once it has used seven eighths of its share of the node's memory. Another read would seldom fit
    /// in the remainder, and would waste the batches that were read ahead. Exception: if the request's own limit is the
    /// tighter one, the response is filled completely, as in Kafka.
    fn end_near_share(&self, share: usize) {
        if share < self.limits.max_bytes && self.bytes.load(Relaxed) > share - share / 8 {
            self.is_full.store(true, Relaxed);
        }
    }

    /// Counts a batch that was read but did not fit, and ends the response once such batches add up to `max_bytes`.
    /// Otherwise a request with small limits would load one batch of each partition.
    fn discard(&self, size: usize, max_bytes: usize) {
        if self.discarded.fetch_add(size, Relaxed) + size >= max_bytes {
            self.is_full.store(true, Relaxed);
        }
    }
}

impl PartitionSlot {
    pub(super) const fn new(max_bytes: usize, stop: Offset) -> Self {
        Self {
            bytes_left: max_bytes,
            stop,
            is_closed: false,
            batches: Vec::new(),
            error: None,
        }
    }
}

impl LinkCollector {
    pub(super) fn new(size: &Arc<ResponseSize>, slots: Vec<PartitionSlot>) -> Self {
        Self {
            size: Arc::clone(size),
            max_bytes: size.limits.max_bytes,
            slots,
            bounds: SortedMap::new(),
        }
    }
}

impl ScanOutput for LinkCollector {
    const POLICY: OutputPolicy = OutputPolicy::BATCHES;

    fn begin(&mut self, _left: usize, max_bytes: usize) {
        self.max_bytes = max_bytes.min(self.size.limits.max_bytes);
    }

    fn wanted(&self, span: &ScanRange<'_>) -> Option<usize> {
        let slot = self.slots.get(span.slot)?;
        let left = self.max_bytes.saturating_sub(self.size.bytes.load(Relaxed));
        (!slot.is_closed && !self.size.is_full()).then(|| left.min(slot.bytes_left).max(1))
    }

    fn take(
        &mut self,
        span: &mut ScanRange<'_>,
        batches: &[impl Borrow<DecodedBatch>],
        source: BatchSource<'_>,
    ) {
        let wanted = self.wanted(span).unwrap_or(0);
        let Some(slot) = self.slots.get_mut(span.slot) else {
            return;
        };

        let end = span.end.min(slot.stop);
        let mut taken = 0;
        let is_from_store = matches!(source, BatchSource::Store(..));
        let batches = batches.iter().map(|it| it.borrow().batch());
        for batch in batches.take_while(|it| it.header().base_offset < end) {
            let header = batch.header();
            if span.skips(batch) {
                self.size.note_skip();
                continue;
            }
            if !self
                .size
                .admit(header.size, slot.bytes_left, self.max_bytes)
            {
                if is_from_store && taken == 0 {
                    self.size.discard(header.size, self.max_bytes);
                }
                slot.is_closed = true;
                break;
            }

            if self.size.limits.keeps_batches {
                slot.batches.push(batch.clone());
            }
            slot.bytes_left = slot.bytes_left.saturating_sub(header.size);
            taken += header.size;
            span.pass(header.last_offset);
        }

        // After a read that took over half of the remaining bytes, the next batch would probably not fit.
        let is_nearly_full = is_from_store && span.next < end && taken > wanted / 2;
        slot.is_closed |= is_nearly_full || span.next >= slot.stop;
        if slot.is_closed {
            self.size.end_wait();
        }
        if is_from_store {
            self.size.end_near_share(self.max_bytes);
        }
    }

    /// Never called, because an exact read reports missing records as errors, not as gaps.
    fn gap(&mut self, _span: &mut ScanRange<'_>, _to: Offset, _reason: GapReason) {}

    fn fail(&mut self, slot: usize, error: FetchError) -> Result<(), FetchError> {
        if let Some(slot) = self.slots.get_mut(slot) {
            slot.is_closed = true;
            slot.error = Some(error);
        }
        self.size.end_wait();
        Ok(())
    }

    fn note_bounds(&mut self, part: &FetchedPartition) {
        self.bounds
            .insert(part.index, (part.start..part.end, part.watermarks));
    }

    fn fetch_size(&self, max_bytes: usize) -> FetchSize {
        let slots = self.slots.iter().map(|slot| slot.bytes_left);
        let wanted = slots.fold(0, usize::saturating_add);
        FetchSize {
            max_bytes: wanted.min(max_bytes).min(self.size.limits.max_bytes).max(1),
            max_records: None,
        }
    }

    fn is_empty(&self) -> bool {
        self.size.bytes.load(Relaxed) == 0
    }

    fn is_enough(&self) -> bool {
        self.size.is_enough()
    }
}
