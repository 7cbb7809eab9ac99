//! Copies the sessions of the local log to the cluster's coordinators, so that their clients can move to other nodes.
//!
//! The copy of a connected session has its will, which the cluster publishes if this node is lost. After a disconnect the will is
//! this node's job, and the cluster steps in only if a delayed one is overdue.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use broker_api::error::Outage;
use broker_coordinator::LOCAL_PARTITION;
use model::Timestamp;
use mqtt::coordinator::{Reply, Request};
use mqtt::{ClientId, ConnectionId, Refusal, SessionHeader, StoredSession, Will};
use parking_lot::Mutex;
use sorted::SortedMap;
use tasks::join_all;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::connect::other_user;
use crate::registry::{Eviction, Handle};
use crate::route::{RETRY_INTERVAL, deletion, partition_of};
use crate::{Mqtt, SESSIONS};

const CONCURRENT_UPLOADS_MAX: usize = 64;
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// The time for which a connect waits for the cluster's copy. A later one is merged.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(2);
/// The time in which a node publishes a delayed will, and withdraws the cluster's copy of it.
const WILL_GRACE_SECONDS: u32 = 5;

#[derive(Debug, Default)]
pub(crate) struct Mirror {
    /// The sessions that have changed. Each has its last closed connection, if the cluster may count that one as open.
    marked: Mutex<SortedMap<ClientId, Mark>>,
    wake: Notify,
    /// Set at shutdown, when the cluster takes over the wills that are not published yet.
    pub(crate) is_final: AtomicBool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Mark {
    changes: u64,
    closed: Option<ConnectionId>,
}

impl Mirror {
    pub(crate) fn mark(&self, client: &ClientId, closed: Option<ConnectionId>) {
        let mut marked = self.marked.lock();
        let mark = marked.entry(client.clone()).or_default();
        (mark.changes, mark.closed) = (mark.changes + 1, closed.or(mark.closed));
        self.wake.notify_one();
    }

    pub(crate) fn is_marked(&self, client: &ClientId) -> bool {
        self.marked.lock().contains_key(client)
    }

    pub(crate) fn closed_numbers(&self) -> Vec<u64> {
        let marked = self.marked.lock();
        let closed = marked.values().filter_map(|it| it.closed);
        closed.map(|it| it.number).collect()
    }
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

    /// Returns false if an upload has failed.
    pub(crate) async fn upload_marked(&self) -> bool {
        let clients = Vec::from_iter(self.mirror.marked.lock().keys().cloned());
        let mut is_complete = true;
        for some in clients.chunks(CONCURRENT_UPLOADS_MAX) {
            let uploads = join_all(some.iter().map(|it| self.upload_if_marked(it)));
            is_complete &= !uploads.await.contains(&false);
        }
        is_complete
    }

    /// Returns false if the upload has failed.
    pub(crate) async fn upload_if_marked(&self, client: &ClientId) -> bool {
        let Some(mark) = self.mirror.marked.lock().get(client).copied() else {
            return true;
        };
        let is_uploaded = Box::pin(self.upload(client, mark.closed)).await.is_ok();
        let mut marked = self.mirror.marked.lock();
        if is_uploaded && marked.get(client) == Some(&mark) {
            marked.remove(client);
        }
        is_uploaded
    }

    /// Brings the cluster's copy of a session into the local log before a connect, and closes its connection elsewhere.
    pub(crate) async fn download(
        &self,
        new: &Handle,
        user: Option<&str>,
        is_clean: bool,
    ) -> Result<(), Refusal> {
        let client = &new.client;
        let export = || self.ask_cluster(client, Request::Export(client.clone()));
        let Some(Reply::Session(mut copy)) = export().await else {
            return Ok(());
        };
        if copy.header.is_closed_to(user, self.node.time()) {
            return Err(other_user());
        }
        let connection = copy.header.connection;
        let coordinator = self.coordinators.get(LOCAL_PARTITION);
        let local = coordinator.and_then(|it| it.header_of(client));
        if !is_clean
            && connection.owner.node == self.node.id()
            && local.as_ref().is_some_and(|it| {
                it.connection == connection && it.revision >= copy.header.revision
            })
        {
            return Ok(());
        }
        let (is_online, previous) = (copy.header.is_online(), connection.owner.node);
        if is_online {
            self.evict(connection, Eviction::TakenOver).await;
        }
        if previous != self.node.id() {
            self.request_hand_over(previous, client, is_clean).await;
        }
        if is_online || previous != self.node.id() {
            match export().await {
                Some(Reply::Session(newer)) => copy = newer,
                Some(_) => return Ok(()),
                None => {}
            }
        }
        // The client id has passed to another user since this node last served it.
        if let Some(stale) = local
            .filter(|it| it.user != copy.header.user && it.connected_at < copy.header.connected_at)
        {
            let _ = self.delete_locally(client, stale.connection).await;
        }
        if is_clean {
            let request = deletion(client, copy.header.connection);
            self.ask_cluster(client, request).await;
        } else if copy.header.expiry.is_persistent() {
            let _ = self.import_locally(client, *copy).await;
        }
        Ok(())
    }

    /// Uploads the session of a connect that `began` at this time. The connect waits for a persistent one, so that a client which
    /// moves on at once finds it.
    pub(crate) async fn announce(&self, client: &ClientId, header: &SessionHeader, began: Instant) {
        let upload = timeout_at(began + DOWNLOAD_TIMEOUT, self.upload(client, None));
        if !(header.expiry.is_persistent() && matches!(upload.await, Ok(Ok(())))) {
            self.mirror.mark(client, None);
        }
    }

    /// Returns `None` unless the client's coordinator in the cluster replies soon.
    pub(crate) async fn ask_cluster(&self, client: &str, request: Request) -> Option<Reply> {
        let may_respond =
            self.node.cluster.has_majority() && SESSIONS.exists_in(&self.node.catalog());
        let reply = may_respond.then(|| self.call_once(partition_of(client), request))?;
        timeout(DOWNLOAD_TIMEOUT, reply).await.ok()?.ok()
    }

    async fn upload(&self, client: &ClientId, closed: Option<ConnectionId>) -> Result<(), Outage> {
        let index = partition_of(client);
        let export = Request::Export(client.clone());
        let local = match self.call_once(LOCAL_PARTITION, export).await? {
            Reply::Session(it) if it.header.connection.owner.node == self.node.id() => Some(it),
            _ => None,
        };
        if local.is_none() && closed.is_none() {
            return Ok(());
        }
        if !self.node.cluster.has_majority() {
            return Err(Outage::NoMajority);
        }
        self.prepare(index).await?;
        match (local, closed) {
            (Some(session), _) => self.offer(client, session).await,
            (None, Some(id)) => {
                if self.call_once(index, deletion(client, id)).await? == Reply::Missing {
                    self.doubt_state(client);
                }
                Ok(())
            }
            (None, None) => Ok(()),
        }
    }

    /// Sends a copy to the cluster, and acts on its verdict.
    async fn offer(
        &self,
        client: &ClientId,
        mut session: Box<StoredSession>,
    ) -> Result<(), Outage> {
        let (id, index) = (session.header.connection, partition_of(client));
        if !session.header.is_online() && !self.mirror.is_final.load(SeqCst) {
            session.header.will = overdue_will(&session.header, self.node.time());
        }
        let handle = self.connections.get(id);
        match &handle {
            Some(handle) => handle.is_offered.store(true, SeqCst),
            // It has closed since the export, and has marked the session again.
            None if session.header.is_online() => return Ok(()),
            None => {}
        }
        let has_will = session.header.will.is_some();
        let is_known = handle
            .as_ref()
            .is_some_and(|it| it.is_uploaded.load(SeqCst));
        let request = Request::Import {
            client: client.clone(),
            session,
            is_known,
        };
        match self.call_once(index, request).await? {
            Reply::Full => return Err(Outage::NoLeader),
            Reply::Lost => self.evict_own(id, Eviction::Outdated).await,
            reply @ (Reply::Fenced | Reply::Merged(_)) => {
                self.evict_own(id, Eviction::Superseded).await;
                if let Reply::Merged(later) = reply {
                    self.evict(later, Eviction::Outdated).await;
                }
                self.delete_locally(client, id).await?;
                self.doubt_state(client);
            }
            Reply::Session(earlier) => {
                self.evict_own(id, Eviction::Outdated).await;
                self.import_locally(client, *earlier).await?;
                self.mirror.mark(client, None);
            }
            reply => {
                if let Some(handle) = handle {
                    handle.is_uploaded.store(true, SeqCst);
                    // The cluster may have published the will of the client's previous connection before this upload.
                    if handle.began_alone && has_will {
                        handle.evict(Eviction::Outdated);
                    }
                }
                if let Reply::Occupied(replaced) = reply {
                    self.evict(replaced, Eviction::TakenOver).await;
                }
            }
        }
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
            Reply::Occupied(replaced) => self.evict_own(replaced, Eviction::Superseded).await,
            Reply::Merged(later) => self.evict_own(later, Eviction::Outdated).await,
            _ => {}
        }
        Ok(())
    }
}

/// Returns the will of an offline session as the cluster gets it: due a little later, and only while its delay is running.
fn overdue_will(header: &SessionHeader, time: Timestamp) -> Option<Arc<Will>> {
    let mut will = header.will.clone()?;
    let delay = &mut Arc::make_mut(&mut will).delay_seconds;
    *delay = delay.saturating_add(WILL_GRACE_SECONDS);
    (header.will_due_at()? > time).then_some(will)
}
