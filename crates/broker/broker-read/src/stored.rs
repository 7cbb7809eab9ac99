//! Collects stored batches without decoding them. Each partition yields one sequence of consecutive batches, one gap,
//! or an error.

use std::borrow::Borrow;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use broker_api::error::{FetchError, Outage};
use broker_api::{
    BatchesResponse, DeliverySize, FetchedPartition, Gap, GapReason, PartitionBatches,
};
use broker_partitions::replica::tail::DecodedBatch;
use broker_partitions::topic::Topic;
use model::{Offset, PartitionIndex};
use sorted::{SortedMap, SortedSet};
use wire::Batch;
use wire::cursor::Cursor;

use super::ActiveRead;
use super::output::{BatchSource, OutputPolicy, ScanOutput};
use super::scan::ScanRange;
use crate::FetchSize;

#[derive(Debug, Default)]
pub(super) struct BatchCollector {
    /// The start offset and the batches of each slot (an index into the scan's positions).
    runs: SortedMap<usize, (Offset, Vec<Batch>)>,
    errors: SortedMap<usize, FetchError>,
    gaps: Vec<Gap>,
    /// Slots that add nothing more to this response.
    closed: SortedSet<usize>,
    /// The log bounds of remote partitions.
    bounds: SortedMap<PartitionIndex, (Offset, Offset)>,
    /// The size of the response, across all its topics.
    bytes: Arc<AtomicUsize>,
    min_bytes: usize,
    max_bytes: usize,
    is_full: bool,
}

impl BatchCollector {
    pub(super) fn new(min_bytes: usize, bytes: Arc<AtomicUsize>) -> Self {
        Self {
            bytes,
            min_bytes,
            ..Self::default()
        }
    }

    pub(super) fn size(&self) -> DeliverySize {
        DeliverySize::of_batches(self.runs.values().flat_map(|(_, run)| run))
    }

    fn bytes_left(&self) -> usize {
        self.max_bytes.saturating_sub(self.bytes.load(Relaxed))
    }

    /// Counts a batch if it fits. The first batch of a response always fits.
    fn admit(&self, size: usize) -> bool {
        let add = |bytes| (bytes == 0 || bytes + size <= self.max_bytes).then_some(bytes + size);
        self.bytes.try_update(Relaxed, Relaxed, add).is_ok()
    }

    /// Closes a slot for a gap or an error. Returns false if the slot has batches: those are delivered first, and the
    /// next read hits the problem again.
    fn close_empty(&mut self, slot: usize) -> bool {
        self.closed.insert(slot) && !self.runs.contains_key(&slot)
    }
}

impl ScanOutput for BatchCollector {
    const POLICY: OutputPolicy = OutputPolicy::BATCHES;

    fn begin(&mut self, _left: usize, max_bytes: usize) {
        self.max_bytes = max_bytes;
    }

    fn wanted(&self, span: &ScanRange<'_>) -> Option<usize> {
        (!self.is_full && !self.closed.contains(&span.slot)).then(|| self.bytes_left())
    }

    fn take(
        &mut self,
        span: &mut ScanRange<'_>,
        batches: &[impl Borrow<DecodedBatch>],
        source: BatchSource<'_>,
    ) {
        let from = span.next;
        let end = span.end;
        let left = self.bytes_left();

        let batches = batches.iter().map(|it| it.borrow().batch());
        let mut read = 0;
        for batch in batches.take_while(|it| it.header().base_offset < end) {
            if let Some(end) = span.lost_before(batch) {
                return self.gap(span, end, GapReason::Damaged);
            }

            let gap = span.gap_for_peer(&batch.header());
            let batch = gap.as_ref().unwrap_or(batch);
            let header = batch.header();
            read += header.size;
            if span.skips(batch) {
                continue;
            }
            if !self.admit(header.size) {
                self.is_full = true;
                return;
            }

            let (_, run) = self.runs.entry(span.slot).or_insert((from, Vec::new()));
            run.push(batch.clone());
            span.pass(header.last_offset);
        }

        // Stop reading this partition if this read took half of the remaining bytes, because the next read would
        // probably not fit.
        let has_more = span.next < end && !matches!(source, BatchSource::Leader);
        if has_more && read >= left / 2 && self.runs.contains_key(&span.slot) {
            self.closed.insert(span.slot);
        }
    }

    fn gap(&mut self, span: &mut ScanRange<'_>, to: Offset, reason: GapReason) {
        if self.close_empty(span.slot) {
            self.gaps.push(span.gap(to, reason));
        }
    }

    fn fail(&mut self, slot: usize, error: FetchError) -> Result<(), FetchError> {
        if self.close_empty(slot) {
            self.errors.insert(slot, error);
        }
        Ok(())
    }

    fn note_bounds(&mut self, part: &FetchedPartition) {
        self.bounds.insert(part.index, (part.start, part.end));
    }

    fn fetch_size(&self, max_bytes: usize) -> FetchSize {
        FetchSize {
            max_bytes,
            max_records: None,
        }
    }

    fn is_empty(&self) -> bool {
        self.runs.is_empty() && self.closed.is_empty()
    }

    fn is_enough(&self) -> bool {
        self.bytes.load(Relaxed) >= self.min_bytes || self.is_full || !self.closed.is_empty()
    }
}

impl ActiveRead<BatchCollector> {
    /// Ends the read. Returns a part for each position, in their order.
    pub(super) fn take_parts(&mut self) -> Vec<PartitionBatches> {
        let failed = self.stop();
        let scan = &mut self.scan;
        let mut parts = Vec::with_capacity(scan.positions.len());
        for (slot, &(index, next)) in scan.positions.iter().enumerate() {
            let local = scan
                .local(index)
                .map(|it| (it.start(), it.visible_end(scan.isolation)));
            let bounds = local.or_else(|| scan.output.bounds.get(&index).copied());

            // Report a remote partition with unknown bounds as unavailable, so that it does not look empty.
            let is_unknown = bounds.is_none() && scan.is_remote(index);
            let silence = failed
                .get(&index)
                .cloned()
                .or_else(|| is_unknown.then(|| unanswered(&scan.topic, index)));
            let error = scan
                .output
                .errors
                .remove(&slot)
                .or_else(|| silence.map(FetchError::LeaderUnavailable));

            let (from, batches) = match scan.output.runs.remove(&slot) {
                Some((from, run)) => (from, Ok(run)),
                None => (next, error.map_or(Ok(Vec::new()), Err)),
            };
            let (start, end) = bounds.unwrap_or_default();
            parts.push(PartitionBatches {
                index,
                from,
                start,
                end,
                batches,
            });
        }

        parts
    }

    /// Builds the response to a client. A read by cursor fails if none of its partitions can be read.
    pub(super) fn into_batches(
        self,
        mut parts: Vec<PartitionBatches>,
        before: Option<&Cursor>,
    ) -> Result<BatchesResponse, FetchError> {
        let scan = self.scan;
        let mut unavailable = Vec::new();
        for part in &mut parts {
            match &mut part.batches {
                Ok(run) => *run = run.drain(..).map(Batch::without_signature).collect(),
                Err(error) => {
                    unavailable.push(
                        scan.topic
                            .unavailable(part.index, &Outage::from(error.clone())),
                    );
                }
            }
        }
        if !scan.purpose.is_exact() {
            if unavailable.len() == parts.len()
                && let Some(Err(error)) = parts.first().map(|part| &part.batches)
            {
                return Err(error.clone());
            }
            parts.retain(|part| part.batches.as_ref().is_ok_and(|run| !run.is_empty()));
        }
        Ok(BatchesResponse {
            parts,
            unavailable,
            cursor: scan.cursor(before),
            gaps: scan.output.gaps,
        })
    }
}

pub(super) fn unanswered(topic: &Topic, index: PartitionIndex) -> Outage {
    let leader = topic.partition(index).and_then(|it| it.agreed().leader);
    leader.map_or(Outage::NoLeader, Outage::Pending)
}
