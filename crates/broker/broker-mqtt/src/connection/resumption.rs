//! Lets the subscriptions of a clean session resume from cursors that the client has stored.

use std::sync::Arc;

use model::TopicName;
use mqtt::{Refusal, StartCursors};
use wire::Cursor;

use super::MqttConnection;

#[derive(Debug)]
pub(crate) struct ResumePositions {
    pub(crate) starts: StartCursors,
    /// Whether each filter of the next SUBSCRIBE is shared. Shared subscriptions ignore the cursors, and continue from
    /// the position of their queues.
    pub(crate) are_shared: Vec<bool>,
}

impl MqttConnection {
    pub(crate) fn resume_at(&mut self, resumption: ResumePositions) {
        self.sources.resumption = Some(Box::new(resumption));
    }

    /// Returns the position in each topic before which all messages were passed to the session.
    pub(crate) fn cursors(&self) -> impl Iterator<Item = (TopicName, Cursor)> {
        let feeds = self.sources.feeds.iter();
        feeds
            .filter_map(|(feed, id)| Some((feed.source.0.clone(), feed.fanout.lock().cursor(*id)?)))
    }

    /// Makes new subscriptions begin at the client's cursors, instead of at the ends of their topics.
    pub(super) fn rewind(&mut self, located: &mut [Result<StartCursors, Refusal>]) {
        let Some(resumption) = self.sources.resumption.take() else {
            return;
        };
        let filters = located.iter_mut().zip(&resumption.are_shared);
        let unshared =
            filters.filter_map(|(it, is_shared)| it.as_mut().ok().filter(|_| !is_shared));
        for (topic, end) in unshared.flatten() {
            *end = match resumption.starts.iter().find(|it| it.0 == *topic) {
                Some((_, start)) => self.within(start, end),
                None => Arc::new(Cursor::awaiting()),
            };
        }
    }

    /// Clamps a cursor to the `end` of a topic in leader mode, where a read beyond the end would fail. A cursor in a
    /// gossip topic is left alone, because it may validly be ahead of this node.
    fn within(&self, cursor: &Arc<Cursor>, end: &Cursor) -> Arc<Cursor> {
        let topic = self.service().topics.by_id(cursor.topic());
        if !topic.is_some_and(|it| it.id == end.topic() && it.needs_leaders()) {
            return Arc::clone(cursor);
        }
        let ends = end.positions().iter();
        let positions =
            ends.filter_map(|(index, end)| Some((*index, cursor.position(*index)?.min(*end))));
        Arc::new(Cursor::new(end.topic(), positions))
    }
}
