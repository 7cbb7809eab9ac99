//! Recognises dead-letter copies: records that a redrive would deliver as messages of a queue.

use std::str::FromStr;

use memchr::memmem;
use model::limits::GROUP_NAME_BYTES_MAX;
use model::{Header, Record, TopicName};
use sorted::SortedSet;
use wire::batch::Records;

use crate::error::COPY_SOURCES_MAX;

/// The prefix of the headers that describe a failure.
pub const FAILURE_PREFIX: &str = "hark-failed-";
const QUEUE_HEADER: &[u8] = b"hark-failed-queue";

/// The queue and topic from which a message was copied to a failed (dead-letter) topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeadLetterSource {
    pub queue: String,
    pub topic: TopicName,
}

/// The sources named by the dead-letter copies in a publish request. Usually empty.
///
/// Holds up to `COPY_SOURCES_MAX` + 1 entries, so that the caller can detect that the limit is exceeded.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeadLetterSources(pub SortedSet<DeadLetterSource>);

impl DeadLetterSources {
    pub fn among<'a>(records: impl IntoIterator<Item = &'a Record>) -> Self {
        Self::from_sources(records.into_iter().filter_map(DeadLetterSource::of))
    }

    /// Finds the sources in a batch. Skips decoding the records unless their raw bytes contain the header's name.
    pub fn in_batch(records: &Records) -> Self {
        if memmem::find(records.payload(), QUEUE_HEADER).is_none() {
            return Self::default();
        }
        let records = records.clone().map_while(Result::ok);
        Self::from_sources(records.filter_map(|(_, record)| DeadLetterSource::of(&record)))
    }

    fn from_sources(sources: impl Iterator<Item = DeadLetterSource>) -> Self {
        let mut distinct = SortedSet::new();
        for source in sources {
            distinct.insert(source);
            if distinct.len() > COPY_SOURCES_MAX {
                break;
            }
        }
        Self(distinct)
    }
}

impl DeadLetterSource {
    pub fn of(record: &Record) -> Option<Self> {
        let queue: String = failure_fact(record, "queue")?;
        let topic = failure_fact(record, "topic")?;
        (queue.len() <= GROUP_NAME_BYTES_MAX).then_some(Self { queue, topic })
    }
}

/// Parses the last header named `hark-failed-NAME`.
pub fn failure_fact<T: FromStr>(copy: &Record, name: &str) -> Option<T> {
    let is_named =
        |it: &&Header| it.name.strip_prefix(FAILURE_PREFIX.as_bytes()) == Some(name.as_bytes());
    let value = copy.headers.iter().rfind(is_named)?.value.as_ref()?;
    str::from_utf8(value).ok()?.parse().ok()
}
