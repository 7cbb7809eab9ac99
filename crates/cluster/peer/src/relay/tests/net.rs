//! A network of a few nodes in simulated time, with cut links, slow links and paused nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{PeerIdentity, Refusal};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use model::{BootId, ClusterId, Incarnation, NodeId, StorageId};
use parking_lot::{Mutex, MutexGuard};
use sorted::{SortedMap, SortedSet};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    AdmissionPolicy, CallError, CallHandler, Caller, DeliveryState, DirectLinks, Routes, SentFlag,
    Service, ServiceLane, answer_passed,
};

/// The time that a message takes on a link that is not slowed down.
pub(super) const DELAY: Duration = Duration::from_millis(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Net {
    nodes: SortedMap<u16, Routes>,
    state: Mutex<State>,
}

/// The injected faults. A link is a pair of node ids: `(from, to)`.
#[derive(Default)]
pub(super) struct State {
    /// Links that carry no call from the first node to the second.
    pub cut: SortedSet<(u16, u16)>,
    pub delays: SortedMap<(u16, u16), Duration>,
    /// Links on which other data keeps arriving.
    pub busy: SortedSet<(u16, u16)>,
    pub paused: SortedSet<u16>,
    /// Nodes whose process has exited.
    pub ended: SortedSet<u16>,
    /// Nodes of a release that cannot relay.
    pub old: SortedSet<u16>,
    connections: SortedMap<(u16, u16), Instant>,
    arrived: Vec<Service>,
}

#[derive(Clone)]
pub(super) struct Port {
    net: Arc<Net>,
    me: u16,
}

/// Waits for as many milliseconds as the request says, and answers with the caller's id.
pub(super) struct Echo;

/// An admission policy that rejects only node 66.
pub(super) struct Gate;

impl Net {
    pub(super) fn of(count: u16) -> Arc<Self> {
        let nodes = (1..=count).map(|id| (id, Routes::default())).collect();
        let state = Mutex::default();
        Arc::new(Self { nodes, state })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn cut(&self, a: u16, b: u16) {
        self.state().cut.extend([(a, b), (b, a)]);
    }

    pub(super) fn port(self: &Arc<Self>, me: u16) -> Port {
        let net = Arc::clone(self);
        Port { net, me }
    }

    pub(super) fn count(&self, service: Service) -> usize {
        let state = self.state();
        state.arrived.iter().filter(|it| **it == service).count()
    }
}

impl Port {
    /// Makes a call that the target answers after `millis`.
    pub(super) async fn ask(&self, to: u16, millis: u64) -> Result<Bytes, CallError> {
        let body = Bytes::from(millis.to_string());
        let call = (self.routes()).call(self, NodeId(to), Service::Broker, body, CALL_TIMEOUT);
        call.await
    }

    pub(super) fn routes(&self) -> &Routes {
        &self.net.nodes[&self.me]
    }

    pub(super) fn relay_for(&self, to: u16) -> Option<u16> {
        self.routes().relay_for(NodeId(to)).map(|relay| relay.0)
    }

    /// Carries one message of a call to `to`, once the link lets it through.
    async fn travel(&self, to: u16) {
        let is_blocked = || {
            let state = self.net.state();
            state.cut.contains(&(self.me, to)) || state.paused.contains(&to)
        };
        let delay = self.net.state().delays.get(&(self.me, to)).copied();
        sleep(delay.unwrap_or(DELAY)).await;
        while is_blocked() {
            sleep(DELAY * 10).await;
        }
    }

    async fn carry(
        &self,
        to: u16,
        service: Service,
        body: Bytes,
        dispatch: &SentFlag,
    ) -> Result<Bytes, CallError> {
        if self.net.state().ended.contains(&to) {
            return Err(CallError::Unreachable {
                address: to.to_string(),
                reason: "refused".to_owned(),
            });
        }
        let link = (self.me, to);
        if !self.net.state().connections.contains_key(&link) {
            self.travel(to).await;
            self.net.state().connections.insert(link, Instant::now());
        }
        dispatch.set(DeliveryState::Unknown);
        self.travel(to).await;
        self.net.state().arrived.push(service);
        let there = self.net.port(to);
        let by = caller(self.me);
        let is_old = self.net.state().old.contains(&to);
        let answer = match service {
            Service::Ping => body,
            Service::Relay | Service::Passed if is_old => {
                return Err(CallError::UnknownService);
            }
            Service::Relay => there.routes().pass_on(&there, by.claim, body).await,
            Service::Passed => answer_passed(&Echo, &Gate, by, body).await,
            service => Echo.handle(by, service, body).await,
        };
        self.travel(to).await;
        self.net.state().connections.insert(link, Instant::now());
        Ok(answer)
    }
}

impl DirectLinks for Port {
    fn call<'a>(
        &'a self,
        to: NodeId,
        on: ServiceLane,
        body: Bytes,
        limit: Duration,
        dispatch: &'a SentFlag,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        let carried = timeout(limit, self.carry(to.0, on.service, body, dispatch));
        let timed_out = |_| {
            let delivery = dispatch.delivery();
            Err(CallError::TimedOut { delivery })
        };
        carried.map(move |it| it.unwrap_or_else(timed_out)).boxed()
    }

    fn others(&self, _: NodeId) -> Vec<NodeId> {
        let others = self.net.nodes.keys().filter(|id| **id != self.me);
        others.copied().map(NodeId).collect()
    }

    fn round_trip(&self, to: NodeId) -> Duration {
        let state = self.net.state();
        let link = (self.me, to.0);
        // The delay on a busy link is queueing, which a minimum round-trip time would not include.
        let delay = state.delays.get(&link);
        *delay
            .filter(|_| !state.busy.contains(&link))
            .unwrap_or(&DELAY)
            * 2
    }

    fn silence(&self, to: NodeId) -> Option<Duration> {
        let state = self.net.state();
        let link = (self.me, to.0);
        if state.busy.contains(&link) {
            Some(Duration::ZERO)
        } else {
            state.connections.get(&link).map(Instant::elapsed)
        }
    }

    fn disconnect(&self, to: NodeId) {
        self.net.state().connections.remove(&(self.me, to.0));
    }
}

impl CallHandler for Echo {
    fn handle(&self, from: Caller, _: Service, body: Bytes) -> BoxFuture<'_, Bytes> {
        let millis = String::from_utf8_lossy(&body).parse().unwrap();
        let answer = Bytes::from(format!("to {}", from.node().unwrap().0));
        sleep(Duration::from_millis(millis))
            .map(|()| answer)
            .boxed()
    }
}

impl AdmissionPolicy for Gate {
    fn claim(&self) -> PeerIdentity {
        caller(0).claim
    }

    fn admit(&self, claim: &PeerIdentity) -> Result<(), Refusal> {
        match claim.id {
            Some(NodeId(66)) => Err(Refusal::Removed(NodeId(66))),
            _ => Ok(()),
        }
    }
}

pub(super) fn caller(id: u16) -> Caller {
    let claim = PeerIdentity {
        cluster: Some(ClusterId::from_bytes([1; 16])),
        id: Some(NodeId(id)),
        storage: StorageId::from_bytes([2; 16]),
        boot: BootId::from_bytes([3; 16]),
        known_boots: Vec::new(),
        incarnation: Incarnation(1),
    };
    Caller {
        claim,
        release: None,
        address: ([127, 0, 0, 1], 1).into(),
        certificate: None,
    }
}
