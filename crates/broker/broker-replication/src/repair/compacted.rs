//! Repairs a compacted log. Each replica compacts independently, so the batches of another replica cannot overwrite the
//! damaged bytes in place.
//!
//! Instead, the whole *finished part* around the damage is rewritten. A finished part is a range of the log that
//! receives no more appends, such as a rolled segment.

use std::ops::Range;
use std::sync::Arc;

use broker_partitions::replica::{Replica, bytes_of};
use model::{NodeId, Offset, PartitionId};
use seglog::{ReadError, Store};
use sorted::SortedMap;
use wire::{Batch, BatchBuilder, CompactedRange};

use crate::Replication;

const READ_BYTES: usize = 1 << 20;
/// The maximum size of the replacement batches for one part of a log. They are held in memory.
const PATCH_BYTES_MAX: usize = 64 << 20;

/// The batches that replace each damaged range, by its first offset.
type Patches = SortedMap<Offset, Vec<Batch>>;

impl Replication {
    /// Rewrites the finished part of the log that contains `at`, and fills its damaged ranges with the records of
    /// another replica.
    pub(super) async fn rewrite_damaged_part(
        &self,
        others: &[NodeId],
        log: Arc<Replica>,
        at: Offset,
    ) -> Result<(), String> {
        let id = log.id;
        let is_open =
            "the other replicas have compacted it, and this one still appends to its segment";
        let part = self.finished_part(id, at).await?.ok_or(is_open)?;
        let retained = log.start().clamp(part.start, part.end)..part.end;
        let searched = retained.clone();
        let holes = self
            .node
            .try_on_disk(move |store| holes_in(store, id, searched))
            .await?;
        let mut patches = Patches::new();
        let mut room = PATCH_BYTES_MAX;
        for hole in holes {
            let patch = self.patch_for(others, &log, &hole, room).await?;
            room = room.saturating_sub(bytes_of(&patch));
            patches.insert(hole.start, patch);
        }
        let rewrite = move |store: &dyn Store| {
            let mut batches = patched(store, id, part.start, retained, patches);
            let replaced = store.replace(id, part, &mut batches);
            log.cache.partial.forget();
            replaced
        };
        self.node.try_on_disk(rewrite).await
    }

    /// Returns the offsets of the compaction unit, such as a rolled segment, that contains `at`.
    pub(crate) async fn finished_part(
        &self,
        id: PartitionId,
        at: Offset,
    ) -> Result<Option<Range<Offset>>, String> {
        let parts = self.node.try_on_disk(move |store| store.finished(id));
        let mut parts = parts.await?.into_iter().map(|part| part.offsets);
        Ok(parts.find(|offsets| offsets.contains(&at)))
    }

    /// Collects batches that cover exactly `hole`. They may come from several replicas.
    async fn patch_for(
        &self,
        others: &[NodeId],
        log: &Replica,
        hole: &Range<Offset>,
        bytes_max: usize,
    ) -> Result<Vec<Batch>, String> {
        let mut patch = Vec::new();
        let mut next = hole.start;
        let mut why = String::new();

        for node in others {
            while next < hole.end {
                let wanted = next..hole.end;
                let fetched = self.replacements(*node, log, wanted.clone()).await;
                let fetched = fetched.unwrap_or_else(|error| {
                    why = error;
                    Vec::new()
                });

                let clipped: Option<Vec<Batch>> =
                    fetched.iter().map(|it| clipped(it, &wanted)).collect();
                let clipped = clipped.unwrap_or_default();
                let Some(last) = clipped.last() else { break };

                next = last.next_offset();
                patch.extend(clipped);
                if bytes_of(&patch) > bytes_max {
                    return Err("too much of a compacted segment is damaged".to_owned());
                }
            }
        }

        if next < hole.end {
            return Err(format!("no other replica has offset {next}: {why}"));
        }
        Ok(patch)
    }
}

/// Returns the damaged ranges among `offsets`.
fn holes_in(
    store: &dyn Store,
    id: PartitionId,
    offsets: Range<Offset>,
) -> Result<Vec<Range<Offset>>, ReadError> {
    let mut holes = Vec::new();
    let mut next = offsets.start;
    while next < offsets.end {
        next = match store.read(id, next, READ_BYTES) {
            Ok(batches) => batches.last().map_or(offsets.end, Batch::next_offset),
            Err(ReadError::Damaged { at, .. }) => {
                let end = store
                    .damage_around(id, at)?
                    .end
                    .clamp(next.saturating_add(1), offsets.end);
                holes.push(next..end);
                end
            }
            Err(error) => return Err(error),
        };
    }
    Ok(holes)
}

/// Returns the batches of a log part that begins at `first`: a gap for its deleted records, followed by the batches in
/// `retained`.
fn patched(
    store: &dyn Store,
    id: PartitionId,
    first: Offset,
    retained: Range<Offset>,
    mut patches: Patches,
) -> impl Iterator<Item = Result<Batch, ReadError>> {
    let mut next = retained.start;
    let mut covered = first;
    let runs = std::iter::from_fn(move || {
        if next >= retained.end {
            return None;
        }

        let read = patches
            .remove(&next)
            .map_or_else(|| store.read(id, next, READ_BYTES), Ok);
        let mut batches = match read {
            Ok(batches) => batches,
            Err(error) => {
                next = retained.end;
                return Some(vec![Err(error)]);
            }
        };
        batches.retain(|batch| batch.header().base_offset < retained.end);
        next = batches.last().map_or(retained.end, Batch::next_offset);

        let header = batches.first()?.header();
        let deleted = CompactedRange {
            offsets: covered..header.base_offset,
            epoch: header.leader_epoch,
        };
        let has_gap = covered < header.base_offset.min(retained.start);
        let gap = has_gap.then(|| deleted.to_batch()).flatten();

        covered = next;
        Some(gap.into_iter().chain(batches).map(Ok).collect())
    });
    runs.flatten()
}

/// Returns the part of a batch that lies in `range`, or `None` if it cannot be decoded.
fn clipped(batch: &Batch, range: &Range<Offset>) -> Option<Batch> {
    let header = batch.header();
    let offsets = header.base_offset.max(range.start)..header.next_offset().min(range.end);
    if offsets == (header.base_offset..header.next_offset()) {
        return Some(batch.clone());
    }
    if let Some(gap) = CompactedRange::read(batch) {
        return CompactedRange { offsets, ..gap }.to_batch();
    }
    let mut builder = BatchBuilder::new(header.max_timestamp);
    for record in compress::records(batch).ok()? {
        let (offset, record) = record.ok()?;
        if offsets.contains(&offset) {
            builder.push(&record).ok()?;
        }
    }
    let batch = compress::build(builder, header.compression)?;
    Some(batch.placed_at(offsets.start, header.leader_epoch))
}
