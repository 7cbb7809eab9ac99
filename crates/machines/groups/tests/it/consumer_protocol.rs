//! Subscriptions and assignments round-trip, and any bytes decode without a panic.

use groups::consumer_protocol::{
    TopicPartitions, decode_assignment, decode_subscription, encode_assignment, encode_subscription,
};
use model::{PartitionIndex, TopicName};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use proptest::sample::Index;
use sorted::SortedSet;

fn partitions() -> impl Strategy<Value = TopicPartitions> {
    let name = "[a-z]{1,9}".prop_map(|name| name.parse::<TopicName>().unwrap());
    let index = (0..=i32::MAX as u32).prop_map(PartitionIndex);
    let indexes = btree_set(index, 0..4).prop_map(SortedSet::from_iter);
    btree_map(name, indexes, 0..4).prop_map(TopicPartitions::from_iter)
}

proptest! {
    #[test]
    fn subscriptions_and_assignments_round_trip(partitions in partitions()) {
        let topics: SortedSet<_> = partitions.keys().cloned().collect();
        let decoded = decode_subscription(&encode_subscription(&topics)).unwrap();
        prop_assert_eq!(decoded.topics, topics);
        prop_assert_eq!(decode_assignment(&encode_assignment(&partitions)), Some(partitions));
    }

    #[test]
    fn corrupted_bytes_are_harmless(partitions in partitions(), changes in vec(any::<(Index, u8)>(), 1..4)) {
        let topics = partitions.keys().cloned().collect();
        for bytes in [encode_subscription(&topics), encode_assignment(&partitions)] {
            let mut bytes = bytes.to_vec();
            for (at, byte) in &changes {
                *at.get_mut(&mut bytes) = *byte;
            }
            let _ = (decode_subscription(&bytes), decode_assignment(&bytes));
        }
    }
}

#[test]
fn owned_partitions_are_optional_and_invalid_entries_are_skipped() {
    let head = b"\0\x01\0\0\0\x02\0\x01t\0\x01 \0\0\0\x02ab";
    let owned = b"\0\0\0\x01\0\x01t\0\0\0\x02\xff\xff\xff\xff\0\0\0\x07later fields";
    let topic: TopicName = "t".parse().unwrap();
    let short = decode_subscription(head).unwrap();
    assert_eq!(short.topics, [topic.clone()].into());
    assert!(short.owned.is_empty());
    let long = decode_subscription(&[&head[..], owned].concat()).unwrap();
    assert_eq!(long.owned, [(topic, [PartitionIndex(7)].into())].into());
}
