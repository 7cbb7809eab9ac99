//! Finds the offsets up to which all groups and queues have consumed a topic.

use broker_api::{GroupCommit, GroupDescription};
use broker_partitions::topic::Topic;
use broker_topics::chain::Chain;
use catalog::RETENTION_POLICY;
use groups::GroupName;
use model::{Offset, PartitionIndex, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};
use tasks::join_all;

use super::coordinator::Coordinator;
use super::{GROUPS, Groups};
use crate::message::survey::{ConsumptionProgress, SurveyRequest, SurveyResponse};

impl Groups {
    /// Asks every coordinator for its progress in these topics. Returns `None` unless all have answered, because the
    /// slowest group may be at any of them.
    pub async fn consumption(&self, topics: &[TopicId]) -> Option<Vec<ConsumptionProgress>> {
        let (others, _) = self.other_coordinators();
        let count = GROUPS.states(&self.node.catalog()).len();
        let mut unanswered = SortedSet::from_iter((0..).map(PartitionIndex).take(count));
        let nodes = others.into_iter().chain([self.node.id()]);
        let asked = nodes.map(|node| {
            let topics = topics.to_vec();
            self.survey(node, SurveyRequest::Consumption { topics })
        });

        let mut all = vec![ConsumptionProgress::default(); topics.len()];
        for response in join_all(asked).await {
            let Ok(SurveyResponse::Consumption {
                coordinators,
                topics,
            }) = response
            else {
                return None;
            };
            if topics.len() != all.len() {
                return None;
            }

            unanswered.retain(|index| !coordinators.contains(index));
            all.iter_mut()
                .zip(topics)
                .for_each(|(all, part)| all.add(part));
        }

        unanswered.is_empty().then_some(all)
    }

    pub(super) async fn local_consumption(&self, topics: &[TopicId]) -> SurveyResponse {
        let mut chains = SortedMap::new();
        let mut found = SortedMap::new();
        for id in topics {
            if let Some(topic) = self.topics.by_id(*id).filter(|it| !it.is_closed()) {
                chains.insert(*id, self.topics.chain(&topic));
                found.insert(*id, ConsumptionProgress::default());
            }
        }

        let mut coordinators = Vec::new();
        for index in self.coordinators.led_partitions() {
            if let Some(coordinator) = self.coordinators.get(index) {
                self.add_groups(&coordinator, &chains, &mut found);
                let stored = coordinator.queues.add_consumption(&chains, &mut found);
                if stored.await.is_ok() {
                    coordinators.push(index);
                }
            }
        }

        // On this node, a topic that was not found is unknown or has been replaced by a successor, so its readers are
        // unknown. Report that nothing is finished.
        let unknown = || ConsumptionProgress {
            finished: Some(Vec::new()),
            is_failed_topic: false,
        };
        let topics = topics
            .iter()
            .map(|id| found.remove(id).unwrap_or_else(unknown));
        SurveyResponse::Consumption {
            coordinators,
            topics: topics.collect(),
        }
    }

    fn add_groups(
        &self,
        coordinator: &Coordinator,
        chains: &SortedMap<TopicId, Chain>,
        found: &mut SortedMap<TopicId, ConsumptionProgress>,
    ) {
        let wanted = chains
            .iter()
            .map(|(id, it)| (*id, it.current().name.clone()));
        let wanted = SortedMap::from_iter(wanted);
        let may_read = |user: &str, topic: &_| self.access.rules_allow_reading(user, topic);
        let readers = coordinator.with_machine(|it| it.readers_of(&wanted, &may_read));
        for (group, topic) in readers {
            let Some(chain) = chains.get(&topic) else {
                continue;
            };
            let Some(consumption) = found.get_mut(&topic) else {
                continue;
            };
            let commits = coordinator.commits(&group, Some(chain.log_ids()));
            let passed = Vec::from_iter(chain.with_commits(&commits).ends_of_passed());
            let positions = self.positions_of(commits).into_iter();
            consumption.add_reader(positions.map(|it| (it.partition, it.offset)).chain(passed));
        }
    }

    /// Drops the records of a topic from the caches of this node's queues, so that the queues do not deliver deleted
    /// records.
    pub fn drop_cached_records(&self, topic: &TopicName) {
        for coordinator in self.coordinators.all() {
            coordinator.queues.drop_cached_records(topic);
        }
    }

    /// Returns true if the topic uses consumption-based retention. A group's first poll must then commit its start
    /// offsets, so that the topic keeps records for the group even after its members are gone.
    pub(super) fn keeps_records_for_groups(&self, link: &Topic) -> bool {
        let catalog = self.node.catalog();
        catalog.deletes_consumed(catalog.newest(link.id))
    }

    /// Keeps groups from expiring while a topic holds records for them.
    pub fn keep_awaited_groups(&self) {
        let topics = self.waiting_topics();
        for coordinator in self.coordinators.all() {
            coordinator.with_machine(|it| it.set_waiting_topics(topics.clone()));
        }
    }

    pub(super) fn waiting_topics(&self) -> SortedMap<TopicId, TopicName> {
        let catalog = self.node.catalog();
        let named = |id| Some((id, catalog.topic_by_id(id)?.name.clone()));
        SortedMap::from_iter(catalog.topics_with(RETENTION_POLICY).filter_map(named))
    }

    /// Adds the topics that retain records for the group, but that its description does not list yet. Each is listed
    /// with a commit at offset 0.
    pub(super) fn add_waiting_topics(
        &self,
        coordinator: &Coordinator,
        name: &GroupName,
        group: &mut GroupDescription,
    ) {
        let may_read = |user: &str, topic: &_| self.access.rules_allow_reading(user, topic);
        let mut waiting = coordinator.with_machine(|it| it.topics_waiting_for(name, &may_read));
        if !waiting.is_empty() {
            let known = group.topics();
            waiting.retain(|it| !known.contains(it));
            let start = |topic| GroupCommit::new(topic, PartitionIndex(0), Offset::ZERO);
            group.commits.extend(waiting.into_iter().map(start));
        }
    }
}
