//! Hands sessions over from the local log to the cluster: a single session when its client moves to another node, and
//! all sessions at shutdown.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use broker_api::error::Outage;
use broker_coordinator::LOCAL_PARTITION;
use futures_util::future::BoxFuture;
use model::NodeId;
use mqtt::ClientId;
use mqtt::coordinator::{Disconnection, Request, SessionTable};
use tasks::Backoff;
use tokio::time::{sleep, timeout};

use crate::registry::Eviction;
use crate::{Mqtt, rpc};

/// The maximum time for which wills that are due may delay a client's move to another node. `SHUTDOWN_TIMEOUT` is the
/// same limit for a shutdown.
const MOVE_WILL_TIMEOUT: Duration = Duration::from_secs(1);
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for which the events of the closed connections may delay a shutdown.
const EVENTS_TIMEOUT: Duration = Duration::from_secs(2);
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(2);
const CHECK_INTERVAL_MAX: Duration = Duration::from_millis(20);
/// The maximum number of uploads per hand-over. More than one may be needed: if the cluster returns a copy to be
/// merged, the result must be uploaded again.
const UPLOADS_MAX: usize = 3;

impl Mqtt {
    /// Asks a node that has served a client to upload the client's session, and to drop its local copy. Returns false
    /// on failure.
    pub(crate) async fn request_hand_over(
        &self,
        node: NodeId,
        client: &ClientId,
        is_clean: bool,
    ) -> bool {
        let client = client.clone();
        let request = rpc::Request::HandOver { client, is_clean };
        self.close_on(node, request).await
    }

    /// Uploads a session to the cluster, and deletes the local copy. A copy that stayed here would bring the session
    /// back after the cluster has ended it.
    pub(crate) async fn hand_over(&self, client: ClientId, is_clean: bool) -> Result<(), Outage> {
        let local = self.local_coordinator(&client).await?;
        let connection = local.and_then(|it| Some(it.header_of(&client)?.connection));
        if let Some(connection) = connection {
            self.evict_own(connection, Eviction::TakenOver).await;
            if is_clean {
                let end = Request::Disconnect {
                    client: client.clone(),
                    connection,
                    update: None,
                    disconnection: Disconnection::ENDING_SESSION,
                };
                let _ = self.call_once(LOCAL_PARTITION, end).await;
            }
        }

        if !wait_until(MOVE_WILL_TIMEOUT, &|| !self.has_due_will(&client)).await {
            return Box::pin(self.upload(&client, None)).await;
        }

        // Delete the local copy only once no upload is pending for it. Until then the cluster lacks its final state,
        // and the pending upload would mistake the deletion for the end of the session.
        for _ in 0..UPLOADS_MAX {
            self.upload_if_marked(&client).await?;
            if !self.mirror.is_marked(&client) {
                if let Some(connection) = connection {
                    let _ = self.delete_locally(&client, connection).await;
                }
                return Ok(());
            }
        }
        Err(Outage::NoLeader)
    }

    /// Publishes the wills that are due, and uploads the local sessions together with the wills that are not due yet.
    /// Call this after the doors have closed.
    pub fn finish(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let has_due_will = |table: &SessionTable| {
                let mut sessions = table.sessions(None);
                sessions.any(|(_, it)| it.header.is_will_due(self.node.time()))
            };
            let is_published =
                || (self.coordinators.all().iter()).all(|it| !it.query(has_due_will));
            wait_until(SHUTDOWN_TIMEOUT, &is_published).await;
            if let Some(local) = self.coordinators.get(LOCAL_PARTITION) {
                self.mirror.is_final.store(true, SeqCst);
                local.query(|table| {
                    let with_wills = table
                        .sessions(None)
                        .filter(|(_, it)| it.header.will.is_some());
                    with_wills.for_each(|(client, _)| self.mirror.mark(client, None));
                });
                let _ = timeout(SHUTDOWN_TIMEOUT, self.upload_marked()).await;
            }
            wait_until(EVENTS_TIMEOUT, &|| !self.has_unpublished_events()).await;
            self.activity.log_omissions();
        })
    }
}

/// Returns false if the condition does not hold within `limit`.
async fn wait_until(limit: Duration, condition: &(dyn Fn() -> bool + Sync)) -> bool {
    let mut backoff = Backoff::new(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX);
    let met = async {
        while !condition() {
            sleep(backoff.next_delay()).await;
        }
    };
    timeout(limit, met).await.is_ok()
}
