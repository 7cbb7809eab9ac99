//! Encodes a fetch response without copying its large batches.
//!
//! The protocol library needs a partition's records in one contiguous buffer. So the library encodes the response without
//! records, and this module splices them in.

use bytes::BytesMut;
use kafka_protocol::error::Result;
use kafka_protocol::messages::FetchResponse;
use kafka_protocol::protocol::buf::ByteBufMut;
use kafka_protocol::protocol::{Encodable, HeaderVersion};
use wire::Batch;

use crate::encode::{put_batch, put_length};

const FIRST_FLEXIBLE_VERSION: i16 = 12;
/// The minimum size at which a batch is shared with the response instead of being copied into it. A smaller batch is
/// cheaper to copy than to write as its own slice.
const SHARED_FROM_BYTES: usize = 8 * 1024;
/// The minimum size at which a batch is shared even in a small response. Such a batch fills at least half of the buffer
/// that it keeps alive, because the log reads in steps of twice this size.
const ALWAYS_SHARED_FROM_BYTES: usize = 128 * 1024;

#[derive(Debug, Default)]
pub(crate) struct FetchResponseWithBatches {
    /// The response with empty records, and without tagged fields.
    pub(super) response: FetchResponse,
    /// The records of each partition of the response, in order.
    pub(super) records: Vec<PartitionRecords>,
}

#[derive(Debug, Default)]
pub(super) struct PartitionRecords {
    pub(super) batches: Vec<Batch>,
    /// The byte limit of the read that returned the batches. They may be slices of a buffer of this size.
    pub(super) read_bytes_max: usize,
}

impl Encodable for FetchResponseWithBatches {
    fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<()> {
        let mut empty = BytesMut::new();
        self.response.encode(&mut empty, version)?;
        let is_flexible = version >= FIRST_FLEXIBLE_VERSION;
        let empty_field_bytes = if is_flexible { 1 } else { size_of::<i32>() };
        let mut done = 0;
        let ends = self.ends_of_records(empty.len(), version)?;
        for (end, records) in ends.into_iter().zip(&self.records) {
            buf.put_slice(empty.get(done..end - empty_field_bytes).unwrap_or_default());
            records.encode(buf, is_flexible);
            done = end;
        }
        buf.put_slice(empty.get(done..).unwrap_or_default());
        Ok(())
    }

    fn compute_size(&self, version: i16) -> Result<usize> {
        let mut encoded = Vec::new();
        self.encode(&mut encoded, version)?;
        Ok(encoded.len())
    }
}

impl HeaderVersion for FetchResponseWithBatches {
    fn header_version(version: i16) -> i16 {
        FetchResponse::header_version(version)
    }
}

impl FetchResponseWithBatches {
    /// Returns the byte position after each partition's empty records field in the encoded response. This relies on
    /// topics, partitions and records each being the last field of their parent, apart from the count of tagged fields.
    fn ends_of_records(&self, length: usize, version: i16) -> Result<Vec<usize>> {
        let tag_count_bytes = usize::from(version >= FIRST_FLEXIBLE_VERSION);
        let mut ends = Vec::new();
        let mut topic_end = length - tag_count_bytes;
        for topic in self.response.responses.iter().rev() {
            let mut partition_end = topic_end - tag_count_bytes;
            for partition in topic.partitions.iter().rev() {
                ends.push(partition_end - tag_count_bytes);
                partition_end -= partition.compute_size(version)?;
            }
            topic_end -= topic.compute_size(version)?;
        }
        ends.reverse();
        Ok(ends)
    }
}

impl PartitionRecords {
    pub(super) fn bytes(&self) -> usize {
        self.batches.iter().map(|it| it.bytes().len()).sum()
    }

    fn encode(&self, buf: &mut impl ByteBufMut, is_flexible: bool) {
        if is_flexible {
            put_length(buf, self.bytes());
        } else {
            buf.put_u32(u32::try_from(self.bytes()).unwrap_or(u32::MAX));
        }
        // A shared batch keeps its whole read buffer alive, but the memory budget counts only the response. So if the
        // response is much smaller than that buffer, share only very large batches.
        let shared_from = if self.bytes() >= self.read_bytes_max / 2 {
            SHARED_FROM_BYTES
        } else {
            ALWAYS_SHARED_FROM_BYTES
        };
        for batch in &self.batches {
            put_batch(buf, batch, shared_from);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Buf as _;
    use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    use kafka_protocol::protocol::SegmentedBuf;
    use model::{Record, Timestamp};
    use wire::BatchBuilder;

    use super::*;

    fn batch(bytes: usize) -> Batch {
        let mut builder = BatchBuilder::new(Timestamp::default());
        let value = Some(vec![7; bytes].into());
        builder
            .push(&Record {
                value,
                ..Record::default()
            })
            .unwrap();
        builder.build().unwrap()
    }

    /// Returns a response with batches of these sizes, and the same in the library's form.
    fn responses(topics: &[&[&[usize]]]) -> (FetchResponseWithBatches, FetchResponse) {
        let mut ours = FetchResponseWithBatches::default();
        let mut whole = FetchResponse::default();
        for partitions in topics {
            let mut topic = FetchableTopicResponse::default();
            topic.partitions = vec![PartitionData::default(); partitions.len()];
            ours.response.responses.push(topic.clone());
            for (partition, sizes) in topic.partitions.iter_mut().zip(*partitions) {
                let batches = Vec::from_iter(sizes.iter().copied().map(batch));
                let without_epoch =
                    |it: &Batch| [&it.bytes()[..12], &[0xff; 4], &it.bytes()[16..]].concat();
                partition.records = Some(batches.iter().flat_map(without_epoch).collect());
                let read_bytes_max = 50_000;
                ours.records.push(PartitionRecords {
                    batches,
                    read_bytes_max,
                });
            }
            whole.responses.push(topic);
        }
        (ours, whole)
    }

    #[test]
    fn every_version_has_the_bytes_that_the_library_writes() {
        let (ours, whole) = responses(&[&[&[], &[1, 30_000, 2]], &[], &[&[60], &[9_000], &[]]]);
        for version in 4..=17 {
            let mut found = SegmentedBuf::new();
            let mut expected = Vec::new();
            ours.encode(&mut found, version).unwrap();
            whole.encode(&mut expected, version).unwrap();
            assert!(
                found.copy_to_bytes(found.remaining()) == expected,
                "version {version}"
            );
        }
    }

    #[test]
    fn a_batch_is_shared_only_if_it_fills_much_of_its_buffer() {
        let rows = [
            (30_000, 50_000, true),
            (9_000, 50_000, false),
            (100_000, 1 << 20, false),
            (140_000, 1 << 20, true),
        ];
        for (size, read_bytes_max, is_shared) in rows {
            let (mut ours, _) = responses(&[&[&[size]]]);
            ours.records[0].read_bytes_max = read_bytes_max;
            let mut encoded = SegmentedBuf::new();
            ours.encode(&mut encoded, 17).unwrap();
            let batch = ours.records.remove(0).batches.remove(0);
            assert_eq!(!batch.bytes().is_unique(), is_shared, "{size}");
        }
    }
}
