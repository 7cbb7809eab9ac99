//! The versions of commands and messages. A cluster uses a feature once all its nodes support its version.

use std::sync::Arc;

use broker_api::error::{Outage, TopicError};
use broker_partitions::node::budget::ResponseMemory;
use catalog::{Catalog, Command, NEWEST_VERSION};
use futures_util::future::BoxFuture;
use model::NodeId;

use super::codec::RpcFormat;
use super::{CALL_TIMEOUT, Rejection, Reply, RpcClient, RpcError, RpcHandler, RpcRequest};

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
pub const VERSION_OF_MONITORING: u8 = 12;
/// Adds the Kafka door. The cluster version is raised only for its stored formats.
pub const VERSION_OF_KAFKA: u8 = 13;
/// Adds queues, message ids and scheduled messages.
pub const VERSION_OF_QUEUES: u8 = 14;

/// Spreads the assigned replicas of gossip topics over racks. The cluster version is not raised for it.
pub const VERSION_OF_GOSSIP_RACKS: u8 = 16;
/// Adds backups, and jumps of the offset in leader mode. The cluster version is raised only by a restore.
pub const VERSION_OF_BACKUPS: u8 = 16;
/// Adds sending large gossip batches in fragments. The cluster version is not raised for it.
pub const VERSION_OF_FRAGMENTS: u8 = 16;
/// Lets users name topics that begin with two underscores. An older node would hide them.
pub const VERSION_OF_UNDERSCORES: u8 = 17;
/// Adds electing preferred leaders on request. The cluster version is not raised for it.
pub const VERSION_OF_ELECTIONS: u8 = 17;
/// Adds looking up message ids. The cluster version is not raised for it.
pub const VERSION_OF_FINDING_MESSAGES: u8 = 17;
/// Adds resetting one partition, previews of resets, and purging queues. The cluster version is not raised for them.
pub const VERSION_OF_REPAIR_TOOLS: u8 = 17;
/// Adds retention by consumption, and emptying gossip topics.
pub const VERSION_OF_CONSUMPTION: u8 = 17;
/// Adds parked messages and chosen copies to the records of queues.
pub const VERSION_OF_PARKING: u8 = 17;
/// Adds the histories and the connections of a node. The cluster version is not raised for them.
pub const VERSION_OF_HISTORY: u8 = 17;
/// Adds replicas to a running fetch session. The cluster version is not raised for it.
pub const VERSION_OF_GROWING_SESSIONS: u8 = 17;
/// Adds transactions. An older node would deliver aborted records.
pub const VERSION_OF_TRANSACTIONS: u8 = 18;
/// Reports the outcomes of transactions to repairs, counts and backups. The cluster version is not raised for it.
pub const VERSION_OF_OUTCOMES: u8 = 19;
/// Adds members that reconcile their assignment in heartbeats (KIP-848).
pub const VERSION_OF_RECONCILING: u8 = 19;
/// Adds share groups (KIP-932).
pub const VERSION_OF_SHARE_GROUPS: u8 = 19;
/// Adds MQTT: sessions, rules for MQTT names, and topics that claim such names.
pub const VERSION_OF_MQTT: u8 = catalog::VERSION_OF_MQTT;
pub const VERSION_OF_CLOCKS: u8 = 8;

pub const VERSION_OF_AGES: u8 = 8;

pub const VERSION_OF_PUBLISHERS: u8 = 8;

/// An encoded replication fetch without replicas. Nodes of version 1 answer it, but do not know `CheckVersion`.
pub const EMPTY_FOLLOW: (u8, [u8; 29]) = (9, [0; 29]);

#[derive(Debug)]
pub enum Request {
    /// Checks that the receiver supports commands and messages of this version.
    CheckVersion { version: u8 },
}

#[derive(Debug)]
pub enum Response {
    Done,
}

#[derive(Debug)]
struct ReplicationProbe((u8, [u8; 29]));

wire::coded! { RpcFormat:
    enum Request { 14 => CheckVersion { version } }
    enum Response { 15 => Done }
    struct ReplicationProbe { 0 }
}

impl RpcRequest for Request {
    type Response = Response;

    fn is_repeatable(&self) -> bool {
        true
    }
}

impl RpcRequest for ReplicationProbe {
    type Response = ();

    fn is_repeatable(&self) -> bool {
        false
    }
}

impl RpcHandler for RpcClient {
    type Request = Request;

    fn handle<'a>(
        self: &'a Arc<Self>,
        _: NodeId,
        request: Request,
        _: &'a mut ResponseMemory,
    ) -> Reply<'a, Request> {
        let Request::CheckVersion { version } = request;
        Box::pin(std::future::ready(match version <= NEWEST_VERSION {
            true => Ok(Response::Done),
            false => Err(Rejection::Refused(format!(
                "it does not know version {version}"
            ))),
        }))
    }
}

impl RpcClient {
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
    pub fn raise_version(&self, version: u8) -> BoxFuture<'_, Result<(), TopicError>> {
        Box::pin(async move {
            let local = self.cluster.catalog();
            self.check_nodes(&local, version).await?;
            // The local catalog may lack the registration of a node that has joined or was rolled back.
            let fresh = self.cluster.fresh().await.map_err(unavailable)?;
            if fresh.revision() != local.revision() {
                self.check_nodes(&fresh, version).await?;
            }
            let raised = self.cluster.propose(Command::RaiseVersion { version });
            raised.await.map(drop).map_err(unavailable)
        })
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

    /// Asks a node whether it supports `version`, and fails unless it confirms that.
    pub fn understands(&self, node: NodeId, version: u8) -> BoxFuture<'_, Result<(), Outage>> {
        Box::pin(async move {
            let mut check = Request::CheckVersion { version };
            let mut probe = ReplicationProbe(EMPTY_FOLLOW);
            let response = match version <= VERSION_OF_REPLICATION {
                true => self.send(node, 0, &mut probe, CALL_TIMEOUT),
                false => self.send(node, 0, &mut check, CALL_TIMEOUT),
            };
            match response.await {
                Ok(_) | Err(RpcError::Moved(_)) => Ok(()),
                Err(error) if error.is_refusal() => Err(Outage::UnknownVersion { node, version }),
                Err(error) => Err(error.into_cause()),
            }
        })
    }

    /// Returns true if a node announced `version` when it last registered. Makes no call.
    pub fn has_announced(&self, node: NodeId, version: u8) -> bool {
        let catalog = self.cluster.catalog();
        catalog
            .node(node)
            .is_some_and(|node| node.announced_version() >= Some(version))
    }

    /// Fails unless a node [has announced](Self::has_announced) `version`.
    pub fn check_announced(&self, node: NodeId, version: u8) -> Result<(), RpcError> {
        let unknown = Outage::UnknownVersion { node, version };
        match self.has_announced(node, version) {
            true => Ok(()),
            false => Err(RpcError::Unavailable(unknown)),
        }
    }

    /// Returns true if a node's release does not support this version, or `None` if the node does not respond.
    pub async fn is_older(&self, node: NodeId, version: u8) -> Option<bool> {
        match self.understands(node, version).await {
            Ok(()) => Some(false),
            Err(Outage::UnknownVersion { .. }) => Some(true),
            Err(_) => None,
        }
    }
}

fn unavailable(why: impl Into<Outage>) -> TopicError {
    TopicError::Unavailable(why.into())
}
