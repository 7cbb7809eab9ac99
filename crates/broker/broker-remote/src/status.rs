//! Queries other nodes about their disks, clocks and clients.

use std::time::Duration;

use broker_api::{NodeHealth, Publisher};
use model::{NodeId, Offset, PartitionId, Timestamp, TopicId};

use super::message::groups::Visit;
use super::message::{RequestKind, Response};
use super::version::{VERSION_OF_AGES, VERSION_OF_PUBLISHERS};
use super::{Remote, unexpected};

/// A node that takes longer is skipped.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// A slower response would be too imprecise to use.
const TIME_TIMEOUT: Duration = Duration::from_secs(2);

impl Remote {
    /// Exchanges health with a node. Returns `None` if its release does not support the request.
    pub async fn exchange_health(
        &self,
        node: NodeId,
        health: NodeHealth,
    ) -> Result<Option<NodeHealth>, String> {
        match self
            .request_raw(node, 0, RequestKind::Health(health), QUERY_TIMEOUT)
            .await
        {
            Ok(Response::Health(health)) => Ok(Some(health)),
            Ok(Response::Refused(_)) => Ok(None),
            other => Err(unexpected(node, other).to_string()),
        }
    }

    pub async fn time(&self, node: NodeId) -> Option<Timestamp> {
        match self
            .request_raw(node, 0, RequestKind::Time, TIME_TIMEOUT)
            .await
        {
            Ok(Response::Time(time)) => Some(time),
            _ => None,
        }
    }

    /// Returns, for each log on a node, pairs of an offset and the minimum age of all records before it.
    pub async fn ages(
        &self,
        node: NodeId,
        logs: Vec<PartitionId>,
    ) -> Result<Vec<Vec<(Offset, Duration)>>, String> {
        let supported = self.understands(node, VERSION_OF_AGES).await;
        supported.map_err(|why| why.to_string())?;
        match self
            .request(node, 0, RequestKind::Ages { logs }, TIME_TIMEOUT)
            .await
        {
            Ok(Response::Ages(ages)) => Ok(ages),
            other => Err(unexpected(node, other).to_string()),
        }
    }

    /// Returns the consumers of a group that have connected to a node. Empty if the node does not respond or support
    /// the request.
    pub async fn visits(&self, node: NodeId, group: &str) -> Vec<Visit> {
        let group = group.to_owned();
        match self
            .request(node, 0, RequestKind::Visits { group }, QUERY_TIMEOUT)
            .await
        {
            Ok(Response::Visits(visits)) => visits,
            _ => Vec::new(),
        }
    }

    /// Returns a topic's recent publishers on a node. Empty if the node does not respond or support the request.
    pub async fn publishers(&self, node: NodeId, topic: TopicId) -> Vec<Publisher> {
        if self.understands(node, VERSION_OF_PUBLISHERS).await.is_err() {
            return Vec::new();
        }
        match self
            .request(node, 0, RequestKind::Publishers { topic }, QUERY_TIMEOUT)
            .await
        {
            Ok(Response::Publishers(publishers)) => publishers,
            _ => Vec::new(),
        }
    }
}
