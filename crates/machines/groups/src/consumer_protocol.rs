//! Kafka's consumer protocol: the subscriptions and assignments inside groups of the type `consumer`.
//!
//! These bytes are stored with each member, so they survive a restart of the coordinator. Numbers are big-endian and
//! signed. A `list` has an `i32` count, `text` an `i16` length, and `bytes` an `i32` length or −1.
//!
//! ```text
//! subscription  version: i16 · topics: list of text · user data: bytes · owned: partitions (from version 1) · …
//! assignment    version: i16 · partitions · user data: bytes
//! partitions    list of (topic: text, list of i32)
//! ```
//!
//! As in Kafka, decoding ignores trailing fields. It skips names and numbers that no partition can have.

use bytes::Bytes;
use model::{PartitionIndex, TopicName};
use sorted::{SortedMap, SortedSet};
use wire::codec::Format;

pub type TopicPartitions = SortedMap<TopicName, SortedSet<PartitionIndex>>;

/// The one standard assignor whose members keep reading during a rebalance (KIP-429).
pub(crate) const COOPERATIVE_ASSIGNOR: &str = "cooperative-sticky";

/// The assignors whose assignments consist only of partitions, so that the coordinator can compute the assignment
/// instead of the group leader.
const STANDARD_ASSIGNORS: [&str; 6] = [
    "range",
    "roundrobin",
    "sticky",
    COOPERATIVE_ASSIGNOR,
    // The names that kafkajs and kafka-go use.
    "RoundRobinAssigner",
    "rack-affinity",
];

const VERSION: i16 = 0;
const NO_USER_DATA: i32 = -1;

#[derive(Debug)]
struct ConsumerFormat;

impl Format for ConsumerFormat {
    const NAME: &str = "the consumer protocol";
}

type Reader<'a> = wire::codec::Reader<'a, ConsumerFormat>;
type Writer = wire::codec::Writer<ConsumerFormat>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subscription {
    pub topics: SortedSet<TopicName>,
    /// The partitions that the member keeps reading while it waits for its next assignment.
    pub owned: TopicPartitions,
}

pub(crate) fn is_standard_assignor(name: &str) -> bool {
    STANDARD_ASSIGNORS.contains(&name)
}

pub fn decode_subscription(bytes: &[u8]) -> Option<Subscription> {
    let mut from = Reader::new(bytes);
    let version: i16 = from.get().ok()?;
    let mut topics = SortedSet::new();
    for _ in 0..count(&mut from)? {
        topics.extend(text(&mut from)?.parse::<TopicName>());
    }
    // Some clients announce version 1 without sending its fields.
    let owned = (version >= 1).then(|| owned(&mut from)).flatten();
    let owned = owned.unwrap_or_default();
    Some(Subscription { topics, owned })
}

pub fn encode_subscription(topics: &SortedSet<TopicName>) -> Bytes {
    let mut to = Writer::default();
    to.put(&VERSION).count(topics.len());
    topics.iter().for_each(|topic| put_name(&mut to, topic));
    to.put(&NO_USER_DATA).finish().into()
}

pub fn decode_assignment(bytes: &[u8]) -> Option<TopicPartitions> {
    let mut from = Reader::new(bytes);
    from.get::<i16>().ok()?;
    partitions(&mut from)
}

pub fn encode_assignment(partitions: &TopicPartitions) -> Bytes {
    let mut to = Writer::default();
    to.put(&VERSION).count(partitions.len());
    for (topic, indexes) in partitions {
        put_name(&mut to, topic);
        to.put(indexes);
    }
    to.put(&NO_USER_DATA).finish().into()
}

fn owned(from: &mut Reader<'_>) -> Option<TopicPartitions> {
    let user_data = count(from)?;
    from.raw(user_data).ok()?;
    partitions(from)
}

fn partitions(from: &mut Reader<'_>) -> Option<TopicPartitions> {
    let mut all = TopicPartitions::new();
    for _ in 0..count(from)? {
        let topic = text(from)?.parse::<TopicName>().ok();
        let mut indexes = topic.map(|topic| all.entry(topic).or_default());
        for _ in 0..count(from)? {
            let index = u32::try_from(from.get::<i32>().ok()?).map(PartitionIndex);
            if let Some(indexes) = &mut indexes {
                indexes.extend(index);
            }
        }
    }
    Some(all)
}

/// Reads a count or a length. Null counts as zero.
fn count(from: &mut Reader<'_>) -> Option<usize> {
    Some(usize::try_from(from.get::<i32>().ok()?).unwrap_or(0))
}

fn text<'a>(from: &mut Reader<'a>) -> Option<&'a str> {
    let length = usize::try_from(from.get::<i16>().ok()?).ok()?;
    str::from_utf8(from.raw(length).ok()?).ok()
}

fn put_name(to: &mut Writer, topic: &TopicName) {
    let name = topic.as_str().as_bytes();
    // A topic name has at most 249 bytes.
    to.put(&(name.len() as u16)).raw(name);
}
