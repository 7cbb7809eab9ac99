//! Browse cursors: the position of a paged read in a topic, as an opaque string.
//!
//! A topic gets a new id when its mode or partition count changes, and its older records stay under the earlier ids.
//! The topic under one of these ids is a *generation*, and the earlier generations are its *predecessors*.
//!
//! The string is unpadded URL-safe base64 of these bytes:
//!
//! | field | |
//! |---|---|
//! | version | one byte, 64; lower versions belong to [`Cursor`](super::Cursor) |
//! | kind | one byte: 0 newest first, 1 oldest first, 2 head |
//! | from | one byte: 0 earliest, 1 latest, 2 offset, 3 time; for 2 and 3, the value as a varint |
//! | topic | 16 bytes, the id of the topic that had the name; all zeros before the first page |
//! | each generation | 16 bytes, the topic id; count and positions, as in a version 1 cursor; one time per position |
//! | checksum | u32 big-endian, CRC-32C of all preceding bytes |
//!
//! A time is stored as its difference from the previous time of the generation, as a zigzag varint. The first one is
//! relative to 0, and a missing time counts as −1.

use alloc::string::String;
use alloc::vec::Vec;
use core::str::FromStr;

use model::limits::BROWSE_CURSOR_TEXT_BYTES_MAX;
use model::{Offset, PartitionIndex, StartAt, Timestamp, TopicId};

use super::{CursorError, NO_TOPIC, checked_content, checksummed_text};
use super::{put_positions, read_positions};
use crate::reader::{ReadFault, Reader};
use crate::varint;

const VERSION: u8 = 64;
const NO_TIME: i64 = -1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrowseCursor {
    pub kind: BrowseKind,
    /// The start position of every partition that has no position of its own yet.
    pub from: StartAt,
    /// The id of the topic that had the requested name when the cursor was issued; `None` before the first page.
    pub topic: Option<TopicId>,
    /// The positions in each generation (the topic or one of its predecessors), in reading order. A head cursor lists
    /// the oldest first. A generation that is missing from the list is finished, unless it comes after the last entry,
    /// in which case it has not been read yet.
    pub generations: Vec<BrowsedTopic>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrowseKind {
    /// The next page holds the records before the positions.
    Newest,
    /// The next page holds the records from the positions on.
    Oldest,
    /// The positions are end offsets, for following the topic.
    Head,
}

/// The positions in a topic, or in one of its predecessors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrowsedTopic {
    pub topic: TopicId,
    /// Sorted by partition, without duplicates.
    pub positions: Vec<BrowsePosition>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrowsePosition {
    pub partition: PartitionIndex,
    pub offset: Offset,
    /// The timestamp of a record next to the position. Pages are ordered by time, so it shows without a read whether
    /// the partition can contribute records to the next page.
    pub time: Option<Timestamp>,
}

impl BrowseCursor {
    /// Returns the cursor of a first page.
    pub const fn new(kind: BrowseKind, from: StartAt) -> Self {
        Self {
            kind,
            from,
            topic: None,
            generations: Vec::new(),
        }
    }

    pub fn encode(&self) -> String {
        let kind = match self.kind {
            BrowseKind::Newest => 0,
            BrowseKind::Oldest => 1,
            BrowseKind::Head => 2,
        };
        let (from, value) = match self.from {
            StartAt::Earliest => (0, None),
            StartAt::Latest => (1, None),
            StartAt::Offset(offset) => (2, Some(offset.get())),
            StartAt::Time(time) => (3, Some(time.as_millis().cast_unsigned())),
        };
        let mut bytes = Vec::from([VERSION, kind, from]);
        if let Some(value) = value {
            varint::put(&mut bytes, value);
        }
        bytes.extend_from_slice(self.topic.unwrap_or(NO_TOPIC).as_bytes());
        for generation in &self.generations {
            generation.put(&mut bytes);
        }
        checksummed_text(bytes)
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, ReadFault> {
        let kind = match reader.u8()? {
            0 => BrowseKind::Newest,
            1 => BrowseKind::Oldest,
            2 => BrowseKind::Head,
            _ => return Err(ReadFault::Varint),
        };
        let from = match reader.u8()? {
            0 => Some(StartAt::Earliest),
            1 => Some(StartAt::Latest),
            2 => Offset::new(reader.unsigned()?).map(StartAt::Offset),
            3 => Timestamp::from_millis(reader.unsigned()?.cast_signed()).map(StartAt::Time),
            _ => None,
        };
        let mut cursor = Self::new(kind, from.ok_or(ReadFault::Varint)?);
        cursor.topic = Some(TopicId::from_bytes(reader.array()?)).filter(|id| *id != NO_TOPIC);
        while reader.remaining() > 0 {
            cursor.generations.push(BrowsedTopic::read(reader)?);
        }
        Ok(cursor)
    }
}

impl FromStr for BrowseCursor {
    type Err = CursorError;

    fn from_str(text: &str) -> Result<Self, CursorError> {
        if text.len() > BROWSE_CURSOR_TEXT_BYTES_MAX {
            return Err(CursorError::NotACursor);
        }
        match checked_content(text)?.split_first() {
            Some((&VERSION, content)) => {
                Self::read(&mut Reader::new(content, 0)).map_err(|_| CursorError::Damaged)
            }
            _ => Err(CursorError::NotACursor),
        }
    }
}

impl BrowsedTopic {
    pub fn position(&self, partition: PartitionIndex) -> Option<BrowsePosition> {
        let positions = &self.positions;
        let found = positions.binary_search_by_key(&partition, |it| it.partition);
        positions.get(found.ok()?).copied()
    }

    fn put(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(self.topic.as_bytes());
        let offsets = self.positions.iter().map(|it| (it.partition, it.offset));
        put_positions(bytes, &offsets.collect::<Vec<_>>());
        let mut previous = 0_i64;
        for position in &self.positions {
            let time = position.time.map_or(NO_TIME, Timestamp::as_millis);
            let delta = time.wrapping_sub(previous);
            varint::put(bytes, ((delta << 1) ^ (delta >> 63)).cast_unsigned());
            previous = time;
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, ReadFault> {
        let topic = TopicId::from_bytes(reader.array()?);
        let mut time = 0_i64;
        let positions = read_positions(reader)?.into_iter();
        let positions = positions.map(|(partition, offset)| {
            time = time.wrapping_add(reader.varlong()?);
            Ok(BrowsePosition {
                partition,
                offset,
                time: Timestamp::from_millis(time),
            })
        });
        let positions = positions.collect::<Result<_, ReadFault>>()?;
        Ok(Self { topic, positions })
    }
}

#[cfg(test)]
mod tests {
    use model::limits::PARTITIONS_PER_TOPIC_MAX;
    use proptest::prelude::*;

    use super::*;
    use crate::Cursor;

    fn offset() -> impl Strategy<Value = Offset> {
        (0..=Offset::MAX.get()).prop_map(|value| Offset::new(value).unwrap())
    }

    fn time() -> impl Strategy<Value = Timestamp> {
        (0..=i64::MAX).prop_map(|millis| Timestamp::from_millis(millis).unwrap())
    }

    fn generation() -> impl Strategy<Value = BrowsedTopic> {
        let position = (offset(), prop::option::of(time()));
        let positions = prop::collection::btree_map(0..PARTITIONS_PER_TOPIC_MAX, position, 0..6);
        (any::<[u8; 16]>(), positions).prop_map(|(id, positions)| {
            let positions = positions.into_iter();
            let positions = positions.map(|(index, (offset, time))| BrowsePosition {
                partition: PartitionIndex(index),
                offset,
                time,
            });
            BrowsedTopic {
                topic: TopicId::from_bytes(id),
                positions: positions.collect(),
            }
        })
    }

    fn cursor() -> impl Strategy<Value = BrowseCursor> {
        let kinds = [BrowseKind::Newest, BrowseKind::Oldest, BrowseKind::Head];
        let from = prop_oneof![
            Just(StartAt::Earliest),
            Just(StartAt::Latest),
            offset().prop_map(StartAt::Offset),
            time().prop_map(StartAt::Time),
        ];
        let generations = prop::collection::vec(generation(), 0..4);
        (prop::sample::select(kinds.to_vec()), from, generations).prop_map(
            |(kind, from, generations)| BrowseCursor {
                kind,
                from,
                topic: generations.first().map(|it| it.topic),
                generations,
            },
        )
    }

    proptest! {
        #[test]
        fn a_cursor_round_trips(cursor in cursor()) {
            prop_assert_eq!(cursor.encode().parse(), Ok(cursor));
        }

        #[test]
        fn changed_content_is_rejected_or_round_trips(cursor in cursor(), at: usize, byte: u8) {
            let mut content = checked_content(&cursor.encode()).unwrap();
            let at = at % content.len();
            content[at] = byte;
            if let Ok(read) = checksummed_text(content).parse::<BrowseCursor>() {
                prop_assert_eq!(read.encode().parse(), Ok(read));
            }
        }
    }

    #[test]
    fn the_cursor_of_a_poll_is_rejected() {
        let parsed = Cursor::awaiting().encode().parse::<BrowseCursor>();
        assert_eq!(parsed, Err(CursorError::NotACursor));
    }
}
