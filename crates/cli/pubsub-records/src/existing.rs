//! Finds the messages that a cluster already has, for `hark export --missing`.
//!
//! Messages are compared by timestamp, key, value and headers, because offsets may differ between replicas. Each
//! message needs about 40 bytes of memory.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use hark_client::{Backoff, Client, Request};
use http_api::{PollAnswer, RecordAnswer, record_answer};
use model::{Delivered, TopicName};
use terminal::exit::{Exit, Failure, FailureContext as _, Outcome};
use wire::cursor::Cursor;

use crate::end_offsets::EndOffsets;

const RECORDS: usize = 5000;

/// The number of occurrences of each message in the cluster, keyed by a 128-bit hash.
#[derive(Debug, Default)]
pub struct ExistingMessages(HashMap<(u64, u64), u32>);

impl ExistingMessages {
    /// Reads a topic from the cluster up to its current end. A missing topic counts as empty.
    pub async fn ask(client: &Client, topic: &TopicName) -> Outcome<Self> {
        let mut present = Self::default();
        let mut ends = match EndOffsets::ask(client, Backoff::brief(), topic, &[]).await {
            Ok(ends) => ends,
            Err(failure) if failure.exit == Exit::NotFound => return Ok(present),
            Err(failure) => return Err(failure),
        };

        let mut cursor = None::<String>;
        loop {
            let request = Request::get(&["poll"])
                .or_post(&["poll"])
                .query("topic", topic)
                .query("max", RECORDS);
            let request = match &cursor {
                Some(cursor) => request.query("cursor", cursor),
                None => request.query("from", "earliest"),
            };
            let answer: PollAnswer<'_> = client.call(&request.query("timeout_ms", 0)).await?;
            if let Some(away) = answer.unavailable.first() {
                let why = format!(
                    "partition {} cannot be read now, so it is not known what is missing: {}; try again later",
                    away.partition, away.reason
                );
                return Err(Failure::new(Exit::Busy, why));
            }

            present.add(&answer.records);
            let at: Cursor = answer.cursor.parse().while_doing("read the cursor")?;
            if ends.is_reached(&at) {
                return Ok(present);
            }
            cursor = Some(answer.cursor);
        }
    }

    fn add(&mut self, records: &[RecordAnswer<'_>]) {
        for record in records {
            *self.0.entry(hashes(record)).or_default() += 1;
        }
    }

    /// Returns whether the cluster has this message. Each call uses up one of its occurrences, so that identical
    /// messages are matched one to one.
    pub fn take(&mut self, delivered: &Delivered) -> bool {
        if self.0.is_empty() {
            return false;
        }
        match self.0.get_mut(&hashes(&record_answer(delivered))) {
            Some(count) if *count > 0 => {
                *count -= 1;
                true
            }
            _ => false,
        }
    }
}

fn hashes(record: &RecordAnswer<'_>) -> (u64, u64) {
    let content = serde_json::to_vec(&RecordAnswer {
        partition: 0,
        offset: 0,
        version: None,
        ..record.clone()
    });
    let content = content.unwrap_or_default();
    let hash = |seed: u8| {
        let mut hasher = DefaultHasher::new();
        (seed, &content).hash(&mut hasher);
        hasher.finish()
    };
    (hash(0), hash(1))
}

#[cfg(test)]
mod tests {
    use model::{Offset, PartitionIndex, Record, Timestamp};

    use super::*;

    #[test]
    fn each_existing_message_matches_at_most_one_exported_copy() {
        let delivered = |text: &'static str, offset: u64, time: i64| Delivered {
            partition: PartitionIndex(3),
            offset: Offset::new(offset).unwrap(),
            record: Record {
                value: Some(text.into()),
                timestamp: Timestamp::from_millis(time),
                ..Record::default()
            },
        };
        let mut present = ExistingMessages::default();
        for there in [delivered("a", 1, 7), delivered("a", 2, 7)] {
            *present.0.entry(hashes(&record_answer(&there))).or_default() += 1;
        }
        assert!(!present.take(&delivered("b", 1, 7)) && !present.take(&delivered("a", 1, 8)));
        assert!(present.take(&delivered("a", 9, 7)) && present.take(&delivered("a", 9, 7)));
        assert!(!present.take(&delivered("a", 9, 7)));
    }
}
