//! Copies the sessions of the local log to the cluster's coordinators, so that their clients can move to other nodes.
//!
//! A session that has changed is *marked* in the [`UploadQueue`], and a background task uploads the marked sessions. To
//! *offer* a copy is to send it in a [`Request::Import`], which the cluster may accept, merge or refuse.
//!
//! The cluster keeps a copy of each will until this node has published the will. If this node is lost or late, the
//! cluster publishes the will itself. The local log records that the cluster has the will. So if the cluster's copy of
//! the session later lacks the will, this node knows that the cluster has published it, even after a restart.

mod download;
mod marks;
mod tombstones;
mod visits;

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use broker_api::error::Outage;
use broker_coordinator::LOCAL_PARTITION;
use model::{PartitionIndex, Timestamp};
use mqtt::coordinator::{Disconnection, HEARTBEAT_INTERVAL, Input, Reply, Request};
use mqtt::{ClientId, ConnectionId, PacketIdState, SessionHeader, StoredSession, Tombstone};
use tasks::join_all;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub(crate) use self::download::SessionDownload;
pub(crate) use self::marks::UploadQueue;
use crate::Mqtt;
use crate::coordinator::Coordinator;
use crate::registry::{ConnectionHandle, Eviction};
use crate::route::{RETRY_INTERVAL, deletion, partition_of};

const CONCURRENT_UPLOADS_MAX: usize = 64;
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// The maximum time that a client or a will waits for an upload to the cluster. A copy that arrives at the cluster
/// later is merged there.
pub(crate) const CLUSTER_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum time that a connect waits for the cluster's copy of its session. It is long enough for a failover,
/// because the client would otherwise be told that its session is gone.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// A change of subscriptions waits for its upload only if the session has at most this many subscriptions. Each upload
/// contains all of them.
const AWAITED_SUBSCRIPTIONS_MAX: usize = 100;
/// The time that a node gets to publish a delayed will and withdraw the cluster's copy, before the cluster publishes
/// the will itself.
const WILL_GRACE_SECONDS: u32 = 5;

/// The facts about a copy of a session that are needed after it has been sent to the cluster.
struct OfferedCopy {
    id: ConnectionId,
    handle: Option<Arc<ConnectionHandle>>,
    /// True if the connection had closed in the local log.
    is_closed: bool,
    /// True if the copy that was sent is also marked as offline, after [`defer_will`] has adjusted it.
    is_offline: bool,
    has_will: bool,
    /// The tombstone for the client's earlier sessions, if the copy is from a clean start or is not persistent.
    tombstone: Option<Tombstone>,
}

impl Mqtt {
    pub(crate) async fn upload_sessions(&self) {
        loop {
            self.mirror.wake.notified().await;
            if self.upload_marked().await {
                sleep(RETRY_INTERVAL).await;
            } else {
                self.mirror.wake.notify_one();
                sleep(FAILURE_PAUSE).await;
            }
        }
    }

    /// Offers the offline sessions to the cluster whenever this node rejoins it, because their clients may have ended
    /// them in the meantime.
    pub(crate) async fn upload_after_outages(&self) {
        let mut had_majority = true;
        loop {
            sleep(HEARTBEAT_INTERVAL).await;
            let has_majority = self.node.cluster.has_majority();
            let has_rejoined = has_majority && !had_majority;
            had_majority = has_majority;

            if has_rejoined && let Some(local) = self.coordinators.get(LOCAL_PARTITION) {
                local.query(|table| {
                    let offline = table.sessions(None).filter(|it| !it.1.header.is_online());
                    offline.for_each(|(client, _)| self.mirror.mark(client, None));
                });
            }
        }
    }

    /// Offers local sessions to the cluster. Returns those that were deleted as a result, because the cluster had
    /// already ended them.
    pub(crate) async fn discard_ended(&self, mut clients: Vec<ClientId>) -> Vec<ClientId> {
        for client in &clients {
            self.mirror.mark(client, None);
        }
        let _ = timeout(CLUSTER_TIMEOUT, Box::pin(self.upload_all(&clients))).await;
        clients.retain(|it| self.local_header(it).is_none());
        clients
    }

    /// Returns false if an upload has failed.
    pub(crate) async fn upload_marked(&self) -> bool {
        self.upload_all(&self.mirror.clients()).await
    }

    async fn upload_all(&self, clients: &[ClientId]) -> bool {
        let mut is_complete = true;
        for some in clients.chunks(CONCURRENT_UPLOADS_MAX) {
            let uploads = join_all(some.iter().map(|it| self.upload_if_marked(it)));
            is_complete &= uploads.await.iter().all(Result::is_ok);
        }
        is_complete
    }

    pub(crate) async fn upload_if_marked(&self, client: &ClientId) -> Result<(), Outage> {
        let Some(mark) = self.mirror.mark_of(client) else {
            return Ok(());
        };
        // Postpone the upload until the due will is published. While the session is marked, `reconcile` lists its
        // connection as open, so the cluster does not publish the will too.
        if self.has_due_will(client) && !self.mirror.is_final.load(SeqCst) {
            return Ok(());
        }
        Box::pin(self.upload(client, mark.closed)).await?;
        self.mirror.unmark(client, mark);
        Ok(())
    }

    /// Uploads a session for a caller that has been waiting for the cluster since `began`. Returns false if the upload
    /// is left to the background task. On an isolated node, that happens immediately.
    pub(crate) async fn upload_soon(&self, client: &ClientId, began: Instant) -> bool {
        let upload = timeout_at(began + CLUSTER_TIMEOUT, Box::pin(self.upload(client, None)));
        let is_uploaded = matches!(upload.await, Ok(Ok(())));
        if !is_uploaded {
            self.mirror.mark(client, None);
        }
        is_uploaded
    }

    /// Uploads the session of a connect that started at `began`. Waits for the upload only if something must survive
    /// the loss of this node: a persistent session, a will, or the end of an earlier session.
    pub(crate) async fn announce(&self, client: &ClientId, header: &SessionHeader, began: Instant) {
        let local = self.coordinators.get(LOCAL_PARTITION);
        let tombstone = local.and_then(|it| it.tombstone_of(client));
        let has_ended_session = tombstone.is_some_and(|it| it.is_confirmed);
        if header.expiry.is_persistent() || header.will.is_some() || has_ended_session {
            self.upload_soon(client, began).await;
        } else {
            self.mirror.mark(client, None);
        }
    }

    /// Uploads a session that was saved. Waits for the upload if the session is persistent and its subscriptions have
    /// changed.
    pub(crate) async fn copy_save(&self, client: &ClientId, has_edits: bool) {
        let is_awaited = |it: &StoredSession| {
            it.header.expiry.is_persistent() && it.subscriptions.len() <= AWAITED_SUBSCRIPTIONS_MAX
        };
        let local = has_edits.then(|| self.coordinators.get(LOCAL_PARTITION));
        if (local.flatten())
            .is_some_and(|it| it.query(|all| all.get(client).is_some_and(is_awaited)))
        {
            self.upload_soon(client, Instant::now()).await;
        } else {
            self.mirror.mark(client, None);
        }
    }

    /// Asks the cluster for its copy of a session. Waits through a failover of the coordinator, unless this node is
    /// isolated.
    pub(crate) async fn export_from_cluster(&self, client: &ClientId) -> Option<Reply> {
        let index = partition_of(client);
        if !self.node.cluster.has_majority() || !self.has_log(index) {
            return None;
        }
        let reply = self.call(index, Request::Export(client.clone()));
        timeout(EXPORT_TIMEOUT, reply).await.ok()?.ok()
    }

    pub(crate) fn local_header(&self, client: &str) -> Option<SessionHeader> {
        self.coordinators.get(LOCAL_PARTITION)?.header_of(client)
    }

    pub(crate) fn has_due_will(&self, client: &str) -> bool {
        let header = self.local_header(client);
        header.is_some_and(|it| it.is_will_due(self.node.time()))
    }

    pub(crate) async fn upload(
        &self,
        client: &ClientId,
        closed: Option<ConnectionId>,
    ) -> Result<(), Outage> {
        // The cluster must drop an ended session before it receives the client's next session. Otherwise it would merge
        // the two.
        let mut local = self.export_own(client).await?;
        while let Some(tombstone) = self.tombstone_of(client).await? {
            let implied = local
                .as_ref()
                .and_then(|it| Tombstone::implied_by(&it.header));
            if implied.as_ref() == Some(&tombstone) {
                break;
            }
            self.upload_tombstone(client, tombstone).await?;
            local = self.export_own(client).await?;
        }

        // Read the mark again. A missing local session normally means that it has ended, and the cluster's copy is
        // deleted below. But a hand-over may have removed the mark and the session since the caller read the mark, and
        // that session lives on in the cluster.
        let marked = self.mirror.mark_of(client).and_then(|it| it.closed);
        match (local, closed.filter(|it| marked == Some(*it))) {
            (Some(session), _) => self.offer(client, session).await,
            (None, Some(id)) => {
                let index = self.prepare_upload(client).await?;
                if self.call_once(index, deletion(client, id)).await? == Reply::Missing {
                    self.schedule_repeat(client);
                }
                Ok(())
            }
            (None, None) => Ok(()),
        }
    }

    /// Returns a client's session in the local log, if its latest connection was to this node.
    async fn export_own(&self, client: &ClientId) -> Result<Option<Box<StoredSession>>, Outage> {
        let export = Request::Export(client.clone());
        Ok(match self.call_once(LOCAL_PARTITION, export).await? {
            Reply::Session(it) if it.header.is_tombstone() => None,
            Reply::Session(it) if it.header.connection.owner.node == self.node.id() => Some(it),
            _ => None,
        })
    }

    /// Returns the partition that holds the cluster's copy of a client's session. Fails at once on an isolated node.
    async fn prepare_upload(&self, client: &ClientId) -> Result<PartitionIndex, Outage> {
        if !self.node.cluster.has_majority() {
            return Err(Outage::NoMajority);
        }
        let index = partition_of(client);
        self.prepare(index).await.map(|()| index)
    }

    /// Sends a copy of a session to the cluster, and acts on the cluster's reply.
    async fn offer(
        &self,
        client: &ClientId,
        mut session: Box<StoredSession>,
    ) -> Result<(), Outage> {
        let index = self.prepare_upload(client).await?;
        let id = session.header.connection;
        let handle = self.connections.get(id);
        match &handle {
            Some(handle) => handle.is_offered.store(true, SeqCst),
            // Skip this outdated copy. The connection has closed since the export, and has marked the session for
            // another upload.
            None if session.header.is_online() => return Ok(()),
            None => {}
        }

        let local = self
            .coordinators
            .get(LOCAL_PARTITION)
            .ok_or(Outage::NoLeader)?;
        // Read the time before checking whether the will is copied. In this order the two are consistent, because a
        // will that is already due can no longer become copied.
        let time = self.node.time();
        let is_will_copied = local.is_will_copied(client);
        let is_closed = !session.header.is_online();
        label_packet_ids(&mut session.progress.packet_ids, is_closed);
        if is_closed && !self.mirror.is_final.load(SeqCst) {
            defer_will(&mut session.header, is_will_copied, time);
        }

        let is_uploaded = |it: &Arc<ConnectionHandle>| it.is_uploaded.load(SeqCst);
        let is_known = is_will_copied || handle.as_ref().is_some_and(is_uploaded);
        let copy = OfferedCopy {
            id,
            handle,
            is_closed,
            is_offline: !session.header.is_online(),
            has_will: session.header.will.is_some(),
            tombstone: Tombstone::implied_by(&session.header),
        };

        let request = Request::Import {
            client: client.clone(),
            session,
            is_known,
        };
        let reply = self.call_once(index, request).await?;
        self.apply_import_reply(&local, client, copy, reply).await
    }

    /// Brings the local log and the connections in line with the cluster's reply to an offered copy.
    async fn apply_import_reply(
        &self,
        local: &Coordinator,
        client: &ClientId,
        copy: OfferedCopy,
        reply: Reply,
    ) -> Result<(), Outage> {
        let id = copy.id;
        match reply {
            Reply::Full => return Err(Outage::NoLeader),
            Reply::Lost if copy.is_closed => self.drop_will(client, id).await?,
            Reply::Lost => self.evict_own(id, Eviction::Outdated).await,
            Reply::Fenced => self.discard_copy(client, id, None).await?,
            Reply::Merged(later) => self.discard_copy(client, id, Some(later)).await?,
            Reply::Session(earlier) => {
                self.evict_own(id, Eviction::Outdated).await;
                // The cluster has merged an earlier session into this one. Normally leave it to the client's next
                // connect to download the result. If it were imported now, it would be uploaded again as a single copy,
                // and a late tombstone could no longer remove one of the merged copies from it. The exceptions are for
                // release 0.4.0, which leaves the merge to this node, and refuses an offline copy until it has been
                // merged.
                if copy.is_offline || earlier.header.connection != id {
                    self.import_locally(client, *earlier).await?;
                }
                self.mirror.mark(client, None);
            }
            reply => {
                if let Some(tombstone) = copy.tombstone {
                    local.feed(Input::TombstoneUploaded(client.clone(), tombstone));
                }
                if copy.has_will {
                    self.record_will_copied(local, client, id).await?;
                }
                if let Some(handle) = copy.handle {
                    on_uploaded(&handle, copy.has_will);
                }
                if let Reply::Occupied(replaced) = reply {
                    self.evict(replaced, Eviction::TakenOver).await;
                }
            }
        }
        Ok(())
    }

    /// Deletes a copy that a later connection has superseded. If the cluster has `merged` the copy into that
    /// connection's session, the connection is evicted, so that its client reconnects.
    async fn discard_copy(
        &self,
        client: &ClientId,
        id: ConnectionId,
        merged: Option<ConnectionId>,
    ) -> Result<(), Outage> {
        // Read the header first. The eviction discards the will, which `guard_will` needs below.
        let header = self.local_header(client).filter(|it| it.connection == id);
        self.evict_own(id, Eviction::Superseded).await;
        if let Some(later) = merged {
            self.evict(later, Eviction::Outdated).await;
        }
        if let Some(header) = header {
            self.guard_will(client, header).await;
        }

        self.delete_locally(client, id).await?;
        self.schedule_repeat(client);
        Ok(())
    }

    /// Records in the local log that the cluster has a copy of a connection's will, and waits for that write.
    async fn record_will_copied(
        &self,
        local: &Coordinator,
        client: &ClientId,
        id: ConnectionId,
    ) -> Result<(), Outage> {
        if local.note_will_copied(client, id) {
            self.wait_for_local_writes(client).await?;
        }
        Ok(())
    }

    async fn wait_for_local_writes(&self, client: &ClientId) -> Result<(), Outage> {
        // Any request will do, because the coordinator replies only once all its earlier writes are on disk.
        let export = Request::Export(client.clone());
        self.call_once(LOCAL_PARTITION, export).await.map(drop)
    }

    /// Drops the will of a closed connection, because the cluster has already published it. Keeps the will if this node
    /// has a later retained value that the will must still replace.
    async fn drop_will(&self, client: &ClientId, id: ConnectionId) -> Result<(), Outage> {
        self.mirror.forget_closed(client);
        if Box::pin(self.outlasts_will(client)).await {
            return Ok(());
        }
        let request = Request::Disconnect {
            client: client.clone(),
            connection: id,
            update: None,
            disconnection: Disconnection::WITHOUT_WILL,
        };
        self.call_once(LOCAL_PARTITION, request).await?;
        self.mirror.mark(client, None);
        Ok(())
    }

    pub(crate) async fn delete_locally(
        &self,
        client: &ClientId,
        id: ConnectionId,
    ) -> Result<Reply, Outage> {
        self.call_once(LOCAL_PARTITION, deletion(client, id)).await
    }

    async fn import_locally(&self, client: &ClientId, copy: StoredSession) -> Result<(), Outage> {
        let request = Request::Import {
            client: client.clone(),
            session: Box::new(copy.detached(self.node.time())),
            is_known: false,
        };
        match self.call_once(LOCAL_PARTITION, request).await? {
            Reply::Occupied(replaced) => {
                self.evict_own(replaced, Eviction::Superseded).await;
                self.schedule_repeat(client);
            }
            Reply::Merged(later) => self.evict_own(later, Eviction::Outdated).await,
            _ => {}
        }
        Ok(())
    }
}

fn on_uploaded(handle: &ConnectionHandle, has_will: bool) {
    handle.is_uploaded.store(true, SeqCst);
    // While this node was cut off, the cluster may have published the will of the client's previous connection. Force a
    // reconnect, so that the client announces itself again after that will.
    if handle.began_alone.load(SeqCst) && has_will {
        handle.evict(Eviction::Outdated);
    }
}

/// Sets whether the next node may resend a copy's in-flight publishes with their packet ids. That is allowed only if
/// the connection is closed, because an open one may still complete and reuse those ids.
fn label_packet_ids(state: &mut PacketIdState, is_closed: bool) {
    *state = if is_closed && *state != PacketIdState::Unknown {
        PacketIdState::Inherited
    } else {
        PacketIdState::Unknown
    };
}

/// Adjusts the copy of an offline session so that the cluster publishes its will only if this node fails to do so.
///
/// A will that is not due yet gets a longer delay. If it is due and the cluster already has it, the copy claims to be
/// online. Otherwise the copy has no will.
fn defer_will(header: &mut SessionHeader, is_copied: bool, time: Timestamp) {
    if header.is_will_due(time) {
        if is_copied {
            header.offline_since = None;
        } else {
            header.will = None;
        }
    } else if let Some(will) = &mut header.will {
        let delay = &mut Arc::make_mut(will).delay_seconds;
        *delay = delay.saturating_add(WILL_GRACE_SECONDS);
    }
}
