//! The versions of commands and messages. The first use of a feature raises the cluster's version, so that no older
//! release opens data that it cannot read.

use std::sync::Arc;

use broker_api::error::{Outage, TopicError};
use broker_partitions::node::tenants::current_tenant;
use catalog::{Command, EdgeRefusal, EdgeRights, NEWEST_VERSION};
use futures_util::future::BoxFuture;

use super::codec::RpcFormat;
use super::{Rejection, Reply, RpcCall, RpcClient, RpcHandler, RpcRequest};

pub const VERSION_OF_REPLICATION: u8 = 1;
/// Adds changing the replication factor.
pub const VERSION_OF_REPLICA_SETTINGS: u8 = 2;
pub const VERSION_OF_GOSSIP: u8 = 3;
pub const VERSION_OF_COMPACTION: u8 = 5;
pub const VERSION_OF_SIGNING: u8 = 6;
/// Adds users and access rules.
pub const VERSION_OF_USERS: u8 = 9;
/// Adds announcing and discarding provisional topics.
pub const VERSION_OF_PROVISIONAL_TOPICS: u8 = 10;
pub const VERSION_OF_GUARDS: u8 = 11;
/// Adds the stored formats of the Kafka door.
pub const VERSION_OF_KAFKA: u8 = 13;
/// Adds queues, message ids and scheduled messages.
pub const VERSION_OF_QUEUES: u8 = 14;
/// Adds restores, and lets the offsets of a leader-mode partition skip ahead.
pub const VERSION_OF_BACKUPS: u8 = 16;
/// Lets users name topics that begin with two underscores.
pub const VERSION_OF_UNDERSCORES: u8 = 17;
/// Adds retention by consumption, and emptying gossip topics.
pub const VERSION_OF_CONSUMPTION: u8 = 17;
/// Adds two things to the state of queues: parked messages, which are stored only as a range of offsets, and
/// dead-letter copies that were chosen individually for a redrive or discard.
pub const VERSION_OF_PARKING: u8 = 17;
pub const VERSION_OF_TRANSACTIONS: u8 = 18;
/// Adds members that reconcile their assignment in heartbeats (KIP-848).
pub const VERSION_OF_RECONCILING: u8 = 19;
/// Adds share groups (KIP-932).
pub const VERSION_OF_SHARE_GROUPS: u8 = 19;
/// Adds MQTT: sessions, rules for MQTT names, and topics that claim such names.
pub const VERSION_OF_MQTT: u8 = catalog::VERSION_OF_MQTT;
/// Adds the requests that name the user whose rights decide which topics a group's patterns match. Using them does not
/// raise the cluster version.
pub const VERSION_OF_DURABLE_SUBSCRIPTIONS: u8 = 21;
/// Adds uploads of the records that the hubs have lost. Using them does not raise the cluster version.
pub const VERSION_OF_UPLOADS: u8 = 21;
/// Adds the requests that carry the address and the last disconnect of an MQTT connection. Using them does not raise
/// the cluster version.
pub const VERSION_OF_CONNECTION_INFO: u8 = 21;
/// Adds the share fetches that return stored batches. Using them does not raise the cluster version.
pub const VERSION_OF_LEASED_BATCHES: u8 = 21;
/// Adds topics that stamp their records with the publisher.
pub const VERSION_OF_STAMPS: u8 = 21;
/// Adds the connection and the replication fetch for large transfers. Using them does not raise the cluster version.
pub const VERSION_OF_BULK: u8 = 21;
/// Adds quotas, and the requests to coordinators that name their user. Using those requests does not raise the cluster
/// version.
pub const VERSION_OF_QUOTAS: u8 = catalog::VERSION_OF_QUOTAS;
/// Adds the requests that check whether the replicas of gossip topics are in sync. Using them does not raise the
/// cluster version.
pub const VERSION_OF_SYNC_CHECKS: u8 = 22;
/// Adds the requests for the message ids of a gossip replica, and for the ids of deleted messages. Using them does not
/// raise the cluster version.
pub const VERSION_OF_ID_QUERIES: u8 = 22;
/// Adds the placeholder positions for a partition's end at an earlier time. Using them does not raise the cluster
/// version.
pub const VERSION_OF_PAST_ENDS: u8 = 22;
/// Adds the request with which an edge node asks a hub to collect the copies of an MQTT session. Using it does not
/// raise the cluster version.
pub const VERSION_OF_SESSION_GATHERING: u8 = 22;
/// Adds conditional publishes, the barriers of lookups, and the unavailable partitions in the response to a group poll.
/// Using them does not raise the cluster version.
pub const VERSION_OF_CONDITIONS: u8 = 22;
/// Adds the request for a queue's idle workers. Using it does not raise the cluster version.
pub const VERSION_OF_IDLE_WORKERS: u8 = 22;
/// Adds the request for the first names of a node's groups. Using it does not raise the cluster version.
pub const VERSION_OF_GROUP_PAGES: u8 = 22;
/// Adds the group requests that carry their order on the client's node. Using them does not raise the cluster version.
pub const VERSION_OF_REQUEST_ORDER: u8 = 22;

#[derive(Debug)]
pub enum Request {
    /// Checks that the receiver supports commands and messages of this version. Only release 0.3.0 sends it.
    CheckVersion { version: u8 },
}

#[derive(Debug)]
pub enum Response {
    Done,
}

wire::coded! { RpcFormat:
    enum Request { 14 => CheckVersion { version } }
    enum Response { 15 => Done }
}

impl RpcRequest for Request {
    type Response = Response;

    fn is_repeatable(&self) -> bool {
        true
    }
}

impl RpcHandler for RpcClient {
    type Request = Request;

    fn check_edge(&self, _: EdgeRights<'_>, request: &Request) -> Result<(), EdgeRefusal> {
        let Request::CheckVersion { .. } = request;
        Ok(())
    }

    fn handle<'a>(self: &'a Arc<Self>, _: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        let Request::CheckVersion { version } = request;
        Box::pin(std::future::ready(if version <= NEWEST_VERSION {
            Ok(Response::Done)
        } else {
            Err(Rejection::Refused(format!(
                "it does not know version {version}"
            )))
        }))
    }
}

impl RpcClient {
    /// Raises the cluster version to `version` if it is lower. Call it before the first use of a feature.
    pub async fn require_version(&self, version: u8) -> Result<(), TopicError> {
        if self.cluster.catalog().version() >= version {
            Ok(())
        } else {
            self.raise_version(version).await
        }
    }

    /// Returns the user on whose behalf the current request runs. Returns `None` if there is no user, or if `node` is
    /// too old to support requests that name a user.
    pub fn user_for(&self, node: model::NodeId) -> Option<String> {
        let user = current_tenant().name()?.to_owned();
        self.supports(node, VERSION_OF_QUOTAS).then_some(user)
    }

    /// Returns false if `node` runs a release that does not know the messages of `version`.
    pub fn supports(&self, node: model::NodeId, version: u8) -> bool {
        let catalog = self.cluster.catalog();
        catalog.version() >= version || catalog.node(node).is_none_or(|it| it.supports(version))
    }

    /// Returns true if this node and `to` are hubs, and all hubs support bulk transfers. All must support them, because
    /// any hub may have to relay a transfer.
    pub fn has_bulk_lane(&self, to: model::NodeId) -> bool {
        let catalog = self.cluster.catalog();
        let mut older = catalog.nodes_older_than(VERSION_OF_BULK);
        !catalog.is_edge(self.cluster.me())
            && !catalog.is_edge(to)
            && older.all(|it| catalog.is_edge(it.id))
    }

    fn raise_version(&self, version: u8) -> BoxFuture<'_, Result<(), TopicError>> {
        Box::pin(async move {
            // The local catalog may lack the registration of a node that has joined or was rolled back.
            let catalog = self.cluster.fresh().await.map_err(unavailable)?;
            if let Some(node) = catalog.nodes_older_than(version).next() {
                return Err(unavailable(Outage::OlderRelease(node.id)));
            }
            let raised = self.cluster.propose(Command::RaiseVersion { version });
            raised.await.map(drop).map_err(unavailable)
        })
    }
}

fn unavailable(why: impl Into<Outage>) -> TopicError {
    TopicError::Unavailable(why.into())
}
