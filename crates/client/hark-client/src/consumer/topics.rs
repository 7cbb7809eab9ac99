//! Converts between [`Positions`] and the cursors of a poll. The cursor format for one topic differs from that for
//! several.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use http_api::{PollAnswer, RecordAnswer};
use model::{Offset, PartitionId, PartitionIndex, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};
use wire::cursor::{Cursor, MultiCursor};

use super::Positions;
use super::membership::{broken_cursor, parse_cursor};
use crate::{CallError, Request};

/// The topics that a poll asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selection {
    /// A single topic name. The records in a response then do not name their topic.
    One(TopicName),
    /// A pattern, or several names and patterns separated by commas.
    Several(String),
}

/// The selected topics, as one poll response describes them.
#[derive(Debug, Clone)]
pub struct Topics {
    /// The selection of the next poll.
    pub selection: Selection,
    /// The response's cursor in each topic, by name.
    cursors: SortedMap<String, Cursor>,
    /// The response's multi-topic cursor with its positions removed, which serves as the template for new cursors.
    blank: Option<MultiCursor>,
    assigned: SortedSet<PartitionId>,
}

impl Selection {
    /// Returns the text of the `topic` parameter.
    pub fn as_str(&self) -> &str {
        match self {
            Self::One(name) => name.as_str(),
            Self::Several(list) => list,
        }
    }

    /// Returns true unless this is a single name.
    pub const fn is_several(&self) -> bool {
        matches!(self, Self::Several(_))
    }

    /// Returns the name of a record's topic.
    pub fn topic_of<'a>(&'a self, record: &'a RecordAnswer<'_>) -> &'a str {
        record.topic.as_deref().unwrap_or_else(|| self.as_str())
    }

    /// Builds a poll whose response [`Topics::parse`] accepts.
    pub fn poll(&self, max: u64, wait: Duration) -> Request {
        Request::poll(self, max, wait).query_opt("topic_ids", self.is_several().then_some(true))
    }
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Topics {
    /// Creates the state before the first response.
    pub const fn new(selection: Selection) -> Self {
        Self {
            selection,
            cursors: SortedMap::new(),
            blank: None,
            assigned: SortedSet::new(),
        }
    }

    /// Parses the response to a poll of `selection`.
    pub fn parse(selection: &Selection, answer: &PollAnswer<'_>) -> Result<Self, CallError> {
        let mut topics = Self::new(selection.clone());
        if let Selection::One(name) = selection {
            let cursor = parse_cursor(&answer.cursor)?;
            topics.cursors.insert(name.to_string(), cursor);
        } else {
            let mut all: MultiCursor = answer.cursor.parse().map_err(broken_cursor)?;
            for (name, id) in answer.topic_ids.iter().flatten() {
                let id: TopicId = id.parse().map_err(broken_cursor)?;
                let cursor = all.of_topic(id).unwrap_or_else(|| Cursor::new(id, []));
                topics.cursors.insert(name.clone(), cursor);
            }
            all.topics.values_mut().for_each(Vec::clear);
            topics.blank = Some(all);

            let mut records = answer.records.iter();
            if records.any(|it| topics.partition_of(it).is_none()) {
                return Err(broken_cursor("the topic of a record has no id"));
            }
        }

        for (name, partitions) in answer.assignment.iter().flatten() {
            if let Some(topic) = topics.cursor(name).map(Cursor::topic) {
                let indexes = partitions.iter().copied().map(PartitionIndex);
                let ids = indexes.map(|index| PartitionId { topic, index });
                topics.assigned.extend(ids);
            }
        }

        Ok(topics)
    }

    /// Replaces this state with `next`. Returns the old ids of the topics whose name now refers to another id. Such a
    /// topic has been fully read or was deleted, so its positions are obsolete.
    pub fn update(&mut self, next: Self) -> BTreeSet<TopicId> {
        let before = std::mem::replace(self, next).cursors.into_iter();
        let ids = before.map(|(name, cursor)| (name, cursor.topic()));
        let replaced =
            ids.filter(|(name, id)| self.cursor(name).is_some_and(|it| it.topic() != *id));
        replaced.map(|(_, id)| id).collect()
    }

    /// Returns the response's cursor for `topic`, or `None` if that topic is not being read.
    pub fn cursor(&self, topic: &str) -> Option<&Cursor> {
        self.cursors.get(topic)
    }

    /// Returns the partition of one of the response's records.
    pub fn partition_of(&self, record: &RecordAnswer<'_>) -> Option<PartitionId> {
        Some(PartitionId {
            topic: self.cursor(self.selection.topic_of(record))?.topic(),
            index: PartitionIndex(record.partition),
        })
    }

    /// Returns the topics that have positions in partitions that are not assigned to this member.
    ///
    /// Either those partitions were revoked, or they belong to the topic as it was before a change of its mode or
    /// partition count.
    pub fn unassigned(&self) -> impl Iterator<Item = (&str, TopicId)> {
        let topics = self
            .cursors
            .iter()
            .filter(|(_, cursor)| positions_in(cursor).any(|(id, _)| !self.is_assigned(id)));
        topics.map(|(name, cursor)| (name.as_str(), cursor.topic()))
    }

    /// Encodes the cursor that commits `positions`. If `positions` is empty, the cursor only signals that the member is
    /// still working, so that the new owners of its revoked partitions keep waiting.
    pub fn commit_cursor(&self, positions: &Positions) -> String {
        self.encode(positions, positions.is_empty())
    }

    /// Builds a member's poll, which commits the positions in `commit` and reads from the positions in `after`. The
    /// caller adds the membership parameters.
    pub fn member_poll(
        &self,
        (max, wait): (u64, Duration),
        commit: Option<&Positions>,
        after: Option<&Positions>,
    ) -> Request {
        // Send a multi-topic cursor even if there is nothing to commit. It carries the time at which the member
        // started, which distinguishes topics created since then from older ones.
        let origin = || {
            self.blank
                .as_ref()
                .map(|_| self.encode(&Positions::default(), false))
        };
        let cursor = commit.map(|it| self.commit_cursor(it)).or_else(origin);
        let request = self.selection.poll(max, wait).query_opt("cursor", cursor);
        request.query_opt("after", after.map(|it| self.encode(it, true)))
    }

    pub(super) fn positions(&self) -> Positions {
        self.cursors.values().flat_map(positions_in).collect()
    }

    /// Returns whether the response assigns a partition to the member.
    pub fn is_assigned(&self, partition: PartitionId) -> bool {
        self.assigned.contains(&partition)
    }

    /// Encodes `positions` as a cursor. If `has_all_topics` is true, the cursor also lists the response's topics that
    /// have no entry in `positions`.
    fn encode(&self, positions: &Positions, has_all_topics: bool) -> String {
        let Some(blank) = &self.blank else {
            let only = self.cursors.values().next();
            let cursor = only.map_or_else(Cursor::awaiting, |it| positions.of_topic(it.topic()));
            return cursor.encode();
        };
        let topics = has_all_topics.then(|| blank.topics.clone());
        let mut cursor = MultiCursor {
            topics: topics.unwrap_or_default(),
            ..*blank
        };
        for (id, next) in positions.iter() {
            cursor.set(id.topic, id.index, next);
        }
        cursor.encode()
    }
}

fn positions_in(cursor: &Cursor) -> impl Iterator<Item = (PartitionId, Offset)> {
    let topic = cursor.topic();
    let positions = cursor.positions().iter();
    positions.map(move |&(index, next)| (PartitionId { topic, index }, next))
}

#[cfg(test)]
mod tests {
    use model::StartAt;
    use wire::cursor::Origin;

    use super::*;

    fn id(number: u8) -> TopicId {
        TopicId::from_bytes([number; 16])
    }

    /// Returns a cursor with an offset in partition 0 of some topics.
    fn cursor(topics: &[(u8, Option<u64>)]) -> String {
        let mut cursor = MultiCursor::new(Origin::default(), StartAt::Earliest);
        for (number, next) in topics {
            let position = next.map(|next| (PartitionIndex(0), Offset::new(next).unwrap()));
            cursor.insert(&Cursor::new(id(*number), position));
        }
        cursor.encode()
    }

    fn parse(ids: &[(&str, u8)], cursor: &str) -> Topics {
        let ids = ids.iter().map(|(name, it)| (*name, id(*it).to_string()));
        let ids = serde_json::Value::from_iter(ids);
        let answer = serde_json::json!({"records": [], "cursor": cursor, "topic_ids": ids, "assignment": {"a": [0]}});
        let answer = serde_json::from_value(answer).unwrap();
        Topics::parse(&Selection::Several("*".to_owned()), &answer).unwrap()
    }

    #[test]
    fn a_commit_has_only_the_given_positions() {
        let response = cursor(&[(1, Some(5)), (2, Some(7))]);
        let topics = parse(&[("a", 1), ("b", 2), ("c", 3)], &response);
        assert_eq!(Vec::from_iter(topics.unassigned()), [("b", id(2))]);
        let mut positions = topics.positions();
        assert_eq!(topics.commit_cursor(&positions), response);
        positions.retain(|it| it.topic == id(2));
        assert_eq!(topics.commit_cursor(&positions), cursor(&[(2, Some(7))]));
        let after = topics.encode(&positions, true);
        assert_eq!(after, cursor(&[(1, None), (2, Some(7))]));
        let keep_alive = topics.commit_cursor(&Positions::default());
        assert_eq!(keep_alive, cursor(&[(1, None), (2, None)]));
    }

    #[test]
    fn a_topic_id_is_obsolete_only_if_its_name_now_has_another_id() {
        let mut topics = parse(&[("a", 1), ("b", 2), ("c", 3)], &cursor(&[]));
        let obsolete = topics.update(parse(&[("a", 1), ("b", 4)], &cursor(&[])));
        assert_eq!(obsolete, [id(2)].into());
    }
}
