//! Reads the timestamp of the first uncommitted record in each partition of a group.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use broker_api::GroupReport;
use broker_partitions::topic::lookup::timestamp_at;
use model::limits::BACKLOG_POSITIONS_MAX;
use model::{NodeId, Offset, PartitionId, Timestamp};
use sorted::SortedMap;
use tasks::join_all;

use super::Groups;
use crate::message::survey::{SurveyRequest, SurveyResponse};

/// The time after which a node stops reading, and leaves the remaining timestamps unknown.
const READ_TIME_MAX: Duration = Duration::from_millis(200);
/// The number of positions that are read regardless of the time, so that a busy node still reports on small groups.
const POSITIONS_MIN: usize = 64;

type Position = (PartitionId, Offset);

impl Groups {
    /// Returns the timestamp of the first uncommitted record in each lagging partition. Sends one request per node.
    pub(super) async fn backlog_timestamps(
        &self,
        reports: &[GroupReport],
    ) -> HashMap<Position, Timestamp> {
        let mut by_node = SortedMap::<NodeId, Vec<Position>>::new();
        let mut seen = HashSet::new();
        for commit in reports.iter().flat_map(|report| report.group.lagging()) {
            if seen.len() == BACKLOG_POSITIONS_MAX {
                break;
            }
            let Some(topic) = self.read.topic_of_next_record(commit) else {
                continue;
            };
            let position = (topic.partition_id(commit.partition), commit.offset);
            if seen.insert(position)
                && let Some(node) = self.source_of(&topic, commit.partition)
            {
                by_node.entry(node).or_default().push(position);
            }
        }

        let asked = by_node.into_iter().map(async |(node, positions)| {
            let request = SurveyRequest::Timestamps {
                positions: positions.clone(),
            };
            match self.survey(node, request).await {
                Ok(SurveyResponse::Timestamps(found)) => positions.into_iter().zip(found).collect(),
                _ => Vec::new(),
            }
        });

        let found = join_all(asked).await.into_iter().flatten();
        found.filter_map(|(at, time)| Some((at, time?))).collect()
    }

    pub(super) async fn local_timestamps(
        &self,
        positions: Vec<Position>,
    ) -> Vec<Option<Timestamp>> {
        let positions = positions.into_iter().take(BACKLOG_POSITIONS_MAX);
        let positions = Vec::from_iter(positions.map(|(id, at)| (self.topics.replica(id), at)));
        let node = Arc::clone(&self.node);
        let read = self.node.on_disk(move |store| {
            let until = node.now().after(READ_TIME_MAX);
            let mut found = Vec::new();
            for (replica, at) in positions {
                if found.len() >= POSITIONS_MIN && node.now() > until {
                    break;
                }
                found.push(replica.and_then(|replica| timestamp_at(store, &replica, at)));
            }
            found
        });
        read.await.unwrap_or_default()
    }
}
