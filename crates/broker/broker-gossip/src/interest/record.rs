//! The record format of `__subscriptions`. Each record lists all subscriptions of one node.
//!
//! | field | |
//! |---|---|
//! | version | one byte, 1 |
//! | for each topic | id, 16 bytes; reason, one byte: 1 explicit, 2 read by clients |

use bytes::{BufMut, Bytes, BytesMut};
use model::TopicId;
use sorted::SortedMap;

const VERSION: u8 = 1;
const ENTRY_BYTES: usize = 17;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SubscriptionReason {
    Explicit,
    /// Clients read the topic on that node.
    Read,
}

pub(super) type Subscriptions = SortedMap<TopicId, SubscriptionReason>;

pub(super) fn encode(subscriptions: &Subscriptions) -> Bytes {
    let mut out = BytesMut::with_capacity(1 + subscriptions.len() * ENTRY_BYTES);
    out.put_u8(VERSION);
    for (topic, why) in subscriptions {
        out.put_slice(topic.as_bytes());
        out.put_u8(match why {
            SubscriptionReason::Explicit => 1,
            SubscriptionReason::Read => 2,
        });
    }
    out.freeze()
}

/// Returns `None` if the record is malformed or has a newer version.
pub(super) fn decode(bytes: &[u8]) -> Option<Subscriptions> {
    let (&VERSION, entries) = bytes.split_first()? else {
        return None;
    };
    let (entries, rest) = entries.as_chunks::<ENTRY_BYTES>();
    let entry = |entry: &[u8; ENTRY_BYTES]| {
        let (id, why) = entry.split_last_chunk::<1>()?;
        let why = match why {
            [1] => SubscriptionReason::Explicit,
            [2] => SubscriptionReason::Read,
            _ => return None,
        };
        Some((TopicId::from_bytes(id.try_into().ok()?), why))
    };
    let entries: Vec<_> = entries.iter().map(entry).collect::<Option<_>>()?;
    rest.is_empty().then(|| SortedMap::from_iter(entries))
}

/// Decodes a record and encodes it again, for fuzzing.
pub fn reread(bytes: &[u8]) -> Option<Bytes> {
    decode(bytes).map(|subscriptions| encode(&subscriptions))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_round_trip() {
        let topics = [
            (TopicId::from_bytes([7; 16]), SubscriptionReason::Explicit),
            (TopicId::from_bytes([9; 16]), SubscriptionReason::Read),
        ];
        let subscriptions = Subscriptions::from(topics);
        let bytes = encode(&subscriptions);
        assert_eq!(bytes.len(), 35);
        assert_eq!(decode(&bytes), Some(subscriptions));
        assert_eq!(
            decode(&encode(&Subscriptions::new())),
            Some(Subscriptions::new())
        );
    }

    #[test]
    fn malformed_records_are_rejected() {
        let good = encode(&Subscriptions::from([(
            TopicId::from_bytes([7; 16]),
            SubscriptionReason::Read,
        )]));
        let mut other_version = good.to_vec();
        other_version[0] = 2;
        let mut other_reason = good.to_vec();
        other_reason[17] = 3;
        for bytes in [&[][..], &good[..9], &other_version, &other_reason] {
            assert_eq!(decode(bytes), None, "{bytes:?}");
        }
    }
}
