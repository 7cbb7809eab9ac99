//! The versions of commands and messages. A cluster uses a feature once all its nodes support its version.

use std::time::Duration;

use broker_api::error::{Outage, TopicError};
use catalog::{Catalog, Command};
use model::NodeId;

use super::message::{Lane, RequestKind, Response, Session};
use super::replication::CALL_TIMEOUT;
use super::{Remote, RpcError};

pub const VERSION_OF_REPLICATION: u8 = 1;
/// Adds changing the replication factor.
pub const VERSION_OF_REPLICA_SETTINGS: u8 = 2;
pub const VERSION_OF_GOSSIP: u8 = 3;
/// Adds changing a topic's mode.
pub const VERSION_OF_SWITCHING: u8 = 4;
pub const VERSION_OF_COMPACTION: u8 = 5;
pub const VERSION_OF_SIGNING: u8 = 6;
pub const VERSION_OF_REPARTITIONING: u8 = 7;
/// Adds appending to gossip topics on behalf of drained nodes.
pub const VERSION_OF_DRAINING: u8 = 8;
/// Adds users and access rules. An older node would admit every client.
pub const VERSION_OF_USERS: u8 = 9;
/// Adds announcing and discarding provisional topics.
pub const VERSION_OF_PROVISIONAL_TOPICS: u8 = 10;
pub const VERSION_OF_GUARDS: u8 = 11;
/// Adds the nodes of receipts, the statistics of a node and the progress of a topic. The cluster version is never
/// raised for them: a caller checks each node that it calls.
pub(super) const VERSION_OF_MONITORING: u8 = 12;
/// Adds the Kafka door. The cluster version is raised only for its stored formats.
pub const VERSION_OF_KAFKA: u8 = 13;
/// Adds queues, message ids and scheduled messages.
pub const VERSION_OF_QUEUES: u8 = 14;

pub const VERSION_OF_CLOCKS: u8 = 8;

pub(super) const VERSION_OF_AGES: u8 = 8;

pub(super) const VERSION_OF_PUBLISHERS: u8 = 8;

const NO_SESSION: Session = Session {
    lane: Lane::Live,
    number: 0,
};

impl Remote {
    /// Raises the cluster version to `version` if it is lower. Call it before the first use of a feature. Older
    /// releases reject the catalog afterwards.
    ///
    /// To check without any call, see [`Catalog::all_understand`].
    pub async fn require_version(&self, version: u8) -> Result<(), TopicError> {
        match self.cluster.catalog().version() >= version {
            true => Ok(()),
            false => self.raise_version(version).await,
        }
    }

    /// Checks all nodes, even if the version was raised before, and raises it.
    pub async fn raise_version(&self, version: u8) -> Result<(), TopicError> {
        let local = self.cluster.catalog();
        self.check_nodes(&local, version).await?;
        // The local catalog may lack the registration of a node that has joined or was rolled back.
        let fresh = self.cluster.fresh().await.map_err(unavailable)?;
        if fresh.revision() != local.revision() {
            self.check_nodes(&fresh, version).await?;
        }
        let raised = self.cluster.propose(Command::RaiseVersion { version });
        raised.await.map(drop).map_err(unavailable)
    }

    /// Queries the nodes that have not announced `version`. Nodes that have announced it may be down.
    async fn check_nodes(&self, catalog: &Catalog, version: u8) -> Result<(), TopicError> {
        let nodes = catalog.nodes_not_announcing(version).map(|node| node.id);
        let others: Vec<NodeId> = nodes.filter(|id| *id != self.cluster.me()).collect();
        for node in others {
            self.understands(node, version)
                .await
                .map_err(|why| unavailable(Outage::OlderRelease(node, Box::new(why))))?;
        }
        Ok(())
    }

    pub async fn understands(&self, node: NodeId, version: u8) -> Result<(), Outage> {
        let request = match version <= VERSION_OF_REPLICATION {
            // Nodes of version 1 do not know `Understands`.
            true => RequestKind::Follow {
                session: NO_SESSION,
                copies: Vec::new(),
                moved: Vec::new(),
                max_bytes: 0,
                wait: Duration::ZERO,
            },
            false => RequestKind::Understands { version },
        };
        match self.request_raw(node, 0, request, CALL_TIMEOUT).await {
            Ok(Response::Refused(_)) => Err(Outage::UnknownVersion { node, version }),
            answer => answer.map(drop).map_err(RpcError::into_cause),
        }
    }

    /// Returns true if a node announced `version` when it last registered. Makes no call.
    pub fn has_announced(&self, node: NodeId, version: u8) -> bool {
        let catalog = self.cluster.catalog();
        catalog
            .node(node)
            .is_some_and(|node| node.announced_version() >= Some(version))
    }

    /// Returns true if a node's release does not support this version, or `None` if the node does not respond.
    pub async fn is_older(&self, node: NodeId, version: u8) -> Option<bool> {
        let request = RequestKind::Understands { version };
        match self.request_raw(node, 0, request, CALL_TIMEOUT).await {
            Ok(Response::Noted) => Some(false),
            Ok(Response::Refused(_)) => Some(true),
            _ => None,
        }
    }
}

fn unavailable(why: impl Into<Outage>) -> TopicError {
    TopicError::Unavailable(why.into())
}
