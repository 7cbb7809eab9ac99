//! Collects the log bounds of a topic's partitions, with one request per leader.

use std::ops::Range;
use std::sync::Arc;

use broker_api::error::Outage;
use broker_api::{BrowseRequest, PartitionOutage};
use broker_partitions::topic::Topic;
use model::{Offset, PartitionIndex};
use sorted::{Order as _, SortedMap, SortedSet};

use super::selected;
use crate::{ReadService, rpc};

/// The log bounds of a topic's partitions, and the partitions that are unavailable. An origin log that has not reached this
/// node is in neither list.
#[derive(Debug, Default)]
pub(super) struct TopicBounds {
    pub(super) logs: SortedMap<PartitionIndex, LogBounds>,
    pub(super) unavailable: Vec<PartitionOutage>,
}

#[derive(Debug)]
pub(super) struct LogBounds {
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// The unused offsets between the epochs of an origin log, sorted.
    pub(super) holes: Vec<Range<Offset>>,
}

impl ReadService {
    pub(super) async fn subscribe_and_survey(
        &self,
        request: &BrowseRequest,
        topic: &Arc<Topic>,
    ) -> TopicBounds {
        let topic = self
            .with_subscription(Arc::clone(topic), request.mode)
            .await;
        self.survey(request, &topic).await
    }

    pub(super) async fn survey(&self, request: &BrowseRequest, topic: &Arc<Topic>) -> TopicBounds {
        let mut survey = TopicBounds::default();
        let mut remote = SortedSet::new();
        for index in selected(request, topic) {
            if let Some(replica) = topic.complete_replica(index) {
                let start = replica.start();
                let end = replica.stable_end();
                let end = end.min(self.topics.span(topic, index).limit());
                let holes = replica.origin.skipped.ranges().into_iter();
                let mut holes: Vec<_> = holes.map(|(from, to)| from..to).collect();
                holes.order_by(|a, b| a.start.cmp(&b.start));
                survey.logs.insert(index, LogBounds { start, end, holes });
            } else if topic.needs_leaders() {
                remote.insert(index);
            }
        }

        survey.unavailable = self.away(topic, remote.iter().copied());
        for away in &survey.unavailable {
            remote.remove(&away.partition);
        }

        let asked = remote.iter().copied().collect();
        let mut extents = rpc::visible_offsets(
            &self.remote,
            topic.id,
            asked,
            broker_api::Isolation::Committed,
        )
        .await;
        for index in remote {
            match extents.remove(&index) {
                Some(Ok((offsets, _))) => {
                    let start = offsets.start;
                    let end = offsets.end;
                    let holes = Vec::new();
                    survey.logs.insert(index, LogBounds { start, end, holes });
                }
                Some(Err(reason)) => survey.unavailable.push(PartitionOutage {
                    reason,
                    ..topic.unavailable(index, &Outage::LeaderTimeout)
                }),
                None => survey.fail(topic, index, &Outage::NoLeader),
            }
        }

        survey
    }
}

impl TopicBounds {
    pub(super) fn fail(&mut self, topic: &Topic, index: PartitionIndex, why: &Outage) {
        self.logs.remove(&index);
        self.unavailable.push(topic.unavailable(index, why));
    }
}

impl LogBounds {
    /// Returns the first offset that is not in a hole.
    pub(super) fn first(&self) -> Offset {
        let skip = |at, hole: &Range<Offset>| if hole.contains(&at) { hole.end } else { at };
        self.holes.iter().fold(self.start, skip)
    }
}
