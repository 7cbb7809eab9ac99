//! The cursor of a read that follows several topics. `docs/formats.md` describes its bytes.
//!
//! A topic is identified by the first half of its id, so that a cursor for a thousand topics fits within the size limit
//! for an HTTP request's URL and headers.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::limits::PARTITIONS_PER_TOPIC_MAX;
use model::{Offset, PartitionIndex, StartAt, Timestamp, TopicId};
use sorted::SortedMap;
use thiserror::Error;

use super::{Cursor, checksummed_text};
use crate::codec::{DecodeError, Format};

/// Maximum topics that one read follows. A group member has a lower limit.
pub const FOLLOWED_TOPICS_MAX: usize = 5_000;
/// Maximum partitions in the topics that one read follows.
pub const FOLLOWED_PARTITIONS_MAX: usize = 25_000;
/// The version byte, which differs from the first byte of every other kind of cursor.
const VERSION: u8 = 48;
/// The character that [`VERSION`] becomes in base64.
const FIRST_CHARACTER: char = 'M';
/// The maximum length of the text. It allows for the maximum number of topics and partitions, all with the largest
/// offsets.
const TEXT_BYTES_MAX: usize = 480 * 1024;

type Positions = Vec<(PartitionIndex, Offset)>;
type Reader<'a> = crate::codec::Reader<'a, CursorFormat>;
type Writer = crate::codec::Writer<CursorFormat>;

/// A reader's position in several topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MultiCursor {
    /// A catalog revision that includes every change to the cursor's list of topics. A node must have applied this
    /// revision before it can distinguish a deleted topic from a topic that it does not know yet.
    pub revision: u64,
    pub origin: Origin,
    /// The start position for a topic that already existed when the reader began (`origin`), and has no entry in the
    /// cursor.
    pub start: StartAt,
    /// The positions in each topic, sorted by partition.
    pub topics: SortedMap<IdPrefix, Positions>,
}

/// The moment at which a reader began, which separates the topics that existed from those that appeared later.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    pub revision: u64,
    pub time: Timestamp,
}

/// The first half of a topic id. Ids are random, so it is unique in practice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct IdPrefix([u8; 8]);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum MultiCursorError {
    #[error("this is not the cursor of a read with several topics or a pattern")]
    OtherKind,
    #[error("the cursor is damaged: it must be given back exactly as it was received")]
    Damaged,
    #[error("a cursor of several topics has at most {TEXT_BYTES_MAX} characters")]
    TooLong,
}

struct CursorFormat;

impl Format for CursorFormat {
    const NAME: &str = "a cursor of several topics";
    const VARINTS: bool = true;
}

impl MultiCursor {
    pub const fn new(origin: Origin, start: StartAt) -> Self {
        Self {
            revision: origin.revision,
            origin,
            start,
            topics: SortedMap::new(),
        }
    }

    /// Returns true if the text looks like a multi-topic cursor rather than a single-topic cursor.
    pub fn is_kind_of(text: &str) -> bool {
        text.starts_with(FIRST_CHARACTER)
    }

    /// Returns the number of topics and positions. The length of the encoded cursor is roughly proportional to it.
    pub fn entries(&self) -> usize {
        self.topics.values().map(|it| 1 + it.len()).sum()
    }

    pub fn set(&mut self, topic: TopicId, partition: PartitionIndex, offset: Offset) {
        let positions = self.topics.entry(topic.into()).or_default();
        let at = positions.partition_point(|(index, _)| *index < partition);
        match positions.get_mut(at) {
            Some((index, next)) if *index == partition => *next = offset,
            _ => positions.insert(at, (partition, offset)),
        }
    }

    pub fn position(&self, topic: TopicId, partition: PartitionIndex) -> Option<Offset> {
        let positions = self.topics.get(&topic.into())?;
        let found = positions.binary_search_by_key(&partition, |(index, _)| *index);
        positions.get(found.ok()?).map(|(_, offset)| *offset)
    }

    pub fn of_topic(&self, topic: TopicId) -> Option<Cursor> {
        let positions = self.topics.get(&topic.into())?;
        Some(Cursor::new(topic, positions.iter().copied()))
    }

    pub fn insert(&mut self, cursor: &Cursor) {
        let positions = cursor.positions().to_vec();
        self.topics.insert(cursor.topic().into(), positions);
    }

    pub fn encode(&self) -> String {
        let mut to = Writer::default();
        to.u8(VERSION).put(&self.revision);
        to.put(&self.origin.revision).put(&self.origin.time);
        match &self.start {
            StartAt::Earliest => to.u8(0),
            StartAt::Latest => to.u8(1),
            StartAt::Offset(at) => to.u8(2).put(at),
            StartAt::Time(time) => to.u8(3).put(time),
        };
        to.count(self.topics.len());
        for (key, positions) in &self.topics {
            write_positions(to.raw(&key.0), positions);
        }
        checksummed_text(to.finish())
    }

    fn read(content: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Reader::new(content).version(VERSION)?;
        let revision = from.get()?;
        let origin = Origin {
            revision: from.get()?,
            time: from.get()?,
        };
        let start = match from.u8()? {
            0 => StartAt::Earliest,
            1 => StartAt::Latest,
            2 => StartAt::Offset(from.get()?),
            3 => StartAt::Time(from.get()?),
            tag => return Err(from.unknown("start", tag)),
        };

        let count = from.count()?;
        from.check(count <= FOLLOWED_TOPICS_MAX, "topic count")?;
        let mut topics = SortedMap::new();
        let mut room = FOLLOWED_PARTITIONS_MAX;
        for _ in 0..count {
            let key = IdPrefix(from.get()?);
            let is_sorted = topics.last_key_value().is_none_or(|(last, _)| *last < key);
            from.check(is_sorted, "topic order")?;
            let positions = read_positions(&mut from, room)?;
            room -= positions.len();
            topics.insert(key, positions);
        }

        from.finish()?;
        Ok(Self {
            revision,
            origin,
            start,
            topics,
        })
    }
}

impl fmt::Display for MultiCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.encode())
    }
}

impl FromStr for MultiCursor {
    type Err = MultiCursorError;

    fn from_str(text: &str) -> Result<Self, MultiCursorError> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(MultiCursorError::TooLong);
        }
        if !Self::is_kind_of(text) {
            return Err(MultiCursorError::OtherKind);
        }
        let bytes = URL_SAFE_NO_PAD.decode(text).unwrap_or_default();
        match bytes.split_last_chunk() {
            Some((content, sum)) if crc32c::crc32c(content) == u32::from_be_bytes(*sum) => {
                Self::read(content).map_err(|_| MultiCursorError::Damaged)
            }
            _ => Err(MultiCursorError::Damaged),
        }
    }
}

impl IdPrefix {
    /// Returns the lowest topic id with this prefix.
    pub fn first_id(self) -> TopicId {
        TopicId::from_bytes((u128::from(u64::from_be_bytes(self.0)) << 64).to_be_bytes())
    }
}

impl From<TopicId> for IdPrefix {
    fn from(id: TopicId) -> Self {
        Self(id.as_bytes().first_chunk().copied().unwrap_or_default())
    }
}

/// Writes a topic's positions. The partition indexes are omitted if they are 0, 1, 2 and so on. The lowest bit of the
/// count says whether they are present.
fn write_positions(to: &mut Writer, positions: &Positions) {
    let last = positions.last().map(|(index, _)| index.0 as usize);
    let is_sparse = last.is_some_and(|last| last >= positions.len());
    to.count(2 * positions.len() + usize::from(is_sparse));
    for (index, offset) in positions {
        if is_sparse {
            to.put(index);
        }
        to.put(offset);
    }
}

fn read_positions(from: &mut Reader<'_>, room: usize) -> Result<Positions, DecodeError> {
    let header = from.count()?;
    let count = header / 2;
    let is_sparse = header % 2 == 1;
    from.check(count <= room, "position count")?;
    let mut positions = Vec::new();
    let mut next = 0;
    for _ in 0..count {
        let index: u32 = if is_sparse { from.get()? } else { next };
        let is_valid = (next..PARTITIONS_PER_TOPIC_MAX).contains(&index);
        from.check(is_valid, "partition")?;
        positions.push((PartitionIndex(index), from.get()?));
        next = index + 1;
    }
    Ok(positions)
}

#[cfg(test)]
mod tests {
    use model::limits::CURSOR_IN_HEAD_BYTES_MAX;
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;

    fn offset(value: u64) -> Offset {
        Offset::new(value).unwrap()
    }

    /// Returns a cursor with the same offset in these partitions of each topic.
    fn uniform(topics: usize, partitions: core::ops::Range<u32>, at: Offset) -> MultiCursor {
        let time = Timestamp::from_millis(1_700_000_000_000).unwrap();
        let mut cursor = MultiCursor::new(Origin { revision: 7, time }, StartAt::Latest);
        for topic in 1..=topics as u128 {
            for index in partitions.clone().map(PartitionIndex) {
                cursor.set(TopicId::from_bytes(topic.to_le_bytes()), index, at);
            }
        }
        cursor
    }

    fn cursor() -> impl Strategy<Value = MultiCursor> {
        let offsets = || (0..=Offset::MAX.get()).prop_map(offset);
        let times = || (0..1_i64 << 50).prop_map(|it| Timestamp::from_millis(it).unwrap());
        let start = prop_oneof![
            Just(StartAt::Earliest),
            Just(StartAt::Latest),
            offsets().prop_map(StartAt::Offset),
            times().prop_map(StartAt::Time),
        ];
        let index = prop_oneof![3 => 0..3_u32, 1 => 0..PARTITIONS_PER_TOPIC_MAX];
        let positions = btree_map(index.prop_map(PartitionIndex), offsets(), 0..4);
        let key = any::<[u8; 8]>().prop_map(IdPrefix);
        let topics = btree_map(key, positions.prop_map(Vec::from_iter), 0..5);
        let topics = topics.prop_map(SortedMap::from_iter);
        let origin = (any::<u64>(), times()).prop_map(|(revision, time)| Origin { revision, time });
        (any::<u64>(), origin, start, topics).prop_map(|(revision, origin, start, topics)| {
            MultiCursor {
                revision,
                origin,
                start,
                topics,
            }
        })
    }

    proptest! {
        #[test]
        fn cursors_round_trip(cursor in cursor()) {
            let text = cursor.encode();
            prop_assert!(text.parse::<Cursor>().is_err());
            prop_assert_eq!(text.parse(), Ok(cursor));
        }

        #[test]
        fn changed_and_truncated_texts_are_rejected(cursor in cursor(), at in any::<prop::sample::Index>()) {
            let mut text = cursor.encode();
            let at = at.index(text.len());
            prop_assert!(text[..at].parse::<MultiCursor>().is_err());
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            text.replace_range(at..=at, other);
            prop_assert!(text.parse::<MultiCursor>().is_err());
        }
    }

    #[test]
    fn the_format_is_stable() {
        let mut cursor = uniform(2, 0..2, offset(5));
        cursor.set(TopicId::from_bytes([9; 16]), PartitionIndex(3), offset(300));
        assert_eq!(
            cursor.encode(),
            "MAcHgNCV_7wxAQMBAAAAAAAAAAQFBQIAAAAAAAAABAUFCQkJCQkJCQkDA6wCquhk5g"
        );
    }

    #[test]
    fn a_thousand_small_topics_fit_into_a_request_head() {
        let text = uniform(1_000, 0..1, offset(16_000)).encode();
        assert!(text.len() <= CURSOR_IN_HEAD_BYTES_MAX, "{}", text.len());
    }

    #[test]
    fn the_largest_cursor_parses() {
        let each = (FOLLOWED_PARTITIONS_MAX / FOLLOWED_TOPICS_MAX) as u32;
        let largest = uniform(FOLLOWED_TOPICS_MAX, 9_000..9_000 + each, Offset::MAX);
        assert_eq!(largest.encode().parse(), Ok(largest));
    }
}
