//! Runs the SWIM state machine over UDP.

mod counters;
mod resolve;
mod run;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use model::limits::MEMBERSHIP_REQUESTS_MAX;
use model::{Clock, ClusterId, NodeId};
use parking_lot::Mutex;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

pub use counters::GossipCounters;

use super::{MemberId, MemberView, Membership, RegisteredMember, SwimTimings};
use crate::ClusterKeys;

#[derive(Debug)]
pub struct GossipOptions {
    /// The identity of this process. The catalog must already have confirmed its incarnation.
    pub me: MemberId,
    pub cluster: ClusterId,
    /// The cluster keys. Without them, datagrams are not authenticated, and only loopback senders are accepted.
    pub keys: Option<ClusterKeys>,
    pub profile: SwimTimings,
    pub seed: u64,
}

/// A client for another node's `MemberSync` service.
pub trait MemberSyncClient: Send + Sync + 'static {
    /// Sends `body` and returns the response, or `None` if the call fails or times out.
    fn exchange(&self, with: NodeId, body: Bytes) -> BoxFuture<'static, Option<Bytes>>;
}

pub struct Gossip {
    requests: mpsc::Sender<Request>,
    member_list: watch::Sender<Vec<RegisteredMember>>,
    view: watch::Receiver<Arc<MemberView>>,
    counters: Arc<Mutex<GossipCounters>>,
    started: watch::Sender<bool>,
    task: Mutex<Option<JoinHandle<()>>>,
}

/// The channel ends that the task of a [`Gossip`] takes when it starts.
#[derive(Debug)]
pub struct GossipInbox {
    incoming: mpsc::Receiver<Request>,
    member_lists: watch::Receiver<Vec<RegisteredMember>>,
    publish: watch::Sender<Arc<MemberView>>,
}

#[derive(Debug)]
enum Request {
    MemberList(Vec<super::ResolvedMember>),
    Asked(Bytes, oneshot::Sender<Option<Bytes>>),
    Exited(NodeId),
    Keys(Option<ClusterKeys>),
    Leave,
}

impl Gossip {
    /// Starts the task on `socket`. All messages are ignored until the member list is set.
    pub fn start(
        options: GossipOptions,
        socket: UdpSocket,
        clock: Arc<dyn Clock>,
        exchange: Arc<dyn MemberSyncClient>,
    ) -> Self {
        let (gossip, inbox) = Self::new();
        gossip.run(inbox, options, socket, clock, exchange);
        gossip
    }

    /// Creates a handle without a task, for components that are built before the node is registered. Start it with
    /// [`Self::run`].
    pub fn new() -> (Self, GossipInbox) {
        let (requests, incoming) = mpsc::channel(MEMBERSHIP_REQUESTS_MAX);
        let (member_list, member_lists) = watch::channel(Vec::new());
        let (publish, view) = watch::channel(Arc::default());
        let gossip = Self {
            requests,
            member_list,
            view,
            counters: Arc::default(),
            started: watch::Sender::new(false),
            task: Mutex::default(),
        };
        let inbox = GossipInbox {
            incoming,
            member_lists,
            publish,
        };
        (gossip, inbox)
    }

    pub fn run(
        &self,
        inbox: GossipInbox,
        options: GossipOptions,
        socket: UdpSocket,
        clock: Arc<dyn Clock>,
        exchange: Arc<dyn MemberSyncClient>,
    ) {
        let resolver = resolve::run(inbox.member_lists, self.requests.clone(), resolve::look_up);
        let shared = run::TaskContext {
            publish: inbox.publish,
            counters: Arc::clone(&self.counters),
            clock,
            exchange,
        };
        let run = run::run(options, socket, shared, inbox.incoming);
        let task = tasks::spawn(async move {
            tokio::select! {
                () = run => {}
                () = resolver => {}
            }
        });
        *self.task.lock() = Some(task);
        self.started.send_replace(true);
    }

    pub fn is_started(&self) -> bool {
        *self.started.borrow()
    }

    /// Handles a `MemberSync` call. Returns `None` if the request is malformed or the task has stopped.
    pub async fn answer(&self, body: Bytes) -> Option<Bytes> {
        self.started.subscribe().wait_for(|it| *it).await.ok()?;
        let (answer, answered) = oneshot::channel();
        self.requests
            .send(Request::Asked(body, answer))
            .await
            .ok()?;
        answered.await.ok().flatten()
    }

    pub async fn set_keys(&self, keys: Option<ClusterKeys>) {
        let _ = self.requests.send(Request::Keys(keys)).await;
    }

    /// Reports that nothing listens on a node's port.
    pub async fn report_exit(&self, node: NodeId) {
        let _ = self.requests.send(Request::Exited(node)).await;
    }

    pub fn counters(&self) -> GossipCounters {
        *self.counters.lock()
    }

    /// Announces that this node is leaving, and stops the task. The last view stays readable.
    pub async fn close(&self) {
        let _ = self.requests.send(Request::Leave).await;
        let task = self.task.lock().take();
        if let Some(task) = task {
            let _ = task.await;
        }
    }
}

impl Membership for Gossip {
    fn view(&self) -> Arc<MemberView> {
        Arc::clone(&self.view.borrow())
    }

    fn watch(&self) -> watch::Receiver<Arc<MemberView>> {
        self.view.clone()
    }

    fn set_member_list(&self, member_list: Vec<RegisteredMember>) {
        self.member_list.send_if_modified(|known| {
            let is_new = *known != member_list;
            *known = member_list;
            is_new
        });
    }
}

impl fmt::Debug for Gossip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gossip")
            .field("view", &self.view.borrow())
            .field("counters", &self.counters())
            .finish_non_exhaustive()
    }
}

impl Drop for Gossip {
    fn drop(&mut self) {
        if let Some(task) = self.task.lock().take() {
            task.abort();
        }
    }
}
