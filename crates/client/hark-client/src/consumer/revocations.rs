//! Detects the partitions that a rebalance has revoked from this member.
//!
//! A response's cursor lists the member's own partitions, plus revoked ones in which the poll's `after` has uncommitted
//! records. The assignment distinguishes them, but it omits the partitions of a topic that has a successor. So the
//! assignment is consulted only once per generation: a partition that is dropped by mistake is simply fetched again.

use std::collections::BTreeSet;

use http_api::PollAnswer;
use model::{PartitionIndex, TopicName};

use wire::cursor::Cursor;

use super::membership::parse_cursor;
use crate::CallError;

/// The revoked partitions that still appear in poll responses.
#[derive(Debug, Default)]
pub struct Revocations {
    /// Whether the member never commits. The coordinator then holds no revoked partitions for it.
    never_commits: bool,
    generation: Option<u32>,
    revoked: BTreeSet<PartitionIndex>,
}

impl Revocations {
    /// Creates the state of a member that has not polled yet.
    pub fn new(never_commits: bool) -> Self {
        Self {
            never_commits,
            ..Self::default()
        }
    }

    /// Returns the response's cursor without the revoked partitions. `after` is the cursor that the poll has sent.
    pub fn owned(
        &mut self,
        topic: &TopicName,
        answer: &PollAnswer<'_>,
        after: Option<&Cursor>,
    ) -> Result<Cursor, CallError> {
        let places = parse_cursor(&answer.cursor)?;
        if self.never_commits {
            return Ok(places);
        }
        let positions = || places.positions().iter().copied();
        if std::mem::replace(&mut self.generation, answer.generation) != answer.generation {
            self.revoked = positions().map(|(index, _)| index).collect();
            let assignment = answer.assignment.as_ref();
            let assigned = assignment.and_then(|it| it.get(topic.as_str()));
            for index in assigned.into_iter().flatten() {
                self.revoked.remove(&PartitionIndex(*index));
            }
        }
        // For a revoked partition, the coordinator only echoes the requested position.
        let after = after.filter(|after| after.topic() == places.topic());
        self.revoked.retain(|index| {
            let asked = after.and_then(|after| after.position(*index));
            asked.is_some() && asked == places.position(*index)
        });
        let owned = positions().filter(|(index, _)| !self.revoked.contains(index));
        Ok(Cursor::new(places.topic(), owned))
    }
}

#[cfg(test)]
mod tests {
    use model::{Offset, TopicId};

    use super::*;

    type Positions = &'static [(u32, u64)];

    fn at(positions: Positions) -> Cursor {
        let place = |&(index, next)| (PartitionIndex(index), Offset::new(next).unwrap());
        Cursor::new(TopicId::from_bytes([7; 16]), positions.iter().map(place))
    }

    #[test]
    fn a_partition_is_revoked_while_answers_only_echo_its_position() {
        // Columns: the generation, the poll's `after`, the response's cursor, the result. Partition 0 is always
        // assigned.
        let steps: [(u32, Positions, Positions, Positions); 6] = [
            (1, &[], &[(0, 5), (1, 5)], &[(0, 5), (1, 5)]),
            (1, &[(0, 5), (1, 5)], &[(0, 5), (1, 5)], &[(0, 5), (1, 5)]),
            (2, &[(0, 5), (1, 5)], &[(0, 5), (1, 5)], &[(0, 5)]),
            (2, &[(0, 5), (1, 2)], &[(0, 6), (1, 2)], &[(0, 6)]),
            (2, &[(0, 6), (1, 2)], &[(0, 6), (1, 5)], &[(0, 6), (1, 5)]),
            (3, &[(0, 6), (1, 5)], &[(0, 6)], &[(0, 6)]),
        ];
        let (mut revocations, topic) = (Revocations::default(), "t".parse().unwrap());
        for (generation, after, cursor, expected) in steps {
            let answer = PollAnswer {
                records: Vec::new(),
                gaps: Vec::new(),
                unavailable: Vec::new(),
                cursor: at(cursor).encode(),
                generation: Some(generation),
                assignment: Some([("t".to_owned(), vec![0])].into()),
            };
            let owned = revocations.owned(&topic, &answer, Some(&at(after)));
            assert_eq!(owned, Ok(at(expected)), "{generation} {after:?}");
        }
    }
}
