//! Brings the cluster's copy of a session into the local log before a connect.
//!
//! An open QoS 2 message keeps the packet id that another node has issued. An isolated node can give that id to a different
//! message, in a session of its own. So every such issuer must first hand over what it has, and the latest copy wins.

use std::sync::atomic::AtomicBool;

use model::NodeId;
use mqtt::coordinator::{Reply, Request};
use mqtt::{ClientId, ConnectionId, PacketIdState, Refusal, SessionHeader, SessionProgress};

use crate::connect::{check_awaited, other_user};
use crate::registry::Eviction;
use crate::{Mqtt, unavailable};

#[derive(Debug, Default)]
pub(crate) struct Download {
    /// For a clean start, the connection of the cluster's copy.
    pub(crate) replaced: Option<ConnectionId>,
    /// The other nodes that have handed their copies over. Empty after a failure.
    consulted: Vec<NodeId>,
}

impl Mqtt {
    /// Also closes the session's connection elsewhere. For a clean start, it imports nothing.
    pub(crate) async fn download(
        &self,
        client: &ClientId,
        user: Option<&str>,
        is_clean: bool,
        is_abandoned: &AtomicBool,
    ) -> Result<Download, Refusal> {
        let export = || self.ask_cluster(client, Request::Export(client.clone()));
        let is_needless = |copy: &SessionHeader| !is_clean && self.has_locally(client, copy);
        let tombstone = self.tombstone_of(client).await.map_err(unavailable)?;
        let mut copy = match export().await {
            Some(Reply::Session(copy)) if !tombstone.is_some_and(|it| it.covers(&copy.header)) => {
                copy
            }
            _ => return Ok(Download::default()),
        };
        if copy.header.is_closed_to(user, self.node.time()) {
            return Err(other_user());
        }
        check_awaited(is_abandoned)?;
        let mut is_outdated = copy.header.is_online() && !is_needless(&copy.header);
        if is_outdated {
            self.evict(copy.header.connection, Eviction::TakenOver)
                .await;
        }
        let mut download = Download::default();
        let mut is_final = true;
        while is_final {
            check_awaited(is_abandoned)?;
            let mut nodes = vec![copy.header.connection.owner.node];
            if !is_clean {
                nodes.extend(self.issuers(&copy.progress).into_iter().flatten());
            }
            nodes.retain(|it| !self.has_consulted(&download, *it));
            match nodes.first().copied() {
                Some(node) => {
                    is_final = self.request_hand_over(node, client, is_clean).await;
                    download.consulted.push(node);
                }
                None if is_outdated => {}
                None => break,
            }
            is_outdated = false;
            match export().await {
                Some(Reply::Session(newer)) => copy = newer,
                Some(_) => return Ok(Download::default()),
                None => is_final = false,
            }
        }
        check_awaited(is_abandoned)?;
        if !is_final {
            download.consulted.clear();
        }
        if is_needless(&copy.header) {
            return Ok(download);
        }
        let local = self.local_header(client);
        let is_own = |it: &SessionHeader| it.connection.owner.node == self.node.id();
        if !is_final || local.as_ref().is_some_and(is_own) {
            copy.progress.packet_ids = PacketIdState::Unknown;
        }
        // The client id has passed to another user since this node last served it.
        if let Some(stale) = local
            .filter(|it| it.user != copy.header.user && it.connected_at < copy.header.connected_at)
        {
            let _ = self.delete_locally(client, stale.connection).await;
        }
        if is_clean {
            download.replaced = Some(copy.header.connection);
        } else if copy.header.expiry.is_persistent() {
            let _ = self.import_locally(client, *copy).await;
        }
        Ok(download)
    }

    /// Gives up the ids of a resumed session's open messages, unless the download has consulted all their issuers.
    pub(crate) fn verify_packet_ids(&self, download: &Download, progress: &mut SessionProgress) {
        let is_consulted =
            |it: Option<NodeId>| it.is_some_and(|it| self.has_consulted(download, it));
        if !self.issuers(progress).into_iter().all(is_consulted) {
            progress.packet_ids = PacketIdState::Unknown;
        }
    }

    fn has_consulted(&self, download: &Download, node: NodeId) -> bool {
        node == self.node.id() || download.consulted.contains(&node)
    }

    /// Returns true if the cluster's copy is from the local log, and adds nothing to it.
    fn has_locally(&self, client: &str, copy: &SessionHeader) -> bool {
        let covers =
            |it: SessionHeader| it.connection == copy.connection && it.revision >= copy.revision;
        copy.connection.owner.node == self.node.id()
            && self.local_header(client).is_some_and(covers)
    }

    /// Returns the nodes that have issued the ids of the open QoS 2 messages. `None` is one that is not in the catalog.
    fn issuers(&self, progress: &SessionProgress) -> Vec<Option<NodeId>> {
        let catalog = self.node.catalog();
        let node_in = |slot| catalog.nodes().find(|it| it.slot == slot).map(|it| it.id);
        progress.issuers().map(node_in).collect()
    }
}
