//! Gives the sessions of the local log to the cluster: one whose client moves to another node, and all of them at shutdown.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use broker_api::error::Outage;
use broker_coordinator::LOCAL_PARTITION;
use futures_util::future::BoxFuture;
use model::NodeId;
use mqtt::coordinator::{Disconnection, Request, SessionTable};
use mqtt::{ClientId, SessionExpiry};
use tokio::time::{sleep, timeout};

use crate::registry::Eviction;
use crate::{Mqtt, rpc};

/// The time for which wills that are due may delay a move, and a shutdown.
const MOVE_WILL_TIMEOUT: Duration = Duration::from_secs(1);
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

impl Mqtt {
    /// Asks the node that last served a client to upload its session, and to drop its own copy. Returns false after a failure.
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

    /// A copy that stayed here would bring the session back after the cluster has ended it.
    pub(crate) async fn hand_over(&self, client: ClientId, is_clean: bool) -> Result<(), Outage> {
        let connection = self.local_header(&client).map(|it| it.connection);
        if let Some(connection) = connection {
            self.evict_own(connection, Eviction::TakenOver).await;
            if is_clean {
                let end = Request::Disconnect {
                    client: client.clone(),
                    connection,
                    update: None,
                    disconnection: Disconnection {
                        discards_will: false,
                        expiry: Some(SessionExpiry::AT_DISCONNECT),
                    },
                };
                let _ = self.call_once(LOCAL_PARTITION, end).await;
            }
        }
        let published = async {
            while self.has_due_will(&client) {
                sleep(CHECK_INTERVAL).await;
            }
        };
        if timeout(MOVE_WILL_TIMEOUT, published).await.is_err() {
            return Box::pin(self.upload(&client, None)).await;
        }
        self.upload_if_marked(&client).await?;
        // The upload for a later mark would take the deletion for the end of the session.
        if let Some(connection) = connection.filter(|_| !self.mirror.is_marked(&client)) {
            let _ = self.delete_locally(&client, connection).await;
        }
        Ok(())
    }

    /// Publishes the wills that are due, and uploads the local sessions with those that are not. Call it after the doors have closed.
    pub fn finish(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let has_due_will = |table: &SessionTable| {
                let mut sessions = table.sessions(None);
                sessions.any(|(_, it)| it.header.is_will_due(self.node.time()))
            };
            let has_due_wills = || {
                self.coordinators
                    .all()
                    .iter()
                    .any(|it| it.query(has_due_will))
            };
            let published = async {
                while has_due_wills() {
                    sleep(10 * CHECK_INTERVAL).await;
                }
            };
            let _ = timeout(SHUTDOWN_TIMEOUT, published).await;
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
            self.flush_events().await;
        })
    }
}
