//! The position of a stream that follows MQTT filters. Like the position of a persistent session, it has a cursor in
//! each topic, but the client stores it.
//!
//! The text form is the cursors joined by `.`, preceded by the word `retained` until all retained messages have been
//! sent. It contains no topic names, because the client may not be allowed to know them. A topic without a cursor is
//! newer than the stream, and is read from its start.

use std::sync::Arc;

use broker_api::error::MqttError;
use model::TopicName;
use mqtt::{Position, StartCursors};
use sorted::SortedMap;
use wire::Cursor;
use wire::cursor::FOLLOWED_TOPICS_MAX;

use crate::Mqtt;
use crate::lookup::without_unresolved;

const SEPARATOR: &str = ".";
const LACKS_RETAINED: &str = "retained";
/// The maximum number of topics and partitions for which the position is cheap enough to encode with every message.
const SHORT_ENTRIES_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct StreamPosition {
    pub(super) cursors: SortedMap<TopicName, Cursor>,
    pub(super) lacks_retained: bool,
}

impl StreamPosition {
    /// Parses a position. Ignores the cursors of topics that are deleted, or that store no MQTT names.
    pub(super) fn parse(text: &str, service: &Mqtt) -> Result<Self, MqttError> {
        let catalog = service.node.catalog();
        let routes = service.routes();
        let mut parts = text.split(SEPARATOR).peekable();
        let mut position = Self {
            cursors: SortedMap::new(),
            lacks_retained: parts.next_if_eq(&LACKS_RETAINED).is_some(),
        };
        if !(1..=FOLLOWED_TOPICS_MAX).contains(&parts.clone().count()) {
            return Err(MqttError::InvalidCursor);
        }
        for part in parts {
            let cursor: Cursor = part.parse().map_err(|_| MqttError::InvalidCursor)?;
            let topic = catalog.topic_by_id(cursor.topic());
            if let Some(name) = topic.map(|it| catalog.public_name(it))
                && (name == routes.default || routes.claim_of(&name).is_some())
            {
                position.cursors.insert(name, without_unresolved(&cursor));
            }
        }
        Ok(position)
    }

    /// Encodes the position. Returns `None` if it has no cursor, as when the stream has only shared subscriptions.
    pub(super) fn encode(&self) -> Option<String> {
        let known = self.cursors.values().filter(|it| !it.awaits_topic());
        let mut parts = Vec::from_iter(known.map(Cursor::encode));
        if parts.is_empty() {
            return None;
        }
        if self.lacks_retained {
            parts.insert(0, LACKS_RETAINED.to_owned());
        }
        Some(parts.join(SEPARATOR))
    }

    pub(super) fn is_short(&self) -> bool {
        let entries = self.cursors.values().map(|it| 1 + it.positions().len());
        entries.sum::<usize>() <= SHORT_ENTRIES_MAX
    }

    /// Advances the position past a record. Does nothing if the position has no cursor in the record's topic.
    pub(super) fn pass(&mut self, record: Position) {
        if let Some(cursor) = (self.cursors.values_mut()).find(|it| it.topic() == record.link) {
            cursor.set(record.partition, record.offset.saturating_add(1));
        }
    }

    pub(super) fn into_starts(self) -> StartCursors {
        let cursors = self.cursors.into_iter();
        cursors.map(|(topic, it)| (topic, Arc::new(it))).collect()
    }
}
