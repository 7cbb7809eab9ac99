//! The only way from a client to the services, and the few facts that need no right.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use model::{Mode, NodeId, Timestamp};
use seglog::Health;
use wire::cursor::Cursor;

use super::{Caller, Operation, Policy, Resource};
use crate::api::{GroupList, TopicDescription, TopicSubscribers};
use crate::error::Denied;
use crate::services::Services;

/// The broker as one caller may use it. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Client {
    services: Arc<Services>,
    policy: Arc<dyn Policy>,
    caller: Caller,
}

/// What a health check needs to know.
#[derive(Debug, Clone)]
pub struct Readiness {
    /// Whether the store takes appends.
    pub health: Health,
    /// See [`NodeStatus::waits_for`](crate::NodeStatus::waits_for).
    pub waits_for: Option<String>,
    /// Whether a majority of the voters answers this node.
    pub has_majority: bool,
}

impl Client {
    pub(crate) fn new(services: Arc<Services>, policy: Arc<dyn Policy>) -> Self {
        Self {
            services,
            policy,
            caller: Caller::default(),
        }
    }

    /// A client for another caller, under the same policy.
    #[must_use]
    pub fn for_caller(&self, caller: Caller) -> Self {
        Self {
            caller,
            ..Self::new(Arc::clone(&self.services), Arc::clone(&self.policy))
        }
    }

    /// Who this client acts for.
    pub const fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Checks the right for something that a door does without the broker.
    pub fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        self.authorize(operation, resource).map(drop)
    }

    /// The services, if the caller may do this.
    pub(super) fn authorize(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<&Arc<Services>, Denied> {
        let principal = &self.caller.principal;
        match self.policy.allows(principal, operation, resource) {
            true => Ok(&self.services),
            false => Err(Denied(format!(
                "{principal} may not {operation} {resource}"
            ))),
        }
    }

    /// Drops the entries of a list that the caller may not describe.
    fn visible<T>(&self, mut all: Vec<T>, resource: fn(&T) -> Resource<'_>) -> Vec<T> {
        all.retain(|it| self.check(Operation::Describe, resource(it)).is_ok());
        all
    }
}

/// Lists are never refused. They leave out what the caller may not describe.
impl Client {
    /// The topics of users, by name, as far as this node knows them.
    pub fn topics(&self) -> Vec<TopicDescription> {
        let topics = self.visible(self.services.topics.all(), |it| Resource::Topic(&it.name));
        topics
            .iter()
            .map(|it| self.services.topics.described(it))
            .collect()
    }

    /// The same, with what the leaders of their partitions hold.
    pub fn topics_detailed(&self) -> BoxFuture<'_, Vec<TopicDescription>> {
        Box::pin(async {
            let topics = self.services.admin.topics_detailed().await;
            self.visible(topics, |it| Resource::Topic(&it.name))
        })
    }

    /// The gossiped topics and the nodes that keep them, by name.
    pub fn subscribers(&self) -> Vec<TopicSubscribers> {
        self.visible(self.services.gossip.subscribers(), |it| {
            Resource::Topic(&it.topic)
        })
    }

    /// The groups, and the coordinators whose groups are missing.
    pub fn groups(&self) -> BoxFuture<'_, GroupList> {
        Box::pin(async {
            let mut list = self.services.groups.all_groups().await;
            list.groups = self.visible(list.groups, |it| Resource::Group(&it.name));
            list
        })
    }
}

/// What every caller may know.
impl Client {
    /// The time that a record would get now.
    pub fn now(&self) -> Timestamp {
        self.services.node.time()
    }

    /// The id of this node.
    pub fn node(&self) -> NodeId {
        self.services.node.id()
    }

    /// The mode of a new topic, unless set.
    pub fn default_mode(&self) -> Mode {
        self.services.node.options.default_mode
    }

    /// Where clients reach the nodes that have announced an address.
    pub fn addresses(&self) -> BTreeMap<NodeId, String> {
        let nodes = self.services.node.cluster.overview().nodes.into_iter();
        let all = nodes.map(|node| (node.id, node.registered.addresses.http.clone()));
        all.filter(|(_, address)| !address.is_empty()).collect()
    }

    /// Whether the node can serve clients.
    pub fn readiness(&self) -> Readiness {
        let node = &self.services.node;
        Readiness {
            health: node.health(),
            waits_for: node.registration.waits_for(),
            has_majority: node.cluster.overview().has_majority,
        }
    }

    /// Whether the topic of a cursor exists. It may have another name by now, after a change of its mode.
    pub fn has_topic(&self, cursor: &Cursor) -> bool {
        !self.services.topics.is_of_none(cursor)
    }
}
