//! Reads sessions for `hark backup`, and stores those of `hark restore`. Both use only the cluster's coordinators.

use broker_api::error::Outage;
use futures_util::future::BoxFuture;
use model::{PartitionIndex, TopicName};
use mqtt::coordinator::{COORDINATORS, Reply, Request};
use mqtt::{ClientId, StoredSession};

use crate::Mqtt;
use crate::registry::Eviction;
use crate::route::partition_of;

/// Sessions by client id, and whether more follow.
type Page = (Vec<(ClientId, StoredSession)>, bool);

impl Mqtt {
    /// Returns a page of one coordinator's persistent sessions, starting after the client id `after`.
    pub fn back_up_sessions(
        &self,
        coordinator: PartitionIndex,
        after: Option<String>,
    ) -> BoxFuture<'_, Result<Page, Outage>> {
        Box::pin(async move {
            if coordinator.0 >= COORDINATORS || !self.has_log(coordinator) {
                return Ok(Page::default());
            }
            match self.call(coordinator, Request::Backup { after }).await? {
                Reply::Backup { sessions, has_more } => Ok((sessions, has_more)),
                _ => Err(Outage::NoLeader),
            }
        })
    }

    /// Stores a session whose `topics` are being restored. Returns false if the memory for sessions is used up.
    pub fn restore_session(
        &self,
        client: ClientId,
        mut session: StoredSession,
        topics: Vec<TopicName>,
    ) -> BoxFuture<'_, Result<bool, Outage>> {
        Box::pin(async move {
            let index = partition_of(&client);
            self.prepare(index).await?;
            // The session's last node may belong to another cluster, so this node takes its place.
            session.header.connection.owner.node = self.node.id();
            let session = Box::new(session.detached(self.node.time()));
            let request = Request::Restore {
                client,
                session,
                topics,
            };
            let reply = self.call(index, request).await?;
            if let Reply::Merged(open) | Reply::Occupied(open) = reply {
                self.evict(open, Eviction::Outdated).await;
            }
            Ok(reply != Reply::Full)
        })
    }
}
