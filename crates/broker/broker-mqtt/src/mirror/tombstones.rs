//! Takes the deletion of a local session to the cluster, also across a restart.

use std::sync::Arc;

use broker_api::error::Outage;
use broker_coordinator::LOCAL_PARTITION;
use mqtt::coordinator::{Reply, Request};
use mqtt::{ClientId, ConnectionId, Tombstone};

use crate::Mqtt;
use crate::coordinator::Coordinator;
use crate::route::deletion;

impl Mqtt {
    /// Deletes a connection's session from the local log. Returns false if that lacks it.
    pub(crate) async fn replace_with_tombstone(
        &self,
        client: &ClientId,
        id: ConnectionId,
    ) -> Result<bool, Outage> {
        let local = self.local_coordinator(client).await?;
        let was_local = local.is_some_and(|it| it.write_tombstone(client, id));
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

    pub(super) async fn upload_tombstone(
        &self,
        client: &ClientId,
        tombstone: Tombstone,
    ) -> Result<(), Outage> {
        let index = self.prepare_upload(client).await?;
        let export = Request::Export(client.clone());
        if let Reply::Session(copy) = self.call_once(index, export).await?
            && tombstone.covers(&copy.header)
        {
            let request = deletion(client, copy.header.connection);
            self.call_once(index, request).await?;
        }
        let local = self.coordinators.get(LOCAL_PARTITION);
        (local.ok_or(Outage::NoLeader)?).remove_tombstone(client, tombstone);
        Ok(())
    }

    /// Waits while the coordinator loads. Returns `None` if this node has no local log.
    async fn local_coordinator(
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
