//! Serves fetches from other nodes for the partitions that this node leads.
//!
//! Large batches are trimmed for a poll that needs only a few records. Otherwise every small poll would transfer a
//! whole batch between nodes.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{FetchedPartition, Isolation, PartitionBatches, ReadAllowance, deadline};
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::topic::Topic;
use futures_util::FutureExt as _;
use model::limits::PEER_FETCH_WAIT_MAX;
use model::{Offset, PartitionIndex, Timestamp};
use wire::cursor::placeholder::time_of_past_end;
use wire::{Batch, BatchBuilder};

use super::scan::resolved;
use super::stored::BatchCollector;
use super::{ActiveRead, ReadPurpose, ReadService, Scan};
use crate::FetchSize;

/// A partition's batches are never trimmed if their total size is at most this.
const WHOLE_BYTES_MAX: usize = 64 * 1024;

impl ReadService {
    /// Serves another node's fetch, waiting up to `wait` for the first batch. Ends early if this node no longer leads
    /// one of the partitions.
    pub(crate) async fn read_for_peer(
        &self,
        topic: Arc<Topic>,
        mut positions: Vec<(PartitionIndex, Offset)>,
        size: FetchSize,
        isolation: Isolation,
        mut wait: Duration,
        memory: &mut ResponseMemory,
    ) -> Result<Vec<FetchedPartition>, FetchError> {
        let mut past_ends = Vec::new();
        for (index, next) in &mut positions {
            if let Some(replica) = topic
                .led(*index)
                .filter(|_| time_of_past_end(*next).is_some())
            {
                *next = Box::pin(self.resolve_past_end(&topic, replica, *next)).await?;
                past_ends.push(*index);
            }

            let bounds = topic
                .led(*index)
                .map(|it| (it.start(), it.visible_end(isolation)));
            let (start, end) = bounds.unwrap_or_default();
            if *next < start {
                // The requested offset was deleted. Respond at once, so that the caller can report the gap.
                wait = Duration::ZERO;
            }
            *next = resolved(*next, start, end).max(start);
        }
        let max_bytes = ReadAllowance::new(size.max_bytes);
        let output = BatchCollector::new(1, Arc::default());
        let mut scan = Scan::new(
            Arc::clone(&topic),
            positions,
            ReadPurpose::Peer,
            max_bytes,
            output,
        );
        scan.isolation = isolation;
        let read = ActiveRead::new(scan, deadline(wait.min(PEER_FETCH_WAIT_MAX)));
        let never = pin!(pending().fuse());
        let parts = self.wait(read, memory, never).await?.take_parts();

        let records = size.max_records.and_then(|it| u32::try_from(it).ok());
        let trim_to =
            move |part: &PartitionBatches| records.filter(|it| is_worth_trimming(part, *it));
        let must_decode = parts.iter().any(|part| trim_to(part).is_some());
        let parts = parts.into_iter().map(move |part| FetchedPartition {
            index: part.index,
            start: part.start,
            // The caller resolves a placeholder to the offset of the first batch, or to `end` if there is no batch. A
            // part may be empty merely because other partitions have filled the response. So report the resolved
            // position as the part's end, or the caller would skip records.
            end: match &part.batches {
                Ok(run) if run.is_empty() && past_ends.contains(&part.index) => part.from,
                _ => part.end,
            },
            watermarks: topic.replica(part.index).and_then(|it| it.watermarks()),
            batches: match trim_to(&part) {
                Some(records) => part.batches.map(|run| trim(&run, part.from, records)),
                None => part.batches,
            },
        });
        if must_decode {
            self.node.on_disk(move |_| parts.collect()).await
        } else {
            Ok(parts.collect())
        }
    }
}

/// Returns true if the part is large and the reader needs at most half of its records.
fn is_worth_trimming(part: &PartitionBatches, records: u32) -> bool {
    let headers = || part.batches.iter().flatten().map(Batch::header);
    let bytes: usize = headers().map(|it| it.size).sum();
    let all: u64 = headers().map(|it| u64::from(it.record_count)).sum();
    let passed = headers()
        .next()
        .map_or(0, |it| part.from.since(it.base_offset));
    let needed = all.saturating_sub(passed).min(u64::from(records));
    bytes > WHOLE_BYTES_MAX && 2 * needed <= all
}

/// Returns batches with the first `records` records from offset `from`.
fn trim(batches: &[Batch], from: Offset, records: u32) -> Vec<Batch> {
    let mut all = Vec::new();
    let mut left = records;
    for batch in batches {
        let header = batch.header();
        if left == 0 {
            break;
        }
        if header.last_offset < from {
            continue;
        }
        if header.is_control {
            all.push(batch.clone());
            continue;
        }
        let part = if header.base_offset >= from && header.record_count <= left {
            None
        } else {
            part_of(batch, from, left)
        };
        let part = part.unwrap_or_else(|| batch.clone());
        left = left.saturating_sub(part.header().record_count);
        all.push(part);
    }
    all
}

/// Rebuilds a batch with a subset of its records, at their original offsets. Returns `None` if the result is no
/// smaller, or if the records cannot be decoded. In the second case the reader reports the error.
fn part_of(batch: &Batch, from: Offset, records: u32) -> Option<Batch> {
    let header = batch.header();
    let mut builder = BatchBuilder::new(Timestamp::default());
    let mut rest = compress::records(batch).ok()?;
    rest.skip_to(from);
    for item in rest {
        if builder.record_count() == records {
            break;
        }
        let (_, record) = item.ok()?;
        builder.push(&record).ok()?;
        if builder.size() >= batch.bytes().len() {
            return None;
        }
    }
    let part = builder.build()?;
    Some(part.placed_at(header.base_offset.max(from), header.leader_epoch))
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Record};
    use wire::Compression;

    use super::*;

    fn offset(value: u64) -> Offset {
        Offset::new(value).unwrap()
    }

    fn batch(base: u64, records: usize, compression: Compression) -> Batch {
        let mut builder = BatchBuilder::new(Timestamp::default());
        for number in 0..records {
            // Incompressible values.
            let mut state = base + number as u64;
            let noise = std::iter::repeat_with(|| {
                state = state
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1);
                (state >> 56) as u8
            });
            let record = Record {
                value: Some(noise.take(1000).collect::<Vec<u8>>().into()),
                timestamp: Timestamp::from_millis(number as i64 * 7),
                ..Record::default()
            };
            builder.push(&record).unwrap();
        }
        let batch = compress::build(builder, compression).unwrap();
        batch.placed_at(offset(base), LeaderEpoch(3))
    }

    fn read(batches: &[Batch]) -> Vec<(Offset, Record)> {
        let records = batches.iter().flat_map(|b| compress::records(b).unwrap());
        records.map(Result::unwrap).collect()
    }

    #[test]
    fn trimming_preserves_the_requested_records() {
        let batches = [
            batch(100, 200, Compression::Zstd),
            batch(300, 200, Compression::None),
        ];
        let all = read(&batches);
        for (from, records) in [
            (90, 5),
            (100, 1),
            (150, 20),
            (298, 10),
            (299, 1),
            (300, 7),
            (499, 9),
            (120, 300),
        ] {
            let left = trim(&batches, offset(from), records);
            let wanted = all.iter().filter(|(at, _)| *at >= offset(from));
            let wanted: Vec<_> = wanted.take(records as usize).cloned().collect();
            assert_eq!(read(&left), wanted, "{records} from {from}");
            assert!(
                left.iter()
                    .all(|b| b.header().leader_epoch == LeaderEpoch(3))
            );
        }
    }

    #[test]
    fn trimming_never_enlarges_a_batch() {
        let mut builder = BatchBuilder::new(Timestamp::default());
        for _ in 0..100 {
            let record = Record {
                value: Some(vec![0; 10_000].into()),
                ..Record::default()
            };
            builder.push(&record).unwrap();
        }
        let small = compress::build(builder, Compression::Zstd).unwrap();
        let left = trim(std::slice::from_ref(&small), offset(50), 10);
        assert_eq!(left, [small]);
    }
}
