//! Decides whether a node may trust its record of the open QoS 2 publishes of a client that reconnects.
//!
//! Between two connections to this node, the client may have completed such a publish at another node, and then reused
//! its packet id for a new message with the same name and payload. A resend of the new message would then look like a
//! duplicate of the first. So the open publishes are trusted only if all nodes confirm that the client has not
//! connected to them. Otherwise a resend is stored as a new message.

use std::sync::atomic::AtomicBool;

use broker_api::error::Outage;
use broker_remote::version::VERSION_OF_SESSION_GATHERING;
use model::NodeId;
use mqtt::coordinator::{Input, Reply};
use mqtt::{ClientId, Refusal, SessionHeader, StoredSession};
use tasks::join_all;

use crate::connect::check_awaited;
use crate::registry::Eviction;
use crate::{Mqtt, rpc, unavailable};

impl Mqtt {
    /// Forgets the open publishes of the local session that a client is about to resume, unless it is certain that they
    /// are still open.
    pub(crate) async fn verify_open_publishes(
        &self,
        client: &ClientId,
        user: Option<&str>,
        is_abandoned: &AtomicBool,
    ) -> Result<(), Refusal> {
        let Some(local) = self.local_coordinator(client).await.map_err(unavailable)? else {
            return Ok(());
        };
        let header = local.header_of(client);
        let Some(header) = header.filter(|it| !it.is_closed_to(user, self.node.time())) else {
            return Ok(());
        };

        // Close the previous connection first, because it could still begin new QoS 2 publishes.
        if header.is_online() {
            check_awaited(is_abandoned)?;
            self.evict_own(header.connection, Eviction::TakenOver).await;
        }
        let may_have_open =
            |it: &&StoredSession| it.header.is_online() || it.progress.has_incoming();
        let last = local.query(|all| Some(all.get(client).filter(may_have_open)?.header.clone()));
        let Some(last) = last else {
            return Ok(());
        };

        check_awaited(is_abandoned)?;
        let is_latest = self.is_latest(client, &last).await;
        check_awaited(is_abandoned)?;
        if !is_latest {
            local.feed(Input::ForgetIncoming(client.clone(), last.connection));
        }
        Ok(())
    }

    /// Makes all nodes except `caller` hand their copies of a session over to the cluster.
    pub(crate) async fn gather(&self, client: &ClientId, caller: NodeId) -> Result<(), Outage> {
        let nodes = self.other_mqtt_nodes(caller);
        if let Some(down) = nodes.iter().find(|it| !self.node.is_up(**it)) {
            return Err(Outage::Down(*down));
        }

        let hand_over = async |node: NodeId| {
            if node == self.node.id() {
                return Box::pin(self.hand_over(client.clone(), false)).await;
            }
            let is_confirmed = self.request_hand_over(node, client, false).await;
            is_confirmed.then_some(()).ok_or(Outage::Down(node))
        };
        let results = join_all(nodes.into_iter().map(hand_over)).await;
        results.into_iter().collect()
    }

    /// Returns true if no node has a later state of the session than `last`.
    async fn is_latest(&self, client: &ClientId, last: &SessionHeader) -> bool {
        if self.other_mqtt_nodes(self.node.id()).is_empty() {
            return true;
        }
        if !self.request_gathering(client).await {
            return false;
        }

        let is_known = |copy: &SessionHeader| {
            if copy.connection == last.connection {
                copy.revision <= last.revision
            } else {
                copy.connected_at < last.connected_at
            }
        };
        match self.export_from_cluster(client).await {
            Some(Reply::Session(copy)) => is_known(&copy.header),
            reply => reply == Some(Reply::Missing),
        }
    }

    /// Asks all other nodes to hand over their copies of a session. Returns true only if all of them have done so.
    async fn request_gathering(&self, client: &ClientId) -> bool {
        let catalog = self.node.catalog();
        let own = self.node.id();
        let reaches = |other: NodeId| {
            let are_edges = catalog.is_edge(own) && catalog.is_edge(other);
            !are_edges && self.node.is_up(other)
        };
        if self.other_mqtt_nodes(own).into_iter().all(reaches) {
            return self.gather(client, own).await.is_ok();
        }

        // Ask another hub to gather the copies, because it may reach all nodes. Edge nodes have no links to each other,
        // and need a while to reconnect to a hub that has restarted.
        let hub = catalog
            .hubs()
            .filter(|it| it.id != own && self.node.is_up(it.id))
            .find(|it| it.supports(VERSION_OF_SESSION_GATHERING));
        let Some(hub) = hub else {
            return false;
        };
        let client = client.clone();
        self.close_on(hub.id, rpc::Request::Gather { client }).await
    }

    /// Returns the nodes that may accept MQTT clients, except one.
    fn other_mqtt_nodes(&self, except: NodeId) -> Vec<NodeId> {
        let catalog = self.node.catalog();
        let others = catalog.nodes().map(|it| it.id).filter(|it| *it != except);
        Vec::from_iter(others.filter(|it| self.check_sessions(catalog.edge_rights(*it)).is_ok()))
    }
}
