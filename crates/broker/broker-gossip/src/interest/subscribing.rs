//! Subscribes nodes to topics by name, so a subscription does not depend on the topic's existence or mode.
//!
//! A node records its subscriptions in its profile. If the node cannot be reached, the node that accepted the request
//! holds the subscription as pending and delivers it later.

use broker_api::error::{InvalidSetting, TopicError};
use broker_nodes::directory::NodeProfile;
use broker_nodes::directory::rpc::PROFILE_TIMEOUT;
use broker_remote::unexpected;
use broker_topics::internal::SUBSCRIPTIONS_ID;
use model::{NodeId, TopicId, TopicName};
use sorted::SortedMap;

use super::not_known_yet;
use crate::Gossip;
use crate::rpc::{Request, Response};

impl Gossip {
    /// Subscribes a node to topics, or unsubscribes it. Returns once the change is on disk.
    pub async fn subscribe_node(
        &self,
        topics: &[TopicName],
        node: NodeId,
        is_on: bool,
    ) -> Result<(), TopicError> {
        for topic in topics.iter().filter(|it| !self.topics.would_create(it)) {
            if is_on || !self.is_listed_subscriber(node, topic) {
                self.topics.find_topic(topic).await?;
            }
        }
        if self.node.catalog().node(node).is_none() {
            let unknown = Box::new(self.directory.names().unknown(&node.to_string()));
            return Err(TopicError::Setting(InvalidSetting::UnknownNode(unknown)));
        }
        let was_pending = !is_on && self.cancel_pending(topics, node).await?;
        if node == self.node.id() {
            return self.change_subscriptions(node, topics, is_on).await;
        }
        match self.change_remotely(node, node, topics, is_on).await {
            Err(TopicError::Unavailable(_)) if is_on => {
                self.change_subscriptions(node, topics, true).await
            }
            Err(TopicError::Unavailable(_)) if self.is_settled(node, topics, was_pending) => Ok(()),
            outcome => outcome,
        }
    }

    pub async fn change_subscriptions(
        &self,
        node: NodeId,
        topics: &[TopicName],
        is_on: bool,
    ) -> Result<(), TopicError> {
        self.node.registration.check_not_replaced()?;
        if node == self.node.id() {
            self.change_own(topics, is_on).await?;
        } else {
            let _lock = self.interests.delivery_lock.lock().await;
            self.change_pending(node, topics, is_on).await?;
        }
        self.directory.until_shared().await;
        Ok(())
    }

    pub fn has_subscription(&self, topic: &TopicName) -> bool {
        let id = self.directory.own().subscriptions.get(topic).copied();
        id.is_some_and(|id| !self.is_deleted(id))
    }

    /// Records the ids of subscribed topics that were created, and ends the subscriptions to deleted ones.
    pub(super) async fn track_topics(&self) {
        let is_outdated = |(topic, id): (&TopicName, &Option<TopicId>)| match id {
            Some(_) => self.is_deleted(*id),
            None => self.id_of(topic).is_some(),
        };
        if !self.directory.own().subscriptions.iter().any(is_outdated) {
            return;
        }
        let update = self.directory.update(|own| {
            own.subscriptions.retain(|topic, id| {
                *id = id.or_else(|| self.id_of(topic));
                !self.is_deleted(*id)
            });
        });
        if let Err(error) = update.await {
            tracing::debug!(%error, "could not update this node's subscriptions; retrying");
        }
    }

    /// Delivers pending subscriptions to their nodes, and drops those of removed nodes.
    pub(super) async fn deliver_pending(&self) {
        let _lock = self.interests.delivery_lock.lock().await;
        let mut by_node = SortedMap::<NodeId, Vec<TopicName>>::new();
        for (node, topic) in &self.directory.own().pending {
            by_node.entry(*node).or_default().push(topic.clone());
        }
        for (node, topics) in by_node {
            let delivered = async {
                if !self.node.catalog().is_removed(node) {
                    self.change_remotely(node, node, &topics, true).await?;
                }
                self.change_pending(node, &topics, false).await
            };
            if let Err(error) = delivered.await {
                tracing::debug!(%node, %error, "subscriptions are still pending");
            }
        }
    }

    async fn change_own(&self, topics: &[TopicName], is_on: bool) -> Result<(), TopicError> {
        if is_on && self.node.cluster.has_majority() {
            // A stale catalog could bind the subscription to the id of a topic that was just deleted.
            let _ = self.topics.refresh().await;
        }

        let log = self.topics.gossip_by_id(SUBSCRIPTIONS_ID);
        if let Some(log) = &log
            && !self.restore_subscriptions(log).await
        {
            return Err(not_known_yet());
        }

        let update = self.directory.update(|own| {
            for topic in topics {
                if is_on {
                    own.subscriptions.insert(topic.clone(), self.id_of(topic))
                } else {
                    own.subscriptions.remove(topic)
                };
            }
        });
        update.await?;
        self.interests.changed.notify_one();

        let gossiped = topics
            .iter()
            .filter_map(|it| self.topics.gossip_by_name(it));
        for topic in gossiped.filter(|topic| !is_on && topic.waiters.is_empty()) {
            topic.gossip.demand.end();
        }

        let Some(log) = log else {
            return Ok(());
        };
        let written = self
            .announce_subscriptions(&log, self.interests.is_handed_off())
            .await;
        // The profile already has the change, so a failed write to `__subscriptions` is an error only when
        // unsubscribing. A restart would then restore the old subscription from that log.
        if is_on { Ok(()) } else { written }
    }

    async fn change_pending(
        &self,
        node: NodeId,
        topics: &[TopicName],
        is_on: bool,
    ) -> Result<(), TopicError> {
        let change = |own: &mut NodeProfile| {
            for entry in topics.iter().map(|topic| (node, topic.clone())) {
                if is_on {
                    own.pending.insert(entry)
                } else {
                    own.pending.remove(&entry)
                };
            }
        };
        self.directory.update(change).await
    }

    /// Cancels these subscriptions on every node that holds them as pending. Returns whether there was such a node.
    async fn cancel_pending(&self, topics: &[TopicName], node: NodeId) -> Result<bool, TopicError> {
        let mut holders = self.directory.registered();
        holders.retain(|it| {
            topics
                .iter()
                .any(|topic| it.pending.contains(&(node, topic.clone())))
        });
        for holder in holders.iter().map(|profile| profile.node) {
            if holder == self.node.id() {
                self.change_subscriptions(node, topics, false).await?;
            } else {
                self.change_remotely(holder, node, topics, false).await?;
            }
        }
        Ok(!holders.is_empty())
    }

    async fn change_remotely(
        &self,
        to: NodeId,
        node: NodeId,
        topics: &[TopicName],
        is_on: bool,
    ) -> Result<(), TopicError> {
        let request = Request::ChangeSubscriptions {
            node,
            topics: topics.to_vec(),
            is_on,
        };
        let profile = match self.remote.request(to, 0, request, PROFILE_TIMEOUT).await {
            Ok(Response::Profile(outcome)) => outcome.map_err(TopicError::TooMany)?,
            other => return Err(TopicError::Unavailable(unexpected(to, other))),
        };
        // Store the returned profile, so that local listings show the change at once. A failure is harmless.
        if profile.node == to {
            let _ = self.directory.receive(vec![profile]).await;
        }
        Ok(())
    }

    /// Returns true if the node is known not to subscribe to these topics, so unsubscribing need not reach it.
    fn is_settled(&self, node: NodeId, topics: &[TopicName], was_pending: bool) -> bool {
        topics.iter().all(|topic| {
            let may_be_subscribed = !was_pending && self.id_of(topic).is_some();
            !may_be_subscribed && !self.is_listed_subscriber(node, topic)
        })
    }

    fn is_listed_subscriber(&self, node: NodeId, topic: &TopicName) -> bool {
        self.directory.registered().iter().any(|profile| {
            profile.node == node && profile.subscriptions.contains_key(topic)
                || profile.pending.contains(&(node, topic.clone()))
        })
    }

    /// Returns the id of a topic, or `None` if the topic does not exist or is provisional (created without a majority).
    ///
    /// A provisional topic loses its id if it is merged into another topic of the same name. A subscription that was
    /// bound to that id would then end.
    fn id_of(&self, topic: &TopicName) -> Option<TopicId> {
        let id = self.topics.by_name(topic)?.id;
        self.node.cluster.catalog().is_id_used(id).then_some(id)
    }

    pub(super) fn is_deleted(&self, topic: Option<TopicId>) -> bool {
        topic.is_some_and(|id| self.node.catalog().is_deleted(id))
    }
}
