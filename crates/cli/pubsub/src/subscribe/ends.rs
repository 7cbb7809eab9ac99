//! `--until end`: where the topic ended when the command began.

use std::collections::BTreeMap;

use hark_client::{Backoff, Client, Request};
use http_api::{GroupAnswer, TopicAnswer};
use model::{PartitionIndex, TopicId, TopicName};
use terminal::exit::{Exit, Failure, Outcome};
use wire::cursor::Cursor;

/// The ends of the partitions that are to be read.
#[derive(Debug)]
pub struct Ends {
    /// One past the last message, where there are any.
    ends: BTreeMap<u32, u64>,
    /// The topic that they belong to. With another mode or number of partitions a topic has another identity.
    topic: Option<TopicId>,
    phase: Phase,
}

/// Where a reader is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// In what the topic was before.
    Before,
    /// In the topic whose ends are known.
    Within,
    /// In what it has become since.
    After,
}

impl Ends {
    /// Asks for the ends of these partitions, or of all.
    pub async fn ask(
        client: &Client,
        patience: Backoff,
        topic: &TopicName,
        partitions: &[u32],
    ) -> Outcome<Self> {
        let request = Request::get(&["admin", "topics", topic.as_str()]);
        let described: TopicAnswer = client.call_with(&request, patience).await?;
        let mut ends = BTreeMap::new();
        for part in described.partitions {
            if !partitions.is_empty() && !partitions.contains(&part.partition) {
                continue;
            }
            let (Some(start), Some(end)) = (part.start, part.end) else {
                let why = format!(
                    "partition {} has no leader that answers, so its end is not known; try again later",
                    part.partition
                );
                return Err(Failure::new(Exit::Busy, why));
            };
            if start < end {
                ends.insert(part.partition, end);
            }
        }
        Ok(Self {
            ends,
            topic: described.id.parse().ok(),
            phase: Phase::Before,
        })
    }

    /// The next messages are of this topic.
    pub(super) fn enter(&mut self, topic: TopicId) {
        let is_it = self.topic.is_none_or(|it| it == topic);
        self.phase = match self.phase {
            _ if is_it => Phase::Within,
            Phase::Before => Phase::Before,
            Phase::Within | Phase::After => Phase::After,
        };
    }

    /// Whether a message was published later.
    pub(super) fn is_beyond(&self, partition: u32, offset: u64) -> bool {
        match self.phase {
            Phase::Before => false,
            Phase::Within => self.ends.get(&partition).is_none_or(|end| offset >= *end),
            Phase::After => true,
        }
    }

    /// Whether a reader at this cursor has read everything.
    pub fn is_reached(&mut self, at: &Cursor) -> bool {
        self.enter(at.topic());
        match self.phase {
            Phase::Before => false,
            Phase::Within => self.ends.keys().all(|index| self.is_read(*index, at)),
            Phase::After => true,
        }
    }

    /// The same for the partitions that the cursor names: the share of one member of a group.
    pub(super) fn is_share_reached(&mut self, at: &Cursor) -> bool {
        self.enter(at.topic());
        let mut share = at.positions().iter();
        match self.phase {
            Phase::Before => false,
            Phase::Within => share.all(|(index, _)| self.is_read(index.0, at)),
            Phase::After => true,
        }
    }

    /// Whether a group has finished everything.
    pub(super) fn is_finished(&self, topic: &TopicName, group: &GroupAnswer) -> bool {
        let commits = group.commits.iter();
        let commits = commits.filter(|commit| commit.topic == topic.as_str());
        let mut committed: BTreeMap<u32, u64> = BTreeMap::new();
        for commit in commits {
            // What a topic was before has lower offsets.
            let furthest = committed.entry(commit.partition).or_default();
            *furthest = commit.offset.max(*furthest);
        }
        let mut ends = self.ends.iter();
        ends.all(|(index, end)| committed.get(index).is_some_and(|at| at >= end))
    }

    fn is_read(&self, index: u32, at: &Cursor) -> bool {
        let next = at.position(PartitionIndex(index));
        let end = self.ends.get(&index);
        end.is_none_or(|end| next.is_some_and(|next| next.get() >= *end))
    }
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

    fn ends() -> Ends {
        Ends {
            ends: BTreeMap::from([(0, 5), (2, 3)]),
            topic: Some(topic(1)),
            phase: Phase::Before,
        }
    }

    #[test]
    fn all_partitions_must_be_read_to_their_ends() {
        let mut ends = ends();
        ends.enter(topic(1));
        // The positions; whether all is read; whether the partitions named are.
        let cases = [
            (at(1, &[]), false, true),
            (at(1, &[(0, 5)]), false, true),
            (at(1, &[(0, 5), (2, 2)]), false, false),
            (at(1, &[(0, 9), (1, 0), (2, 3)]), true, true),
        ];
        for (at, all, share) in cases {
            assert_eq!(ends.is_reached(&at), all, "{at:?}");
            assert_eq!(ends.is_share_reached(&at), share, "{at:?}");
        }
        assert!(ends.is_beyond(0, 5) && ends.is_beyond(1, 0) && !ends.is_beyond(2, 2));
        assert!(ends.is_share_reached(&at(2, &[])));
    }

    #[test]
    fn what_a_topic_was_before_belongs_to_it_and_what_it_becomes_does_not() {
        let mut ends = ends();
        // The topic; whether a late and an early offset are beyond the end, and whether that is reached.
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
