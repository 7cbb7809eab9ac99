//! Self-describing test messages, each with its writer, sequence number and checksum.
//!
//! ```text
//! hark-test 5f1c09ae w3 p5 n1234 t1798261270123456 qmxtrw…5d0e91c2
//!           run      writer, partition, sequence number, Unix microseconds, the user's text, filler, CRC-32C
//! ```
//!
//! The checksum also covers the key. Sequence numbers start at 0 for each writer and partition, so a reader only has to
//! track the next expected number.

use std::io::Write as _;

use bytes::Bytes;
use http_api::RecordAnswer;
use model::{PartitionIndex, Record};
use terminal::exit::{Failure, Outcome};
use terminal::time::timestamp;
use terminal::units::Size;

/// The minimum message size, which fits all header fields.
const SIZE_MIN: usize = 100;
/// The maximum message size, safely below a topic's default batch limit of 1 MiB.
const SIZE_MAX: usize = 512 * 1024;

const MAGIC: &str = "hark-test";
const CHECKSUM_DIGITS: usize = 8;
/// The number of different start offsets into the padding text, so that consecutive messages differ.
const FILLER_PLACES: usize = 64;

/// The messages of one writer in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series {
    pub writer: u32,
    pub partition: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Message {
    pub series: Series,
    /// The sequence number within the series, from 0.
    pub number: u64,
    /// Creation time, in microseconds since the Unix epoch.
    pub micros: u64,
}

/// Builds and parses the messages of one run.
#[derive(Debug)]
pub struct MessageTemplate {
    pub run: u32,
    /// A fixed key for all messages. If `None`, keys vary to reach all partitions.
    pub key: Option<String>,
    pub text: String,
    /// If true, every second writer sends messages without a key.
    pub has_unkeyed_writers: bool,
    partitions: u32,
    size: usize,
    keys: u64,
    filler: Vec<u8>,
}

impl MessageTemplate {
    /// Creates a template for messages of `size` bytes. `run` distinguishes them from those of other runs.
    pub fn new(run: u32, partitions: u32, size: usize) -> Self {
        let letter = |at: usize| {
            let hash = wire::murmur2(&(at as u64).to_le_bytes()).cast_unsigned();
            b'a' + (hash % 26) as u8
        };
        Self {
            run,
            key: None,
            text: String::new(),
            has_unkeyed_writers: false,
            partitions,
            size,
            // Use several keys per partition, so that hashing is unlikely to leave a partition empty.
            keys: 8 * u64::from(partitions.max(4)),
            filler: (0..size + FILLER_PLACES).map(letter).collect(),
        }
    }

    /// Returns the key of a writer's `count`-th message, counted across partitions.
    pub fn key(&self, writer: u32, count: u64) -> String {
        let varied = || format!("w{writer}-k{}", count % self.keys);
        self.key.clone().unwrap_or_else(varied)
    }

    /// Returns the partition to which a writer without keys sends all its messages, or `None` if the writer uses keys.
    pub(crate) fn unkeyed_partition(&self, writer: u32) -> Option<PartitionIndex> {
        let is_unkeyed = self.has_unkeyed_writers && writer % 2 == 1;
        is_unkeyed.then(|| PartitionIndex(writer / 2 % self.partitions))
    }

    pub(crate) fn partition_of(&self, key: &[u8]) -> PartitionIndex {
        wire::partition_for_key(key, self.partitions)
    }

    pub fn record(&self, key: String, message: &Message) -> Record {
        let mut value = Vec::with_capacity(self.size);
        let Series { writer, partition } = message.series;
        let run = self.run;
        let number = message.number;
        let micros = message.micros;
        let written = write!(
            value,
            "{MAGIC} {run:08x} w{writer} p{partition} n{number} t{micros} "
        );
        debug_assert!(written.is_ok(), "writing to a Vec cannot fail");
        if !self.text.is_empty() {
            value.extend(self.text.bytes().chain(*b" "));
        }

        let room = (self.size - CHECKSUM_DIGITS).saturating_sub(value.len());
        let place = (number % FILLER_PLACES as u64) as usize;
        let filler = self.filler.get(place..place + room);
        value.extend_from_slice(filler.unwrap_or_default());

        let checksum = checksum(key.as_bytes(), &value);
        let written = write!(value, "{checksum:08x}");
        debug_assert!(written.is_ok(), "writing to a Vec cannot fail");

        Record {
            key: Some(Bytes::from(key)),
            value: Some(Bytes::from(value)),
            timestamp: timestamp(),
            ..Record::default()
        }
    }

    /// Parses a record. Returns `None` if it is corrupted or belongs to another run.
    pub fn read(&self, key: &str, value: &str) -> Option<Message> {
        let (run, message) = read(key, value)?;
        (run == self.run).then_some(message)
    }
}

pub fn checked_size(size: Size, text: &str) -> Outcome<usize> {
    let least = size_min(text);
    let bytes = usize::try_from(size.0).unwrap_or(usize::MAX);
    if (least..=SIZE_MAX).contains(&bytes) {
        return Ok(bytes);
    }
    let why = format!("--size {size}: a message has {least} bytes to 512 KiB");
    Err(Failure::usage(why))
}

pub const fn size_min(text: &str) -> usize {
    SIZE_MIN + text.len()
}

pub(crate) fn texts<'a>(record: &'a RecordAnswer<'_>) -> (&'a str, &'a str) {
    (
        record.key.as_deref().unwrap_or_default(),
        record.message.as_deref().unwrap_or_default(),
    )
}

pub(crate) fn has_test_prefix(value: &str) -> bool {
    value
        .strip_prefix(MAGIC)
        .is_some_and(|rest| rest.starts_with(' '))
}

/// Parses a record into its run id and header. Returns `None` if the checksum or format is wrong.
pub fn read(key: &str, value: &str) -> Option<(u32, Message)> {
    let (body, sum) = value.split_at_checked(value.len().checked_sub(CHECKSUM_DIGITS)?)?;
    if u32::from_str_radix(sum, 16).ok()? != checksum(key.as_bytes(), body.as_bytes()) {
        return None;
    }
    let mut fields = body.split(' ');
    fields.next().filter(|magic| *magic == MAGIC)?;
    let run = u32::from_str_radix(fields.next()?, 16).ok()?;
    let mut number = |mark| fields.next()?.strip_prefix(mark)?.parse::<u64>().ok();
    let writer = number('w')?;
    let partition = number('p')?;
    let series = Series {
        writer: u32::try_from(writer).ok()?,
        partition: u32::try_from(partition).ok()?,
    };
    let message = Message {
        series,
        number: number('n')?,
        micros: number('t')?,
    };
    Some((run, message))
}

fn checksum(key: &[u8], body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key), body)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE: Message = Message {
        series: Series {
            writer: 3,
            partition: 5,
        },
        number: 1234,
        micros: 4_567_890,
    };

    fn text(record: &Record) -> (&str, &str) {
        let text = |bytes| std::str::from_utf8(bytes).unwrap();
        let key = record.key.as_deref();
        let value = record.value.as_deref();
        (text(key.unwrap()), text(value.unwrap()))
    }

    #[test]
    fn a_message_is_read_as_it_was_written_and_has_the_size_asked_for() {
        for size in [SIZE_MIN, 256, 5000] {
            let shape = MessageTemplate::new(7, 6, size);
            let record = shape.record("k".to_owned(), &MESSAGE);
            let (key, value) = text(&record);
            assert_eq!(value.len(), size);
            assert_eq!(shape.read(key, value), Some(MESSAGE));
        }
        let largest = Message {
            series: Series {
                writer: 999,
                partition: 9_999,
            },
            number: 999_999_999_999,
            micros: 9_999_999_999_999_999,
        };
        let record = MessageTemplate::new(u32::MAX, 6, SIZE_MIN).record("k".to_owned(), &largest);
        assert_eq!(text(&record).1.len(), SIZE_MIN);
    }

    #[test]
    fn a_message_with_a_changed_byte_or_from_another_run_is_not_accepted() {
        let shape = MessageTemplate::new(7, 6, SIZE_MIN);
        let record = shape.record("key".to_owned(), &MESSAGE);
        let (key, value) = text(&record);
        for at in 0..value.len() {
            let mut changed = value.as_bytes().to_vec();
            changed[at] ^= 1;
            let changed = String::from_utf8(changed).unwrap();
            assert_eq!(shape.read(key, &changed), None, "byte {at}");
        }
        assert_eq!(shape.read("kez", value), None);
        assert_eq!(shape.read(key, &value[..50]), None);
        assert_eq!(shape.read(key, ""), None);
        assert_eq!(MessageTemplate::new(8, 6, SIZE_MIN).read(key, value), None);
    }

    #[test]
    fn every_partition_has_keys_of_every_writer() {
        for partitions in [1, 6, 100] {
            let shape = MessageTemplate::new(7, partitions, SIZE_MIN);
            for writer in 0..4 {
                let mut met: Vec<_> = (0..shape.keys)
                    .map(|count| shape.partition_of(shape.key(writer, count).as_bytes()))
                    .collect();
                met.sort_unstable();
                met.dedup();
                assert!(met.len() * 100 >= partitions as usize * 95, "{partitions}");
            }
        }
    }
}
