//! Keeps a replayed retained value from overtaking earlier messages of the same name that an older subscription must
//! still receive.
//!
//! Those earlier messages may be waiting behind an open transaction, or may have been published during the replay. The
//! replay then omits the value, and the session receives it in order, as a live message.

use std::sync::Arc;
use std::time::Duration;

use broker_api::{Isolation, ReadRequest};
use model::TopicName;
use mqtt::{Refusal, RetainedVersion, SharedMessage};
use sorted::{SortedMap, SortedSet};
use tokio::time::sleep;
use wire::Cursor;

use crate::Mqtt;
use crate::lookup::request;

/// The time that a replay waits for a new value's message to appear in the main topic, which is written after the
/// companion topic.
const MESSAGE_DELAY: Duration = Duration::from_millis(100);
/// The maximum number of records that are searched for each page of a replay.
const SEARCHED_RECORDS_MAX: usize = 10_000;

impl Mqtt {
    /// Removes from a replay's page each value that would overtake an earlier message.
    ///
    /// That is the case if the topic has, after `cursor`, first another retained message of the same name and then the
    /// value's own message.
    pub(crate) async fn drop_premature(
        &self,
        topic: &TopicName,
        mut cursor: Cursor,
        values: &mut Vec<Arc<SharedMessage>>,
    ) -> Result<(), Refusal> {
        let Some(newest) = values.iter().map(|it| it.timestamp).max() else {
            return Ok(());
        };
        if newest.after(MESSAGE_DELAY) > self.node.time() {
            sleep(MESSAGE_DELAY).await;
        }

        let by_name = values
            .iter()
            .map(|it| (it.message.name.as_bytes(), it.position));
        let by_name = SortedMap::from_iter(by_name);
        let mut with_predecessor = SortedSet::new();
        let mut premature = SortedSet::new();
        let mut searched = 0;
        while searched < SEARCHED_RECORDS_MAX {
            let read = self.read_stored(ReadRequest {
                isolation: Isolation::Uncommitted,
                ..request(topic, &cursor, Duration::ZERO)
            });
            let polled = read.await?;
            if polled.cursor == cursor {
                break;
            }
            searched += polled.records.len().max(1);
            cursor = polled.cursor;

            for record in polled.records.iter().map(|it| &it.record) {
                let value = record.key.as_ref().and_then(|it| by_name.get(&it).copied());
                let Some((value, copy)) = value.zip(RetainedVersion::of(record)) else {
                    continue;
                };
                if (copy.partition, copy.offset) != (value.partition, value.offset) {
                    with_predecessor.insert(value);
                } else if with_predecessor.contains(&value) {
                    premature.insert(value);
                }
            }
        }

        drop(by_name);
        values.retain(|it| !premature.contains(&it.position));
        Ok(())
    }
}
