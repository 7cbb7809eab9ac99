//! The request and response types of browsing: paging through a topic's records, with an optional search.

use std::time::Duration;

use bytes::Bytes;
use model::{Delivered, Header, PartitionIndex, Record, TopicId, TopicName};
use wire::cursor::{BrowseCursor, BrowsedTopic, Cursor};

use super::{Gap, PartitionOutage, ReadAllowance, ReadMode, SearchFilter};

/// A request for one page of a topic, or for the records published since an earlier page.
#[derive(Debug, Clone)]
pub struct BrowseRequest {
    pub topic: TopicName,
    /// The start position for a first page, or else the `next` or `head` cursor of an earlier response.
    pub cursor: BrowseCursor,
    /// `None` means all partitions.
    pub partitions: Option<Vec<PartitionIndex>>,
    pub search: Option<SearchFilter>,
    /// 1 to `BROWSE_RECORDS_MAX`.
    pub max_records: usize,
    /// A soft limit on the response size. The first record is always returned.
    pub max_bytes: ReadAllowance,
    /// The maximum bytes of each key, message and header value.
    pub truncate: Option<usize>,
    /// The maximum time to wait for a new record, if `cursor` is a head cursor.
    pub wait: Duration,
    pub mode: ReadMode,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrowsePage {
    pub records: Vec<BrowsedRecord>,
    /// The cursor of the following page. It stays set while unavailable partitions may have more records.
    pub next: Option<BrowseCursor>,
    /// The cursor at the end of the topic. A request with this cursor returns the records published since.
    pub head: BrowseCursor,
    /// The number of records that were scanned for this response, whether they matched or not.
    pub scanned: u64,
    /// The number of records after the request's head cursor that were skipped without being examined.
    pub skipped: u64,
    /// False if the read was passive, and this node does not store the gossip topic.
    pub is_stored: bool,
    pub gaps: Vec<Gap>,
    pub unavailable: Vec<PartitionOutage>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrowsedRecord {
    /// The topic or predecessor that holds the record.
    pub topic: TopicId,
    pub delivered: Delivered,
    /// The size of the message before truncation.
    pub message_bytes: usize,
    pub is_truncated: bool,
}

impl BrowsedRecord {
    /// Copies a record, so that it does not pin its batch in memory. Keeps at most `truncate` bytes of the key, the
    /// message and each header value.
    pub fn new(topic: TopicId, whole: &Delivered, truncate: Option<usize>) -> Self {
        let record = truncated_copy(&whole.record, truncate.unwrap_or(usize::MAX));
        Self {
            topic,
            message_bytes: whole.record.value.as_ref().map_or(0, Bytes::len),
            is_truncated: record.size() < whole.record.size(),
            delivered: Delivered { record, ..*whole },
        }
    }
}

/// Returns the cursor that reads forwards from these positions.
pub fn cursor_at(generation: &BrowsedTopic) -> Cursor {
    let positions = generation.positions.iter();
    Cursor::new(
        generation.topic,
        positions.map(|it| (it.partition, it.offset)),
    )
}

/// Copies at most `max` bytes of a record's key, of its message and of each header value.
pub fn truncated_copy(record: &Record, max: usize) -> Record {
    let copy = |bytes: &Bytes| Bytes::copy_from_slice(prefix(bytes, max));
    let header = |header: &Header| Header {
        name: Bytes::copy_from_slice(&header.name),
        value: header.value.as_ref().map(copy),
    };
    Record {
        key: record.key.as_ref().map(copy),
        value: record.value.as_ref().map(copy),
        headers: record.headers.iter().map(header).collect(),
        timestamp: record.timestamp,
    }
}

/// Returns at most `max` bytes, without splitting a character of UTF-8 text.
fn prefix(bytes: &[u8], max: usize) -> &[u8] {
    let Some(prefix) = bytes.get(..max).filter(|_| max < bytes.len()) else {
        return bytes;
    };
    match str::from_utf8(prefix) {
        Err(error) if error.error_len().is_none() => prefix.split_at(error.valid_up_to()).0,
        _ => prefix,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_cut_at_a_character_boundary() {
        let cases: [(&[u8], usize, &[u8]); 6] = [
            (b"abc", 0, b""),
            (b"abc", 2, b"ab"),
            (b"abc", 9, b"abc"),
            ("a€b".as_bytes(), 3, b"a"),
            (b"\xff\xe2\x82\xac", 2, b"\xff\xe2"),
            (b"a\xe2", 2, b"a\xe2"),
        ];
        for (bytes, max, expected) in cases {
            assert_eq!(prefix(bytes, max), expected, "{bytes:?} {max}");
        }
    }
}
