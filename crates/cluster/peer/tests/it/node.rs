//! A minimal node with a scriptable service.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catalog::{PeerIdentity, Refusal};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use model::{BootId, ClusterId, Incarnation, NodeId, StorageId};
use parking_lot::Mutex;
use peer::{
    AdmissionPolicy, CallError, CallHandler, Caller, ClusterKey, ClusterKeys, PeerOptions,
    PeerSecurity, PeerTimings, Peers, RejectingSide, Rejection, RejectionCode, Service, Target,
};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// A timeout that a test reaches only with [`fast_forward`].
pub(crate) const EXPIRY: Duration = Duration::from_secs(20);

type CallTask = JoinHandle<Result<Bytes, CallError>>;

pub(crate) struct Node {
    pub(crate) peers: Peers,
    pub(crate) identity: Arc<Identity>,
    pub(crate) service: Arc<TestService>,
    pub(crate) address: String,
}

impl Node {
    pub(crate) async fn start(claim: PeerIdentity, security: PeerSecurity) -> Self {
        Self::start_at("127.0.0.1:0", claim, security).await
    }

    pub(crate) async fn start_at(
        address: &str,
        claim: PeerIdentity,
        security: PeerSecurity,
    ) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        Self::build(listener, timings(), claim, security)
    }

    /// Starts a node without TLS, with changed timings.
    pub(crate) async fn with_timings(id: u16, change: impl FnOnce(&mut PeerTimings)) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut timings = timings();
        change(&mut timings);
        Self::build(listener, timings, claim(id), PeerSecurity::loopback())
    }

    fn build(
        listener: TcpListener,
        timings: PeerTimings,
        claim: PeerIdentity,
        security: PeerSecurity,
    ) -> Self {
        let identity = Identity::new(claim);
        let options = PeerOptions {
            timings,
            ..PeerOptions::new(security, 1)
        };
        let peers = Peers::new(options, Arc::clone(&identity) as Arc<dyn AdmissionPolicy>);
        let service = Arc::new(TestService::default());
        let address = peers.serve(listener, Arc::clone(&service) as Arc<dyn CallHandler>);
        Self {
            peers,
            identity,
            service,
            address: address.unwrap().to_string(),
        }
    }

    pub(crate) async fn plain(id: u16) -> Self {
        Self::start(claim(id), PeerSecurity::loopback()).await
    }

    pub(crate) async fn pair() -> [Self; 2] {
        [Self::plain(1).await, Self::plain(2).await]
    }

    pub(crate) fn target(&self) -> Target {
        Target {
            address: self.address.clone(),
            expect: self.identity.claim().id,
        }
    }

    pub(crate) async fn call(
        &self,
        other: &Self,
        service: Service,
        body: impl Into<Bytes>,
    ) -> Result<Bytes, CallError> {
        let target = other.target();
        let answer = self.peers.call(&target, service, body.into(), TIMEOUT);
        answer.await
    }

    pub(crate) async fn ask(&self, other: &Self, words: &str) -> Result<Bytes, CallError> {
        self.call(other, Service::Broker, words.to_owned()).await
    }

    pub(crate) async fn ask_at(
        &self,
        target: &Target,
        words: &str,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        let words = Bytes::copy_from_slice(words.as_bytes());
        self.peers
            .call(target, Service::Broker, words, deadline)
            .await
    }

    pub(crate) fn begin_to_ask(&self, other: &Self, body: impl Into<Bytes>) -> CallTask {
        self.spawn_call(other.target(), body)
    }

    pub(crate) fn spawn_call(&self, target: Target, body: impl Into<Bytes>) -> CallTask {
        let peers = self.peers.clone();
        let body = body.into();
        tokio::spawn(async move { peers.call(&target, Service::Broker, body, TIMEOUT).await })
    }

    /// Waits until the node's service is handling exactly `calls` calls.
    pub(crate) async fn until_running(&self, calls: usize) {
        let what = format!("{calls} calls are running");
        eventually(&what, || self.service.running() == calls).await;
    }
}

/// Returns timeouts that a busy machine does not reach.
fn timings() -> PeerTimings {
    PeerTimings {
        connect: TIMEOUT,
        ping: Duration::from_millis(50),
        silence: TIMEOUT * 10,
        backoff_min: Duration::from_millis(5),
        backoff_max: Duration::from_millis(50),
        ..PeerTimings::default()
    }
}

/// Returns the identity of node `id` of the test cluster, in its first boot.
pub(crate) fn claim(id: u16) -> PeerIdentity {
    let [high, low] = id.to_be_bytes();
    PeerIdentity {
        cluster: Some(ClusterId::from_bytes([0xC1; 16])),
        id: Some(NodeId(id)),
        storage: StorageId::from_bytes([high, low, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 5]),
        boot: BootId::from_bytes([high, low, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]),
        known_boots: vec![],
        incarnation: Incarnation(1),
    }
}

/// Returns one key for each byte. The first key is used for sending.
pub(crate) fn cluster_keys(bytes: &[u8]) -> ClusterKeys {
    let keys = bytes.iter().map(|byte| ClusterKey::from_bytes([*byte; 32]));
    ClusterKeys::new(keys.collect()).unwrap()
}

pub(crate) fn unjoined() -> PeerIdentity {
    PeerIdentity {
        cluster: None,
        id: None,
        ..claim(999)
    }
}

type Policy = Box<dyn Fn(&PeerIdentity) -> Result<(), Refusal> + Send + Sync>;

pub(crate) struct Identity {
    claim: Mutex<PeerIdentity>,
    policy: Mutex<Policy>,
}

impl Identity {
    pub(crate) fn new(claim: PeerIdentity) -> Arc<Self> {
        Arc::new(Self {
            claim: Mutex::new(claim),
            policy: Mutex::new(Box::new(|_| Ok(()))),
        })
    }

    pub(crate) fn become_known_as(&self, claim: PeerIdentity) {
        *self.claim.lock() = claim;
    }

    pub(crate) fn admit_only(
        &self,
        policy: impl Fn(&PeerIdentity) -> Result<(), Refusal> + Send + Sync + 'static,
    ) {
        *self.policy.lock() = Box::new(policy);
    }
}

impl AdmissionPolicy for Identity {
    fn claim(&self) -> PeerIdentity {
        self.claim.lock().clone()
    }

    fn admit(&self, claim: &PeerIdentity) -> Result<(), Refusal> {
        (self.policy.lock())(claim)
    }
}

/// A service whose response depends on the start of the request:
///
/// - `count`: the request's length;
/// - `wait`: the rest of the request, once `gate` has a permit;
/// - `give N`: N bytes, once `gate` has a permit;
/// - `panic`: no response, because the handler panics;
/// - `whoami`: the caller's id;
/// - `maybe ID`: whether the caller's certificate is valid for ID;
/// - anything else: an echo.
pub(crate) struct TestService {
    pub(crate) gate: Semaphore,
    running: AtomicUsize,
    seen: AtomicUsize,
}

impl Default for TestService {
    fn default() -> Self {
        Self {
            gate: Semaphore::new(0),
            running: AtomicUsize::new(0),
            seen: AtomicUsize::new(0),
        }
    }
}

impl TestService {
    pub(crate) fn running(&self) -> usize {
        self.running.load(Ordering::SeqCst)
    }

    pub(crate) fn seen(&self) -> usize {
        self.seen.load(Ordering::SeqCst)
    }
}

impl CallHandler for TestService {
    fn handle(&self, from: Caller, _: Service, body: Bytes) -> BoxFuture<'_, Bytes> {
        self.seen.fetch_add(1, Ordering::SeqCst);
        async move {
            let _working = RunningGuard::begin(&self.running);
            if body.starts_with(b"count") {
                return Bytes::from(body.len().to_string());
            }
            if body.starts_with(b"wait") {
                self.gate.acquire().await.unwrap().forget();
                return body.slice(4..);
            }
            if let Some(count) = body.strip_prefix(b"give ") {
                let count = str::from_utf8(count).unwrap().parse().unwrap();
                self.gate.acquire().await.unwrap().forget();
                return Bytes::from(vec![0; count]);
            }
            assert!(!body.starts_with(b"panic"), "as the test wants");
            if body.starts_with(b"whoami") {
                return Bytes::from(format!("{:?}", from.node().map(|id| id.0)));
            }
            if let Some(id) = body.strip_prefix(b"maybe ") {
                let id: NodeId = str::from_utf8(id).unwrap().parse().unwrap();
                return Bytes::from(from.may_be(id).to_string());
            }
            body
        }
        .boxed()
    }
}

struct RunningGuard<'a>(&'a AtomicUsize);

impl<'a> RunningGuard<'a> {
    fn begin(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::SeqCst);
        Self(count)
    }
}

impl Drop for RunningGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Polls `condition` without blocking the runtime.
pub(crate) async fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let started = std::time::Instant::now();
    while !condition() {
        assert!(
            started.elapsed() < TIMEOUT,
            "{what}: not within {TIMEOUT:?}"
        );
        time::sleep(Duration::from_millis(2)).await;
    }
}

/// Awaits `future` while the clock jumps ahead by a second at a time. Between the jumps, sockets get real time to work.
/// Needs a runtime with one thread.
pub(crate) async fn fast_forward<T>(future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    loop {
        if let Ok(output) = time::timeout(Duration::from_millis(5), &mut future).await {
            return output;
        }
        time::pause();
        time::advance(Duration::from_secs(1)).await;
        time::resume();
    }
}

#[track_caller]
pub(crate) fn assert_rejected<T: std::fmt::Debug>(
    outcome: Result<T, CallError>,
    code: RejectionCode,
    by: RejectingSide,
) -> Rejection {
    match outcome {
        Err(CallError::Refused(rejection)) => {
            assert_eq!((rejection.code, rejection.by), (code, by), "{rejection}");
            rejection
        }
        other => panic!("should be refused: {other:?}"),
    }
}
