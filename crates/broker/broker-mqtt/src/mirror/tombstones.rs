//! Reports the end of a local session to the cluster, even across a restart.

use std::sync::Arc;

use broker_api::error::Outage;
use broker_coordinator::LOCAL_PARTITION;
use mqtt::coordinator::{Input, Reply, Request};
use mqtt::{ClientId, ConnectionId, Tombstone};

use crate::Mqtt;
use crate::coordinator::Coordinator;
use crate::registry::Eviction;

impl Mqtt {
    /// Deletes a connection's session from the local log. Returns false if the log has no such session.
    pub(crate) async fn replace_with_tombstone(
        &self,
        client: &ClientId,
        id: ConnectionId,
    ) -> Result<bool, Outage> {
        let local = self.local_coordinator(client).await?;
        let was_local = local.is_some_and(|it| it.delete(client, id, self.owner()));
        if was_local {
            self.mirror.mark(client, None);
            self.wait_for_local_writes(client).await?;
        }
        Ok(was_local)
    }

    pub(crate) async fn tombstone_of(
        &self,
        client: &ClientId,
    ) -> Result<Option<Tombstone>, Outage> {
        let local = self.local_coordinator(client).await?;
        Ok(local.and_then(|it| it.tombstone_of(client)))
    }

    /// Sends a tombstone to the cluster, unless the tombstone came from the cluster.
    pub(super) async fn upload_tombstone(
        &self,
        client: &ClientId,
        tombstone: Tombstone,
    ) -> Result<(), Outage> {
        if tombstone.connection.owner.node == self.node.id() {
            let index = self.prepare_upload(client).await?;
            let request = Request::Import {
                client: client.clone(),
                session: Box::new(tombstone.to_session()),
                is_known: false,
            };
            // Evict only a connection on another node. This node closes its own connections when it ends their
            // sessions.
            if let Reply::Occupied(ended) = self.call_once(index, request).await?
                && ended.owner.node != self.node.id()
            {
                self.evict(ended, Eviction::TakenOver).await;
            }
        }

        let local = self.coordinators.get(LOCAL_PARTITION);
        let local = local.ok_or(Outage::NoLeader)?;
        local.feed(Input::TombstoneUploaded(client.clone(), tombstone));
        Ok(())
    }

    /// Returns the coordinator of the local log, waiting while it loads. Returns `None` if this node has no local log.
    pub(crate) async fn local_coordinator(
        &self,
        client: &ClientId,
    ) -> Result<Option<Arc<Coordinator>>, Outage> {
        if self.has_log(LOCAL_PARTITION) && self.coordinators.get(LOCAL_PARTITION).is_none() {
            let export = Request::Export(client.clone());
            self.call(LOCAL_PARTITION, export).await?;
        }
        Ok(self.coordinators.get(LOCAL_PARTITION))
    }
}
