//! Relays calls through a third node when the network link between two nodes is cut.
//!
//! Two nodes may fail to reach each other although a third node reaches both. That node then relays their calls: one
//! hop, never two.
//!
//! ```text
//! caller ── Relay ─► a node that reaches both ── Passed ─► the target
//! ```
//!
//! While calls to a node are in flight, a `monitor` watches the link and chooses the route. When the route changes, the
//! calls on the old route end at once. A request that was not sent yet takes the new route. Any other call fails with
//! [`CallError::Rerouted`], because only its caller knows whether it is safe to retry.
//!
//! The relay forwards the identity that the caller has proven in its handshake, and the target trusts the relay. A node
//! whose release lacks the relay services refuses them, and is not used as a relay again for a minute.

mod message;
mod monitor;
mod path;
mod probe;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::PeerIdentity;
use futures_util::future::BoxFuture;
use model::{NodeId, limits};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

pub use self::message::{ForwardedCall, RelayRequest};
use self::message::{decode_response, encode_failure, encode_response};
use self::path::{Path, PathCallGuard, Route};
use crate::{
    AdmissionPolicy, CallError, CallHandler, Caller, DeliveryState, Lane, SentFlag, Service,
    ServiceLane,
};

/// If a direct call fails sooner than this, the target's host has probably refused the connection, because the target's
/// process has exited.
const REFUSED_WITHIN: Duration = Duration::from_millis(100);
const ATTEMPTS_MAX: usize = 3;

/// The direct connections to other nodes.
pub trait DirectLinks: Clone + Send + Sync + 'static {
    /// Calls a node on the given lane without a relay, and records in `dispatch` whether the request may have been
    /// sent.
    fn call<'a>(
        &'a self,
        to: NodeId,
        on: ServiceLane,
        body: Bytes,
        timeout: Duration,
        dispatch: &'a SentFlag,
    ) -> BoxFuture<'a, Result<Bytes, CallError>>;

    /// Returns the nodes that could relay calls to `to`, the best first.
    fn others(&self, to: NodeId) -> Vec<NodeId>;

    /// Returns the measured round-trip time to a node, or zero.
    fn round_trip(&self, to: NodeId) -> Duration;

    /// Returns the time since a node last showed activity on any connection to it; `None` without a connection.
    fn silence(&self, to: NodeId) -> Option<Duration>;

    /// Discards the connections to a node, so that the next direct call connects again.
    fn disconnect(&self, to: NodeId);
}

/// The routes from this node to all other nodes. Clones share them.
#[derive(Debug, Clone)]
pub struct Routes(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    paths: Mutex<SortedMap<NodeId, Arc<Path>>>,
    relayed_calls: Semaphore,
}

#[derive(Debug, Clone)]
struct Call {
    to: NodeId,
    service: Service,
    body: Bytes,
    deadline: Instant,
}

impl Default for Routes {
    fn default() -> Self {
        Self(Arc::new(Inner {
            paths: Mutex::default(),
            relayed_calls: Semaphore::new(limits::PEER_RELAYED_CALLS_MAX),
        }))
    }
}

impl Routes {
    /// Calls a node, through a relay if the direct link is cut.
    ///
    /// # Errors
    /// As [`crate::Peers::call`], and [`CallError::Rerouted`].
    pub async fn call(
        &self,
        direct: &impl DirectLinks,
        to: NodeId,
        service: Service,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let call = Call {
            to,
            service,
            body,
            deadline: Instant::now() + timeout,
        };
        let mut in_flight = self.track(direct, to);
        let mut attempts = 0;

        loop {
            let relay = in_flight.path().route().relay();
            let started = Instant::now();
            let answer = match relay {
                Some(relay) => self.call_via(direct, relay, in_flight.path(), &call).await,
                None => call_directly(direct, &mut in_flight, service.lane(), call.clone()).await,
            };
            let error = match answer {
                Err(error) if blames_route(&error, relay) => error,
                answer => return answer,
            };

            // If the target's process may have exited, return the error without waiting for a probe, for fast failover.
            let may_have_ended = relay.is_none()
                && (error.delivery() == DeliveryState::Unknown
                    || started.elapsed() < REFUSED_WITHIN);
            let path = in_flight.path();
            if let Some(probed) = path.report_failure(relay)
                && !may_have_ended
            {
                let _ = timeout_at(call.deadline, probed).await;
            }

            attempts += 1;
            if path.route().relay() == relay || call.time_left().is_zero() {
                return Err(error);
            }
            if error.delivery() == DeliveryState::Unknown {
                return Err(CallError::Rerouted);
            }
            if attempts == ATTEMPTS_MAX {
                return Err(error);
            }
        }
    }

    /// Returns whether a node answers a ping in time, directly or through a relay.
    pub async fn answers(&self, direct: &impl DirectLinks, to: NodeId, timeout: Duration) -> bool {
        // Tracking the ping as a call starts the monitor, which probes the link if it stays silent.
        let in_flight = self.track(direct, to);
        let head_start = match in_flight.path().route() {
            Route::Via(_) => Duration::ZERO,
            Route::Direct | Route::Unreachable => timeout / 4,
        };
        self.first_answer(direct, to, head_start, timeout).await != Route::Unreachable
    }

    pub fn relay_for(&self, to: NodeId) -> Option<NodeId> {
        self.0.paths.lock().get(&to)?.route().relay()
    }

    /// Handles [`Service::Relay`]: forwards a call from the node `from` to its target.
    pub async fn pass_on(
        &self,
        direct: &impl DirectLinks,
        from: PeerIdentity,
        body: Bytes,
    ) -> Bytes {
        let refused = |why: &str| encode_failure(DeliveryState::NotSent, why);
        let Some(relayed) = RelayRequest::decode(body) else {
            return refused("a call that cannot be passed on");
        };
        let RelayRequest { to, service, .. } = relayed;
        if self.relay_for(to).is_some() {
            return refused("it is not reached from here either");
        }
        let Ok(_permit) = self.0.relayed_calls.try_acquire() else {
            return refused("too many calls are passed on here");
        };

        let passed = ForwardedCall {
            from,
            service,
            body: relayed.body,
        };
        let call = Call {
            to,
            service: Service::Passed,
            body: passed.encode(),
            deadline: Instant::now() + relayed.timeout,
        };

        let lane = service.lane();
        let answer = match service {
            // A relayed ping must not start probes, or the probes for a dead node would trigger each other endlessly.
            Service::Ping => call.send(direct, lane, &SentFlag::default()).await,
            _ => call_directly(direct, &mut self.track(direct, to), lane, call).await,
        };
        answer.unwrap_or_else(|error| encode_failure(error.delivery(), &error.to_string()))
    }

    /// Calls a node through a relay. The call is aborted if another relay is chosen, or if the link to this relay
    /// fails. It continues if the direct link recovers.
    async fn call_via(
        &self,
        direct: &impl DirectLinks,
        relay: NodeId,
        path: &Path,
        call: &Call,
    ) -> Result<Bytes, CallError> {
        let mut first_hop = self.track(direct, relay);
        let dispatch = SentFlag::default();
        let is_replaced = |route: Route| route.relay().is_some_and(|next| next != relay);
        let answer = tokio::select! {
            biased;
            () = first_hop.path().wait_for(|route| route != Route::Direct) => Err(abandoned(&dispatch)),
            answer = self.send_via(direct, relay, call, &dispatch) => answer,
            () = path.wait_for(is_replaced) => Err(abandoned(&dispatch)),
        };
        if answer.is_ok() {
            first_hop.mark_answered();
        }
        answer
    }

    async fn send_via(
        &self,
        direct: &impl DirectLinks,
        relay: NodeId,
        call: &Call,
        dispatch: &SentFlag,
    ) -> Result<Bytes, CallError> {
        let relayed = RelayRequest {
            to: call.to,
            service: call.service,
            timeout: call.time_left(),
            body: call.body.clone(),
        };
        let on = ServiceLane {
            lane: call.service.lane(),
            service: Service::Relay,
        };
        let sent = direct.call(relay, on, relayed.encode(), relayed.timeout, dispatch);
        let answer = sent.await;
        match &answer {
            Ok(_) => self.path(relay).mark_reachable(),
            Err(CallError::UnknownService) => self.path(relay).mark_unable_to_relay(),
            Err(_) => {}
        }
        decode_response(relay, call.to, answer?)
    }

    /// Registers a call in flight, and starts the link's monitor if it is not running.
    fn track(&self, direct: &impl DirectLinks, to: NodeId) -> PathCallGuard {
        let (in_flight, needs_monitor) = PathCallGuard::new(self.path(to));
        if needs_monitor {
            tasks::spawn(self.clone().monitor(direct.clone(), to));
        }
        in_flight
    }

    fn path(&self, to: NodeId) -> Arc<Path> {
        Arc::clone(self.0.paths.lock().entry(to).or_default())
    }
}

impl Call {
    fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    fn send<'a>(
        self,
        direct: &'a impl DirectLinks,
        lane: Lane,
        dispatch: &'a SentFlag,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        let on = ServiceLane {
            lane,
            service: self.service,
        };
        let timeout = self.time_left();
        direct.call(self.to, on, self.body, timeout, dispatch)
    }
}

/// Handles [`Service::Passed`] on the target of a relayed call. `by` is the relay.
pub async fn answer_passed(
    services: &dyn CallHandler,
    admission: &dyn AdmissionPolicy,
    by: Caller,
    body: Bytes,
) -> Bytes {
    let Some(passed) = ForwardedCall::decode(body) else {
        return encode_failure(DeliveryState::NotSent, "a call that cannot be read");
    };
    if let Err(refusal) = admission.admit(&passed.from) {
        return encode_failure(DeliveryState::NotSent, &refusal.to_string());
    }
    if passed.service == Service::Ping {
        return encode_response(&passed.body);
    }
    let from = Caller {
        claim: passed.from,
        release: None,
        ..by
    };
    encode_response(&services.handle(from, passed.service, passed.body).await)
}

/// Calls on the direct link. Aborts if the route switches to a relay.
async fn call_directly(
    direct: &impl DirectLinks,
    in_flight: &mut PathCallGuard,
    lane: Lane,
    call: Call,
) -> Result<Bytes, CallError> {
    let dispatch = SentFlag::default();
    let answer = tokio::select! {
        biased;
        answer = call.send(direct, lane, &dispatch) => answer,
        () = in_flight.path().wait_for(|route| route.relay().is_some()) => Err(abandoned(&dispatch)),
    };
    if answer.is_ok() {
        in_flight.mark_answered();
    }
    answer
}

/// Returns whether another route might have worked. Timeouts do not count, because the monitor detects silence.
fn blames_route(error: &CallError, relay: Option<NodeId>) -> bool {
    match error {
        CallError::Unreachable { .. } | CallError::Lost { .. } => true,
        CallError::Refused(_) | CallError::NotTaken(_) | CallError::UnknownService => {
            relay.is_some()
        }
        _ => false,
    }
}

fn abandoned(dispatch: &SentFlag) -> CallError {
    CallError::Lost {
        reason: "the link is cut".to_owned(),
        delivery: dispatch.delivery(),
    }
}

#[cfg(test)]
mod tests;
