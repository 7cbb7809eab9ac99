//! Collects the evidence for the diagnosis of groups: the age of their backlog, and their stalled partitions.

mod rules;
#[cfg(test)]
mod tests;

use std::collections::HashMap;

use broker_api::{GroupCommit, GroupReport};
use model::Mode;
use sorted::SortedMap;
use tasks::join_all;

use self::rules::{DiagnosisInput, LaggingPartition};
use super::Groups;
use crate::message::survey::{StalledPartition, SurveyRequest, SurveyResponse};

impl Groups {
    /// Adds timestamps and findings to reports whose lags are already measured. Only the partitions in a report are
    /// examined, so the caller must first remove the topics that its client may not see.
    pub async fn diagnose(&self, reports: &mut [GroupReport]) {
        let outside_commits = join_all(reports.iter().map(|GroupReport { group, .. }| async {
            let seems_abandoned = group.members.is_empty()
                && group.queue.is_none()
                && group.lagging().next().is_some();
            if seems_abandoned {
                self.last_outside_commit(&group.name).await
            } else {
                None
            }
        }));
        let (timestamps, mut stalls, outside_commits) = tokio::join!(
            self.backlog_timestamps(reports),
            self.stalls(reports),
            outside_commits
        );

        for (report, outside_commit) in reports.iter_mut().zip(outside_commits) {
            let mut lagging = Vec::new();
            for position in report.group.lagging() {
                let Some(topic) = self.read.topic_of_next_record(position) else {
                    continue;
                };
                let at = (topic.partition_id(position.partition), position.offset);
                let oldest = timestamps.get(&at).copied();
                let entry = oldest.map(|time| (position.key(), time));
                report.timestamps.extend(entry);
                lagging.push(LaggingPartition {
                    position,
                    oldest,
                    is_predecessor: topic.is_closed(),
                    has_newer: self.has_records_since_change(position),
                    is_gossip: topic.mode() == Mode::Gossip,
                });
            }

            let evidence = DiagnosisInput {
                group: &report.group,
                lagging,
                stalls: stalls.remove(&report.group.name).unwrap_or_default(),
                idle_members: report.idle_members,
                outside_commit,
                now: self.node.time(),
            };
            report.diagnosis = evidence.findings();
        }
    }

    fn has_records_since_change(&self, position: &GroupCommit) -> bool {
        let current = self.topics.by_name(&position.topic);
        let first = current.and_then(|it| self.topics.span(&it, position.partition).first());
        first.is_some() && position.end > first
    }

    /// Returns the stalled partitions by group, longest stall first.
    async fn stalls(&self, reports: &[GroupReport]) -> HashMap<String, Vec<StalledPartition>> {
        let mut by_node = SortedMap::<_, Vec<String>>::new();
        for GroupReport { group, .. } in reports {
            let has_assignments = !group.members.is_empty() && group.queue.is_none();
            if has_assignments && group.lagging().next().is_some() {
                for node in self.coordinator_nodes(&group.name) {
                    by_node.entry(node).or_default().push(group.name.clone());
                }
            }
        }
        let asked = by_node.into_iter();
        let asked = asked.map(|(node, groups)| self.survey(node, SurveyRequest::Stalls { groups }));
        let mut by_group = HashMap::<_, Vec<_>>::new();
        for response in join_all(asked).await {
            let Ok(SurveyResponse::Stalls(stalls)) = response else {
                continue;
            };
            for stall in stalls {
                by_group.entry(stall.group.clone()).or_default().push(stall);
            }
        }
        by_group
    }
}
