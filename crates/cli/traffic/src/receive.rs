//! Builds a receiver's poll requests and converts the responses to log events.

use std::time::Duration;

use analysis::event::{Event, ReceiveEvent, UnexpectedMessages};
use hark_client::Request;
use http_api::RecordAnswer;
use model::TopicName;
use sorted::SortedMap;

use super::message::{self, Series};

pub(crate) const RECORDS_PER_POLL: usize = 2_000;
/// Delay before retrying when no node responded.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);
/// A reader stops waiting after this long without progress, and the messages that it still lacks count as lost.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(30);
pub(crate) const POLL_WAIT: Duration = Duration::from_millis(500);
/// Response timeout, after which the poll is retried on another node.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// Number of characters logged from an unrecognised record's key and value.
const EXAMPLE_CHARACTERS: usize = 200;

/// Builds a poll request. The caller adds the start position or cursor.
pub fn poll(topic: &TopicName, wait: Duration) -> Request {
    Request::poll(topic, RECORDS_PER_POLL as u64, wait).with_timeout(ANSWER_MAX)
}

/// Converts records received at time `at` to events.
///
/// Consecutive messages of one [`Series`] become one event, and the events of a series stay in order. With `is_timed`,
/// each event includes the latencies of its messages.
pub fn events(receiver: u32, at: u64, is_timed: bool, records: &[RecordAnswer<'_>]) -> Vec<Event> {
    let mut events = Vec::new();
    let mut open: SortedMap<(u32, Series), ReceiveEvent> = SortedMap::new();
    let mut strange: SortedMap<bool, UnexpectedMessages> = SortedMap::new();
    for record in records {
        let (key, value) = message::texts(record);
        let Some((run, message)) = message::read(key, value) else {
            let is_corrupted = message::has_test_prefix(value);
            let first = || example(receiver, is_corrupted, record);
            strange.entry(is_corrupted).or_insert_with(first).count += 1;
            continue;
        };

        let new = || ReceiveEvent {
            at,
            receiver,
            run,
            sender: message.series.writer,
            partition: message.series.partition,
            log: record.partition,
            first: message.number,
            count: 0,
            waits: Vec::new(),
        };
        let row = open.entry((run, message.series)).or_insert_with(new);
        if row.first.checked_add(row.count) != Some(message.number) || row.log != record.partition {
            events.push(Event::Received(std::mem::replace(row, new())));
        }
        row.count += 1;
        row.waits
            .extend(is_timed.then(|| at.saturating_sub(message.micros)));
    }

    events.extend(open.into_values().map(Event::Received));
    events.extend(strange.into_values().map(Event::Strange));
    events
}

fn example(receiver: u32, is_corrupted: bool, record: &RecordAnswer<'_>) -> UnexpectedMessages {
    let (key, value) = message::texts(record);
    let beginning = |text: &str| text.chars().take(EXAMPLE_CHARACTERS).collect();
    UnexpectedMessages {
        receiver,
        is_corrupted,
        count: 0,
        partition: record.partition,
        offset: record.offset,
        key: beginning(key),
        message: beginning(value),
    }
}
