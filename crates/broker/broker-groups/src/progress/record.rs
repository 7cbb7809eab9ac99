//! The record format of `__progress`. The key is a group's name, and the value lists its offsets in gossip topics.
//!
//! All integers are big-endian.
//!
//! | field | |
//! |---|---|
//! | version | one byte, 1 |
//! | for each log | topic 16 bytes, log 4, resets 4, offset 8 (2⁶⁴ − 1: none) |

use bytes::{Buf as _, BufMut, Bytes, BytesMut};
use model::{Offset, PartitionId, PartitionIndex, TopicId};
use sorted::SortedMap;

use super::GroupOffset;
use crate::queues::EncodedQueueDefinition;

const VERSION: u8 = 1;
const ENTRY_BYTES: usize = 32;

pub(super) fn encode(logs: &SortedMap<PartitionId, GroupOffset>) -> Bytes {
    let mut out = BytesMut::with_capacity(1 + logs.len() * ENTRY_BYTES);
    out.put_u8(VERSION);
    for (log, progress) in logs {
        out.put_slice(log.topic.as_bytes());
        out.put_u32(log.index.0);
        out.put_u32(progress.resets);
        out.put_u64(progress.offset.map_or(u64::MAX, Offset::get));
    }
    out.freeze()
}

/// Returns `None` if the record is malformed or has a newer version.
pub(super) fn decode(bytes: &[u8]) -> Option<SortedMap<PartitionId, GroupOffset>> {
    let (&VERSION, entries) = bytes.split_first()? else {
        return None;
    };
    let (entries, rest) = entries.as_chunks::<ENTRY_BYTES>();
    let entry = |entry: &[u8; ENTRY_BYTES]| {
        let (topic, mut numbers) = entry.split_first_chunk::<16>()?;
        let log = PartitionId {
            topic: TopicId::from_bytes(*topic),
            index: PartitionIndex(numbers.get_u32()),
        };
        let resets = numbers.get_u32();
        let offset = match numbers.get_u64() {
            u64::MAX => None,
            offset => Some(Offset::new(offset)?),
        };
        Some((log, GroupOffset { resets, offset }))
    };
    let logs: Vec<_> = entries.iter().map(entry).collect::<Option<_>>()?;
    rest.is_empty().then(|| SortedMap::from_iter(logs))
}

/// Decodes offsets, or a queue's definition or ranges, and encodes the result. For fuzzing.
pub fn reread_progress(bytes: &[u8]) -> Option<Bytes> {
    if let Some(ranges) = super::ranges::decode(bytes) {
        return Some(super::ranges::encode(&ranges));
    }
    let Some(shared) = EncodedQueueDefinition::parse(bytes) else {
        return decode(bytes).map(|logs| encode(&logs));
    };
    let (topic, settings) = shared.definition()?;
    let first = EncodedQueueDefinition::default().revised(Some((&topic, &settings)));
    Some(first.bytes().to_vec().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(topic: u8, index: u32) -> PartitionId {
        PartitionId {
            topic: TopicId::from_bytes([topic; 16]),
            index: PartitionIndex(index),
        }
    }

    #[test]
    fn offsets_round_trip() {
        let progress = |resets, offset| GroupOffset {
            resets,
            offset: Some(Offset::new(offset).unwrap()),
        };
        let logs = SortedMap::from([
            (log(1, 0), progress(0, 7)),
            (log(1, 5), progress(3, 1 << 52)),
            (
                log(2, 0),
                GroupOffset {
                    resets: 1,
                    offset: None,
                },
            ),
        ]);
        let bytes = encode(&logs);
        assert_eq!(bytes.len(), 97);
        assert_eq!(decode(&bytes), Some(logs));
        assert_eq!(decode(&[1]), Some(SortedMap::new()));
        for other in [&[][..], &[2], &bytes[..96]] {
            assert_eq!(decode(other), None);
        }
    }
}
