//! Builds the request that a share session sends to its group's coordinator.

use std::time::Duration;

use broker::{AssignedTopic, Lease, ShareFetch, ShareFetchTopic, Verdict};
use model::TopicId;
use sorted::SortedMap;

use super::session::{Ack, AckKind, SharePartition, ShareSession, partitions_of};

/// The parameters of a call to the coordinator, which are also needed to interpret its response.
pub(super) struct CoordinatorCall {
    pub(super) topics: Vec<(AssignedTopic, Vec<Ack>)>,
    pub(super) max_records: usize,
    pub(super) max_with_batch: usize,
    pub(super) max_bytes: usize,
    pub(super) wait: Duration,
    /// False if the request only acknowledges.
    pub(super) is_fetching: bool,
}

impl CoordinatorCall {
    pub(super) fn request(&self, session: &ShareSession) -> ShareFetch {
        let topics = self.topics.iter().map(|(topic, acks)| {
            let indexes = self.fetched(session, topic.id).map(|(_, index)| index);
            ShareFetchTopic {
                name: topic.name.clone(),
                partitions: indexes.filter(|it| it.0 < topic.partitions).collect(),
                answers: answers(acks),
            }
        });
        ShareFetch {
            group: session.group.clone(),
            member: session.member.clone(),
            topics: topics.collect(),
            max_records: self.max_records,
            max_with_batch: self.max_with_batch,
            max_bytes: self.max_bytes,
            wait: self.wait,
        }
    }

    /// Returns the partitions of a topic from which the member wants records.
    pub(super) fn fetched(
        &self,
        session: &ShareSession,
        topic: TopicId,
    ) -> impl Iterator<Item = SharePartition> {
        let all = partitions_of(topic);
        session
            .partitions
            .range(all)
            .copied()
            .take_while(|_| self.is_fetching)
    }
}

fn answers(acks: &[Ack]) -> Vec<(Verdict, Vec<Lease>)> {
    let mut by_kind = SortedMap::<AckKind, Vec<Lease>>::new();
    for ack in acks {
        by_kind.entry(ack.kind).or_default().extend(ack.leases());
    }
    let answers = by_kind.into_iter();
    answers
        .map(|(kind, leases)| (kind.verdict(), leases))
        .collect()
}
