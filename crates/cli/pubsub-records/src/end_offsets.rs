//! `--until end`: the end offsets of topics at the start of the command.
//!
//! A change of mode or partition count gives a topic a new id, and a reader passes through these ids in order. The end
//! offsets belong to the id that the topic had at the start.

use hark_client::consumer::{Positions, Selection, Topics};
use hark_client::{Backoff, CallError, Client, ErrorCode, Request};
use http_api::{GroupAnswer, ModeName, RecordAnswer, TopicAnswer, UnavailableAnswer};
use model::{PartitionId, PartitionIndex, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};
use terminal::exit::Outcome;
use wire::cursor::Cursor;

/// A group's committed offsets, by topic and partition.
type Commits<'a> = SortedMap<(&'a str, u32), u64>;

#[derive(Debug)]
pub struct EndOffsets {
    /// The offset after the last message of each non-empty partition.
    ends: SortedMap<u32, u64>,
    /// The topic id that the offsets belong to. A change of mode or partition count gives a topic a new id.
    topic: Option<TopicId>,
    phase: Phase,
    /// True while the reader has not reached the end of a gossip topic.
    awaits_gossip: bool,
    /// The partitions whose end may be too early, because the node could not confirm it.
    pub outdated: Vec<UnavailableAnswer>,
}

/// The end offsets of each topic of one reader, by the topic's name.
#[derive(Debug, Default)]
pub struct EndsByTopic(pub SortedMap<String, EndOffsets>);

/// Whether the topic id being read is older than, equal to, or newer than the id that the end offsets belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The reader is in an older id of the topic, all of whose messages are before the end.
    Before,
    Within,
    /// The reader is in a newer id of the topic, all of whose messages are beyond the end.
    After,
}

impl EndOffsets {
    /// Fetches the end offsets of these partitions, or of all if `partitions` is empty. Retries while one of them has no
    /// leader.
    pub async fn ask(
        client: &Client,
        mut backoff: Backoff,
        topic: &TopicName,
        partitions: &[u32],
    ) -> Outcome<Self> {
        let plain = Request::get(&["admin", "topics", topic.as_str()]);
        let mut request = plain.clone().query("current", true);
        let mut is_plain = false;
        loop {
            let described = client.ask(&request).await;
            match described.and_then(|described| Self::of(described, partitions)) {
                // Release 0.4.0 cannot confirm the ends.
                Err(error) if error.code() == Some(ErrorCode::InvalidQuery) && !is_plain => {
                    is_plain = true;
                    request = plain.clone();
                }
                Err(error) if error.may_retry(&request) && backoff.pause(&error).await => {}
                ends => return Ok(ends?),
            }
        }
    }

    fn of(described: TopicAnswer, partitions: &[u32]) -> Result<Self, CallError> {
        let mut ends = SortedMap::new();
        for part in described.partitions {
            if !partitions.is_empty() && !partitions.contains(&part.partition) {
                continue;
            }
            let Some((start, end)) = part.start.zip(part.end) else {
                let message = format!(
                    "partition {} has no leader that answers, so its end is not known; try again later",
                    part.partition
                );
                return Err(CallError::leader_unavailable(message));
            };
            if start < end {
                ends.insert(part.partition, end);
            }
        }

        let mut outdated = described.unavailable;
        outdated.retain(|it| partitions.is_empty() || partitions.contains(&it.partition));
        Ok(Self {
            ends,
            topic: described.id.parse().ok(),
            phase: Phase::Before,
            awaits_gossip: described.mode == ModeName::Gossip,
            outdated,
        })
    }

    /// Sets the topic id that the following messages belong to.
    pub fn enter(&mut self, topic: TopicId) {
        let is_it = self.topic.is_none_or(|it| it == topic);
        self.phase = match self.phase {
            _ if is_it => Phase::Within,
            Phase::Before => Phase::Before,
            Phase::Within | Phase::After => Phase::After,
        };
    }

    /// Returns whether a message was published after the command started.
    fn is_beyond(&self, partition: u32, offset: u64) -> bool {
        match self.phase {
            Phase::Before => false,
            Phase::Within => self.ends.get(&partition).is_none_or(|end| offset >= *end),
            Phase::After => true,
        }
    }

    /// Returns whether a cursor is at or after the end in all partitions.
    pub fn is_reached(&mut self, at: &Cursor) -> bool {
        self.enter(at.topic());
        let is_reached = match self.phase {
            Phase::Before => false,
            Phase::Within => self.ends.keys().all(|index| self.is_read(*index, at)),
            Phase::After => true,
        };
        self.awaits_gossip &= !is_reached;
        is_reached
    }

    /// Returns whether a cursor is at or after the end in each partition that it lists. For a group member, those
    /// partitions are its assignment.
    fn is_assignment_reached(&mut self, at: &Cursor) -> bool {
        self.enter(at.topic());
        let mut share = at.positions().iter();
        match self.phase {
            Phase::Before => false,
            Phase::Within => share.all(|(index, _)| self.is_read(index.0, at)),
            Phase::After => true,
        }
    }

    /// Returns whether a member's positions are at or after the end in its partitions of this topic.
    fn is_reached_by_member(&mut self, name: &str, topics: &Topics, at: &Positions) -> bool {
        let Some(topic) = topics.cursor(name).map(Cursor::topic) else {
            return false;
        };
        // After the member moves on to the topic's next id, the first response may have no positions yet.
        let lacks_position = |index: &u32| {
            let index = PartitionIndex(*index);
            let id = PartitionId { topic, index };
            topics.is_assigned(id) && at.get(id).is_none()
        };
        self.is_assignment_reached(&at.of_topic(topic))
            && (self.phase == Phase::After || !self.ends.keys().any(lacks_position))
    }

    /// Returns whether a group has committed this topic up to the end.
    fn is_finished(&self, name: &str, commits: &Commits<'_>) -> bool {
        // A group reads a newer topic id only after it has finished the id that the end offsets belong to, or after
        // that id was deleted.
        let mut ends = self.ends.iter();
        self.phase == Phase::After
            || ends.all(|(index, end)| commits.get(&(name, *index)) >= Some(end))
    }

    fn is_read(&self, index: u32, at: &Cursor) -> bool {
        let next = at.position(PartitionIndex(index));
        let end = self.ends.get(&index);
        end.is_none_or(|end| next.is_some_and(|next| next.get() >= *end))
    }
}

impl EndsByTopic {
    pub fn of(topic: &TopicName, ends: EndOffsets) -> Self {
        Self([(topic.to_string(), ends)].into())
    }

    /// Records the topic ids of a poll response, and drops the topics that were deleted.
    pub fn enter(&mut self, response: &Topics, unavailable: &[UnavailableAnswer]) {
        let unavailable = unavailable.iter().filter_map(|it| it.topic.as_deref());
        let unavailable: SortedSet<_> = unavailable.collect();
        self.0.retain(|topic, ends| {
            let cursor = response.cursor(topic).inspect(|it| ends.enter(it.topic()));
            cursor.is_some() || unavailable.contains(topic.as_str())
        });
    }

    /// Returns whether a message was published after the command started.
    pub fn is_beyond(&self, topic: &str, partition: u32, offset: u64) -> bool {
        let ends = self.0.get(topic);
        ends.is_none_or(|ends| ends.is_beyond(partition, offset))
    }

    pub fn is_any_beyond(&self, topics: &Selection, records: &[RecordAnswer<'_>]) -> bool {
        let mut records = records.iter();
        records.any(|it| self.is_beyond(topics.topic_of(it), it.partition, it.offset))
    }

    pub fn drop_beyond(&self, topics: &Selection, records: &mut Vec<RecordAnswer<'_>>) {
        records.retain(|it| !self.is_beyond(topics.topic_of(it), it.partition, it.offset));
    }

    /// Returns whether the reader is still in a predecessor of some topic: an older id than the topic had at the start.
    pub fn is_in_predecessor(&self) -> bool {
        self.0.values().any(|ends| ends.phase == Phase::Before)
    }

    /// Returns whether a response is at or after the end in all partitions.
    pub fn is_reached(&mut self, response: &Topics) -> bool {
        let mut is_reached = true;
        for (topic, ends) in &mut self.0 {
            is_reached &= response.cursor(topic).is_some_and(|at| ends.is_reached(at));
        }
        is_reached
    }

    pub fn has_gossip(&self) -> bool {
        self.0.values().any(|ends| ends.awaits_gossip)
    }

    /// Returns whether the reader is in a gossip topic, and has not reached its end.
    pub fn awaits_gossip(&self) -> bool {
        let mut all = self.0.values();
        all.any(|ends| ends.awaits_gossip && ends.phase == Phase::Within)
    }

    /// Returns whether a group member has fetched its own partitions up to the end.
    pub fn is_assignment_reached(&mut self, topics: &Topics, fetched: &Positions) -> bool {
        let mut all = self.0.iter_mut();
        all.all(|(topic, ends)| ends.is_reached_by_member(topic, topics, fetched))
    }

    /// Returns whether a group has committed up to the end in all partitions.
    pub fn is_finished(&self, group: &GroupAnswer) -> bool {
        let commits = commits_of(group);
        let mut all = self.0.iter();
        all.all(|(topic, ends)| ends.is_finished(topic, &commits))
    }

    /// Drops the topics that this member and its group have committed up to the end. Always keeps at least one topic.
    pub fn drop_finished(&mut self, topics: &Topics, own: &Positions, group: &GroupAnswer) {
        let commits = commits_of(group);
        let mut left = self.0.len();
        self.0.retain(|topic, ends| {
            let is_dropped = left > 1
                && ends.is_reached_by_member(topic, topics, own)
                && ends.is_finished(topic, &commits);
            left -= usize::from(is_dropped);
            !is_dropped
        });
    }
}

fn commits_of(group: &GroupAnswer) -> Commits<'_> {
    let mut commits = Commits::new();
    for commit in &group.commits {
        // The group may also list a lower commit for this partition, from an older id of the topic. Take the highest.
        let furthest = commits
            .entry((&commit.topic, commit.partition))
            .or_default();
        *furthest = commit.offset.max(*furthest);
    }
    commits
}

#[cfg(test)]
mod tests {
    use model::Offset;

    use super::*;

    fn topic(number: u8) -> TopicId {
        TopicId::from_bytes([number; 16])
    }

    fn at(number: u8, positions: &[(u32, u64)]) -> Cursor {
        let place = |&(index, next)| (PartitionIndex(index), Offset::new(next).unwrap());
        Cursor::new(topic(number), positions.iter().map(place))
    }

    fn ends() -> EndOffsets {
        EndOffsets {
            ends: SortedMap::from([(0, 5), (2, 3)]),
            topic: Some(topic(1)),
            phase: Phase::Before,
            awaits_gossip: false,
            outdated: Vec::new(),
        }
    }

    #[test]
    fn all_partitions_must_be_read_to_their_ends() {
        let mut ends = ends();
        ends.enter(topic(1));
        // Columns: the cursor, whether all partitions are at the end, whether the cursor's partitions are.
        let cases = [
            (at(1, &[]), false, true),
            (at(1, &[(0, 5)]), false, true),
            (at(1, &[(0, 5), (2, 2)]), false, false),
            (at(1, &[(0, 9), (1, 0), (2, 3)]), true, true),
        ];
        for (at, all, share) in cases {
            assert_eq!(ends.is_reached(&at), all, "{at:?}");
            assert_eq!(ends.is_assignment_reached(&at), share, "{at:?}");
        }
        assert!(ends.is_beyond(0, 5) && ends.is_beyond(1, 0) && !ends.is_beyond(2, 2));
        assert!(ends.is_assignment_reached(&at(2, &[])));
    }

    #[test]
    fn predecessors_are_read_and_successors_are_not() {
        let mut ends = ends();
        // Columns: the topic id, whether a late and an early offset are beyond the end, whether the end is reached.
        for (number, late, early, is_reached) in [
            (0, false, false, false),
            (1, true, false, false),
            (2, true, true, true),
        ] {
            ends.enter(topic(number));
            let found = [ends.is_beyond(0, 9), ends.is_beyond(0, 0)];
            assert_eq!(found, [late, early], "{number}");
            assert_eq!(ends.is_reached(&at(number, &[(0, 1)])), is_reached);
        }
    }
}
