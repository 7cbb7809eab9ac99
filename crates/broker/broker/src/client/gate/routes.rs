//! Routes for clients that connect to each partition's leader themselves.

use std::sync::Arc;

use broker_access::Right;
use broker_api::error::{AccessDenied, Outage, TopicError};
use broker_api::{NodeRoutes, ReplicaMove, TopicRoute};
use broker_partitions::topic;
use broker_topics::lookup::TopicLookup;
use futures_util::future::BoxFuture;
use model::{PartitionIndex, TopicId, TopicName};

use super::Client;
use crate::client::Operation::{Alter, Create, Describe, Write};
use crate::client::Resource::{Cluster, Topic};

/// The number of topics that one lookup may create. Clients ask again for the others.
const CREATIONS_PER_LOOKUP_MAX: usize = 64;

impl Client {
    /// Lists the nodes. Needs a valid login where one is required, but no right.
    pub fn node_routes(&self) -> Result<NodeRoutes, AccessDenied> {
        self.has_all_rights()?;
        Ok(self.services.topics.router().nodes())
    }

    /// Returns the routes of all topics that the caller may describe, sorted by name.
    pub fn routes(&self) -> Vec<TopicRoute> {
        let topics = self.visible_topics();
        let router = self.services.topics.router();
        topics.iter().map(|it| router.topic(it)).collect()
    }

    /// Lists the moving replicas of all topics that the caller may describe, sorted by name.
    pub fn replica_moves(&self) -> Result<Vec<(TopicName, Vec<ReplicaMove>)>, AccessDenied> {
        let topics = &self.authorize(Describe, Cluster)?.topics;
        let visible = self.visible_topics();
        let router = topics.router();
        let moves = visible.iter().map(|it| (it.name.clone(), router.moves(it)));
        Ok(moves.filter(|(_, moves)| !moves.is_empty()).collect())
    }

    /// Transfers partitions to their preferred leaders where those are in sync, and returns the topic's route
    /// afterwards.
    #[inline]
    pub fn elect_preferred_leaders<'a>(
        &'a self,
        name: &'a TopicName,
        partitions: &'a [PartitionIndex],
    ) -> BoxFuture<'a, Result<TopicRoute, TopicError>> {
        Box::pin(async move {
            let services = self.authorize(Alter, Cluster)?;
            self.check_hub()?;
            let topic = services.topics.find_topic(name).await?;
            services
                .replication
                .elect_preferred(&topic, partitions)
                .await;
            services.topics.refresh().await?;
            Ok(services.topics.router().topic(&topic))
        })
    }

    /// Returns a topic's route from this node's local state.
    pub fn route(&self, name: &TopicName) -> Result<TopicRoute, TopicError> {
        let topics = &self.authorize(Describe, Topic(name))?.topics;
        Ok(topics.router().topic(&topics.topic(name)?))
    }

    /// Returns the route of the topic with this [`TopicRoute::id`], or `None` if this node knows no such topic.
    pub fn route_by_id(&self, id: TopicId) -> Result<Option<TopicRoute>, TopicError> {
        let chain = self.services.topics.chain_by_id(id);
        let route = chain.map(|it| self.route(&it.current().name)).transpose()?;
        // The name may have passed to another topic between the two lookups.
        Ok(route.filter(|it| it.id == id))
    }

    /// Returns the routes of topics, in the order of `names`. Asks the cluster once before it reports a topic as
    /// unknown. With `may_create`, creates missing topics as a publish would.
    pub fn find_routes<'a>(
        &'a self,
        names: &'a [TopicName],
        may_create: bool,
    ) -> BoxFuture<'a, Vec<Result<TopicRoute, TopicError>>> {
        Box::pin(async move {
            let mut lookup = AutoCreateLookup {
                client: self,
                creations_left: may_create.then_some(CREATIONS_PER_LOOKUP_MAX),
                existing: TopicLookup::default(),
            };
            let mut found = Vec::with_capacity(names.len());
            for name in names {
                found.push(lookup.find(name).await);
            }
            let router = self.services.topics.router();
            let routed = found.into_iter().map(|it| Ok(router.topic(&it?)));
            routed.collect()
        })
    }
}

struct AutoCreateLookup<'a> {
    client: &'a Client,
    creations_left: Option<usize>,
    existing: TopicLookup,
}

impl AutoCreateLookup<'_> {
    async fn find(&mut self, name: &TopicName) -> Result<Arc<topic::Topic>, TopicError> {
        let client = self.client;
        let topics = &client.authorize(Describe, Topic(name))?.topics;
        if let Some(topic) = topics.by_name(name) {
            return Ok(topic);
        }
        let right = match [Write, Create].map(|it| client.may(it, Topic(name))) {
            [_, true] => Some(Right::To(Create, Topic(name))),
            [true, _] => Some(Right::ToCreateByPublishing(name)),
            _ => None,
        };
        if let (Some(right), Some(left)) = (right, &mut self.creations_left)
            && topics.would_create(name)
        {
            let postponed = TopicError::Unavailable(Outage::CatalogBehind);
            *left = left.checked_sub(1).ok_or(postponed)?;
            let created = topics.topic_to_publish(name, client.permit(right)).await;
            if matches!(created, Err(TopicError::Unavailable(_))) {
                // Create no further topics in this lookup, because each attempt would wait for the same timeout.
                *left = 0;
            }
            return created;
        }
        self.existing.find(topics, name).await
    }
}
