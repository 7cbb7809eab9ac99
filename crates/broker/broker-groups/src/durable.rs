//! Stores a group's durable subscriptions, so that consumption-based retention keeps records for the group even in
//! topics that it has not polled yet.

use broker_api::error::GroupError;
use broker_remote::version::VERSION_OF_DURABLE_SUBSCRIPTIONS;
use groups::{DurableSubscription, Request};
use model::TopicName;

use super::Groups;
use super::coordinator::Coordinator;
use super::error::stopping;
use super::slot::ConsumerSlot;
use crate::message::multi_topic::Patterns;

impl Groups {
    /// Returns false during an upgrade, while the coordinator may not support requests with patterns.
    pub(super) fn may_send_patterns(&self) -> bool {
        let catalog = self.node.catalog();
        let mut older = catalog.nodes_older_than(VERSION_OF_DURABLE_SUBSCRIPTIONS);
        older.all(|node| node.is_edge())
    }

    /// Stores durable subscriptions for a member's group: one for each pattern, and one for each name that no pattern
    /// covers and whose topic is missing or uses consumption-based retention. Writes only the subscriptions that are
    /// new.
    pub(super) async fn subscribe_durably(
        &self,
        coordinator: &Coordinator,
        slot: &ConsumerSlot,
        names: &[TopicName],
        patterns: Option<&Patterns>,
    ) -> Result<(), GroupError> {
        let mut subscriptions = Vec::new();
        if let Some(Patterns { set, reader }) = patterns {
            subscriptions.extend(set.patterns().iter().map(|it| DurableSubscription {
                selector: it.clone(),
                excluded: set.excluded().to_vec(),
                reader: reader.clone(),
            }));
        }
        for name in names {
            let is_covered = patterns.is_some_and(|it| it.set.matches(name));
            let topic = self.topics.by_name(name);
            if !is_covered && topic.is_none_or(|it| self.keeps_records_for_groups(&it)) {
                subscriptions.push(DurableSubscription::to_name(name.clone()));
            }
        }
        if subscriptions.is_empty() {
            return Ok(());
        }
        let commits = subscriptions.iter().map(DurableSubscription::to_commit);
        let stored = coordinator.call_commit(Request::Begin, &slot.group, None, commits.collect());
        let stored = stored.await.ok_or_else(stopping)?;
        stored.map(drop).map_err(|error| slot.refused(&error))
    }
}
