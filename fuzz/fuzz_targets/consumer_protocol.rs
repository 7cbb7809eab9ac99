//! Fuzzes the subscriptions and assignments of Kafka's consumers. What decodes must survive a round trip.

#![no_main]

use groups::consumer_protocol::{
    decode_assignment, decode_subscription, encode_assignment, encode_subscription,
};
use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;
use model::PartitionIndex;

begin_with!(|| {
    let topic: model::TopicName = "t".parse().unwrap();
    let subscription = encode_subscription(&[topic.clone()].into());
    let assignment = encode_assignment(&[(topic, [PartitionIndex(3)].into())].into());
    let owning = [&[0, 1], &subscription[2..], &assignment[2..]].concat();
    vec![subscription.to_vec(), assignment.to_vec(), owning]
});

fuzz_target!(|bytes: &[u8]| {
    if let Some(decoded) = in_proportion(bytes, || decode_subscription(bytes)) {
        let again = decode_subscription(&encode_subscription(&decoded.topics));
        assert_eq!(again.map(|it| it.topics), Some(decoded.topics));
    }
    if let Some(decoded) = in_proportion(bytes, || decode_assignment(bytes)) {
        let again = decode_assignment(&encode_assignment(&decoded));
        assert_eq!(again, Some(decoded));
    }
});
