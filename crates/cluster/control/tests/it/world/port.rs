//! The simulated network, failure detector, clock and random source.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use catalog::RaftId;
use control::{
    BoxFuture, Clock, Control, Entropy, Liveness, MemberLiveness, Network, NetworkError,
};
use model::{BootId, Instant, NodeId, Timestamp};
use parking_lot::Mutex;
use sorted::{SortedMap, SortedSet};

/// The default one-way latency.
const LATENCY: Duration = Duration::from_millis(2);

#[derive(Debug)]
pub(super) struct WorldState {
    origin: tokio::time::Instant,
    pub(super) running: Mutex<SortedMap<u16, Control>>,
    /// The cut links, as `(from, to)`.
    pub(super) cut: Mutex<SortedSet<(u16, u16)>>,
    pub(super) latency: Mutex<Duration>,
    pub(super) members: Mutex<SortedMap<NodeId, MemberLiveness>>,
    drawn: AtomicU64,
    pub(super) arrived: Mutex<SortedMap<u16, u64>>,
    /// The number of delivered messages, and a hash of their contents, routes and times.
    pub(super) heard: Mutex<(u64, u64)>,
    /// The last request of each kind that arrived anywhere.
    pub(super) last_requests: Mutex<SortedMap<u8, Bytes>>,
    /// A request, and the answer that replaces the real one once.
    pub(super) canned: Mutex<Option<(Bytes, Bytes)>>,
}

impl WorldState {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            origin: tokio::time::Instant::now(),
            running: Mutex::default(),
            cut: Mutex::default(),
            latency: Mutex::new(LATENCY),
            members: Mutex::default(),
            drawn: AtomicU64::new(seed << 32),
            arrived: Mutex::default(),
            heard: Mutex::default(),
            last_requests: Mutex::default(),
            canned: Mutex::default(),
        }
    }

    pub(super) fn now(&self) -> Instant {
        Instant::ZERO.after(self.origin.elapsed())
    }

    fn note_message(&self, from: u16, to: RaftId, message: &[u8]) {
        *self.arrived.lock().entry(to.node().0).or_default() += 1;
        let mut heard = self.heard.lock();
        let mut bytes = message.to_vec();
        bytes.extend(from.to_be_bytes());
        bytes.extend(to.0.to_be_bytes());
        bytes.extend(self.now().as_nanos().to_be_bytes());
        bytes.extend(heard.1.to_be_bytes());
        // FNV-1a.
        let hash = bytes.iter().fold(0xCBF2_9CE4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01B3)
        });
        *heard = (heard.0 + 1, hash);
    }

    fn is_cut(&self, from: u16, to: u16) -> bool {
        self.cut.lock().contains(&(from, to))
    }

    fn running(&self, id: RaftId) -> Option<Control> {
        let control = self.running.lock().get(&id.node().0).cloned()?;
        let is_asked = |member: control::Member| member.raft_id == id;
        control
            .identity()
            .member
            .is_none_or(is_asked)
            .then_some(control)
    }
}

#[derive(Debug)]
pub(super) struct Port {
    id: u16,
    /// The calling process's boot id. Calls fail until it is set.
    boot: OnceLock<BootId>,
    shared: Arc<WorldState>,
}

impl Port {
    pub(super) const fn new(id: u16, shared: Arc<WorldState>) -> Self {
        let boot = OnceLock::new();
        Self { id, boot, shared }
    }

    pub(super) fn set_boot(&self, boot: BootId) {
        self.boot.set(boot).unwrap();
    }
}

impl Network for Port {
    fn call(
        &self,
        to: RaftId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, NetworkError>> {
        let shared = self.shared.clone();
        let from = self.id;
        let boot = self.boot.get().copied();
        let latency = *self.shared.latency.lock();
        Box::pin(async move {
            let lost = async || {
                tokio::time::sleep(deadline).await;
                Err(NetworkError::TimedOut)
            };
            tokio::time::sleep(latency).await;
            if shared.is_cut(from, to.node().0) {
                return lost().await;
            }
            let sender = shared.running.lock().get(&from).cloned();
            let sender = sender.and_then(|control| control.identity().member);
            let Some(((target, sender), boot)) = shared.running(to).zip(sender).zip(boot) else {
                return Err(NetworkError::Unreachable("refused".to_owned()));
            };
            // Like the real handshake, reject nodes of another cluster.
            let theirs = target.identity().member.map(|member| member.cluster);
            if theirs.is_some_and(|theirs| theirs != sender.cluster) {
                return Err(NetworkError::Unreachable("another cluster".to_owned()));
            }
            shared.note_message(from, to, &request);
            let of_kind = request.first().map(|kind| (*kind, request.clone()));
            shared.last_requests.lock().extend(of_kind);
            if let Some((_, answer)) = shared.canned.lock().take_if(|it| it.0 == request) {
                return Ok(answer);
            }
            // Spawned, so that the handler continues if the caller gives up.
            let answer =
                tokio::spawn(async move { target.handle(sender.raft_id, boot, request).await });
            let Ok(Ok(answer)) = tokio::time::timeout(deadline, answer).await else {
                return Err(NetworkError::TimedOut);
            };
            tokio::time::sleep(latency).await;
            if shared.is_cut(to.node().0, from) || shared.running(to).is_none() {
                return lost().await;
            }
            Ok(answer)
        })
    }

    fn round_trip(&self, _: RaftId) -> Option<Duration> {
        Some(*self.shared.latency.lock() * 2)
    }
}

impl Liveness for Port {
    fn members(&self) -> Vec<(NodeId, MemberLiveness)> {
        let members = self.shared.members.lock();
        members.iter().map(|(id, is)| (*id, *is)).collect()
    }
}

impl Clock for Port {
    fn now(&self) -> Instant {
        self.shared.now()
    }

    fn wall(&self) -> Timestamp {
        let millis = i64::try_from(self.shared.origin.elapsed().as_millis()).unwrap();
        Timestamp::from_millis(1_800_000_000_000 + millis).unwrap()
    }
}

impl Entropy for Port {
    fn fill(&self, bytes: &mut [u8]) {
        model::Rng::new(self.shared.drawn.fetch_add(1, Ordering::Relaxed)).fill(bytes);
    }
}
