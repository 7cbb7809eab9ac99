//! Asks other nodes about their disks, clocks and clients.

use std::time::Duration;

use model::{NodeId, Offset, PartitionId, Timestamp, TopicId};

use super::message::groups::Visit;
use super::message::{Ask, Response};
use super::version::{VERSION_OF_AGES, VERSION_OF_PUBLISHERS};
use super::{Remote, unexpected};
use crate::api::{NodeHealth, Publisher};

/// A node that takes longer is skipped.
const PATIENCE: Duration = Duration::from_secs(1);

/// A slower answer says little.
const TIME_PATIENCE: Duration = Duration::from_secs(2);

impl Remote {
    /// Tells a node, and hears how that one is. `None` if its release does not know the question.
    pub(crate) async fn tell_health(
        &self,
        node: NodeId,
        health: NodeHealth,
    ) -> Result<Option<NodeHealth>, String> {
        match self.ask_once(node, 0, Ask::Health(health), PATIENCE).await {
            Ok(Response::Health(health)) => Ok(Some(health)),
            Ok(Response::Refused(_)) => Ok(None),
            other => Err(unexpected(node, other).to_string()),
        }
    }

    /// What the clock of a node says, if it answers.
    pub(crate) async fn time(&self, node: NodeId) -> Option<Timestamp> {
        match self.ask_once(node, 0, Ask::Time, TIME_PATIENCE).await {
            Ok(Response::Time(time)) => Some(time),
            _ => None,
        }
    }

    /// How old the records of some logs are on a node: all before each offset have been there for that time.
    pub(crate) async fn ages(
        &self,
        node: NodeId,
        logs: Vec<PartitionId>,
    ) -> Result<Vec<Vec<(Offset, Duration)>>, String> {
        let supported = self.understands(node, VERSION_OF_AGES).await;
        supported.map_err(|why| why.to_string())?;
        match self.ask(node, 0, Ask::Ages { logs }, TIME_PATIENCE).await {
            Ok(Response::Ages(ages)) => Ok(ages),
            other => Err(unexpected(node, other).to_string()),
        }
    }

    /// Consumers of a group that have spoken to a node; none if it does not answer, or is of a release that does not
    /// know the question.
    pub(crate) async fn visits(&self, node: NodeId, group: &str) -> Vec<Visit> {
        let group = group.to_owned();
        match self.ask(node, 0, Ask::Visits { group }, PATIENCE).await {
            Ok(Response::Visits(visits)) => visits,
            _ => Vec::new(),
        }
    }

    /// Publishers that a node has heard; none if it does not answer, or is of an earlier release.
    pub(crate) async fn publishers(&self, node: NodeId, topic: TopicId) -> Vec<Publisher> {
        if self.understands(node, VERSION_OF_PUBLISHERS).await.is_err() {
            return Vec::new();
        }
        match self.ask(node, 0, Ask::Publishers { topic }, PATIENCE).await {
            Ok(Response::Publishers(publishers)) => publishers,
            _ => Vec::new(),
        }
    }
}
