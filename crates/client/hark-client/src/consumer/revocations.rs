//! Detects the partitions that a rebalance has revoked from this member.
//!
//! The cursor of a poll response lists the member's own partitions. It also lists revoked partitions in which the
//! member has fetched records that are not committed yet. The response's assignment tells the two kinds apart, with one
//! exception: after a topic has changed its mode or partition count, the assignment omits its old partitions, although
//! the member must still finish them. So the assignment is consulted only once per generation, and a partition that is
//! dropped by mistake is simply fetched again.

use model::PartitionId;
use sorted::SortedSet;

use super::{Positions, Topics};

/// The revoked partitions that still appear in poll responses.
#[derive(Debug, Default)]
pub struct Revocations {
    /// Whether the member never commits. Its revoked partitions then go to their new owners at once, and do not appear
    /// in its responses.
    never_commits: bool,
    generation: Option<u32>,
    revoked: SortedSet<PartitionId>,
}

impl Revocations {
    /// Creates the state of a member that has not polled yet.
    pub fn new(never_commits: bool) -> Self {
        Self {
            never_commits,
            ..Self::default()
        }
    }

    /// Returns a response's positions without the revoked partitions. `after` is the position that the poll has sent.
    pub fn owned(
        &mut self,
        response: &Topics,
        generation: Option<u32>,
        after: Option<&Positions>,
    ) -> Positions {
        let mut positions = response.positions();
        if self.never_commits {
            return positions;
        }
        if std::mem::replace(&mut self.generation, generation) != generation {
            self.revoked = positions.partitions();
            self.revoked.retain(|id| !response.is_assigned(*id));
        }
        // For a revoked partition, the coordinator only echoes the requested position. Any other partition is not
        // revoked.
        self.revoked.retain(|id| {
            let asked = after.and_then(|after| after.get(*id));
            asked.is_some() && asked == positions.get(*id)
        });
        positions.retain(|id| !self.revoked.contains(&id));
        positions
    }
}

#[cfg(test)]
mod tests {
    use http_api::PollAnswer;
    use model::{Offset, PartitionIndex, TopicId};
    use serde_json::json;

    use super::*;
    use crate::consumer::Selection;

    const TOPIC: TopicId = TopicId::from_bytes([7; 16]);

    type Offsets = &'static [(u32, u64)];

    fn at(offsets: Offsets) -> Positions {
        let position = |&(index, next)| {
            let topic = TOPIC;
            let index = PartitionIndex(index);
            (PartitionId { topic, index }, Offset::new(next).unwrap())
        };
        offsets.iter().map(position).collect()
    }

    #[test]
    fn a_partition_is_revoked_while_answers_only_echo_its_position() {
        // Columns: the generation, the poll's `after`, the response's cursor, the result. Partition 0 is always
        // assigned.
        let steps: [(u32, Offsets, Offsets, Offsets); 6] = [
            (1, &[], &[(0, 5), (1, 5)], &[(0, 5), (1, 5)]),
            (1, &[(0, 5), (1, 5)], &[(0, 5), (1, 5)], &[(0, 5), (1, 5)]),
            (2, &[(0, 5), (1, 5)], &[(0, 5), (1, 5)], &[(0, 5)]),
            (2, &[(0, 5), (1, 2)], &[(0, 6), (1, 2)], &[(0, 6)]),
            (2, &[(0, 6), (1, 2)], &[(0, 6), (1, 5)], &[(0, 6), (1, 5)]),
            (3, &[(0, 6), (1, 5)], &[(0, 6)], &[(0, 6)]),
        ];
        let mut revocations = Revocations::default();
        let topic = Selection::One("t".parse().unwrap());
        for (generation, after, cursor, expected) in steps {
            let cursor = at(cursor).of_topic(TOPIC).encode();
            let answer = json!({"records": [], "cursor": cursor, "generation": generation, "assignment": {"t": [0]}});
            let answer: PollAnswer<'_> = serde_json::from_value(answer).unwrap();
            let topics = Topics::parse(&topic, &answer).unwrap();
            let owned = revocations.owned(&topics, answer.generation, Some(&at(after)));
            assert_eq!(owned, at(expected), "{generation} {after:?}");
        }
    }
}
