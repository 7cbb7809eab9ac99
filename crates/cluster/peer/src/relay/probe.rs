//! Finds a route to a node, with direct and indirect pings as in SWIM (Das, Gupta and Motivala, 2002).
//!
//! Silence alone does not prove that the link is cut: the node may be paused or overloaded. The link counts as cut only
//! if the node responds through a relay, and still sends nothing on the direct link afterwards.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{join, select_ok};
use model::NodeId;
use tokio::time::{Instant, sleep, timeout};

use super::path::Route;
use super::{Call, DirectLinks, Routes};
use crate::retransmission_time;
use crate::{CallError, Lane, SentFlag, Service};

/// The delay between the direct ping and the indirect pings.
const HEAD_START: Duration = Duration::from_millis(100);
/// The time allowed for a direct response after an indirect one arrived. TCP retransmits a lost packet after 200 ms.
const GRACE: Duration = Duration::from_millis(400);
/// The grace period is divided into this many timer steps, so that a stall of this process uses up only one step.
const GRACE_STEPS: u32 = 16;
/// The timeout for a response over any route.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);
/// The round trips added to every timeout, because a ping may need a new connection.
const ROUND_TRIPS: u32 = 4;
const RELAYS_MAX: usize = 2;

impl Routes {
    /// Returns the route that calls should take from now on.
    pub(super) async fn probe(
        &self,
        direct: &impl DirectLinks,
        to: NodeId,
        current: Route,
    ) -> Route {
        let margin = direct.round_trip(to) * ROUND_TRIPS;
        if let Route::Via(relay) = current
            && let Some(route) = self.check_relay(direct, to, relay, margin).await
        {
            return route;
        }
        let started = Instant::now();
        let limit = PROBE_TIMEOUT + margin * 2;
        let first = self.first_answer(direct, to, HEAD_START + margin / 2, limit);
        let first = first.await;
        if first.relay().is_none() {
            return first;
        }
        // A slow answer through the relay means a busy machine or network, which delays the direct answer too.
        let grace = GRACE + margin + started.elapsed().saturating_sub(HEAD_START) * 2;
        let grace = grace + retransmission_time(direct.round_trip(to));
        let answers = wait_ignoring_stalls(grace, ping(direct, to, grace + limit)).await;
        // On a slow link the pong may be queued behind data, so any received data counts too.
        let is_active = direct.silence(to).is_some_and(|it| it < started.elapsed());
        if answers || is_active {
            Route::Direct
        } else {
            first
        }
    }

    /// Pings a node directly, and after `head_start` through relays. Returns the route of the first answer.
    pub(super) async fn first_answer(
        &self,
        direct: &impl DirectLinks,
        to: NodeId,
        head_start: Duration,
        limit: Duration,
    ) -> Route {
        let deadline = Instant::now() + limit;
        let directly = ping(direct, to, limit).map(|answers| answers.then_some(Route::Direct));
        let indirectly = async {
            sleep(head_start).await;
            self.find_relay(direct, to, deadline).await.map(Route::Via)
        };
        tokio::select! {
            biased;
            Some(route) = directly => route,
            Some(route) = indirectly => route,
            else => Route::Unreachable,
        }
    }

    /// Returns the direct route if it works again. Otherwise returns the route through the current relay if that still
    /// works, and `None` if neither works.
    async fn check_relay(
        &self,
        direct: &impl DirectLinks,
        to: NodeId,
        relay: NodeId,
        margin: Duration,
    ) -> Option<Route> {
        // If this short ping times out while connecting, the connection attempt continues, and the next ping can use
        // the connection.
        let directly = ping(direct, to, HEAD_START + margin);
        let indirectly = async {
            let deadline = Instant::now() + GRACE + margin + direct.round_trip(relay) * ROUND_TRIPS;
            self.path(relay).route() == Route::Direct
                && self.ping_via(direct, relay, to, deadline).await
        };
        match join(directly, indirectly).await {
            (true, _) => Some(Route::Direct),
            (false, true) => Some(Route::Via(relay)),
            (false, false) => None,
        }
    }

    /// Pings a node through the best relays in parallel, and returns the first relay that succeeds.
    async fn find_relay(
        &self,
        direct: &impl DirectLinks,
        to: NodeId,
        deadline: Instant,
    ) -> Option<NodeId> {
        let relays = direct.others(to).into_iter();
        let relays = relays.filter(|relay| *relay != to && self.path(*relay).can_relay());
        let pings = relays.take(RELAYS_MAX).map(|relay| {
            let ping = self.ping_via(direct, relay, to, deadline);
            Box::pin(ping.map(move |answers| answers.then_some(relay).ok_or(())))
        });
        let pings: Vec<_> = pings.collect();
        if pings.is_empty() {
            return None;
        }
        select_ok(pings).await.ok().map(|(relay, _)| relay)
    }

    async fn ping_via(
        &self,
        direct: &impl DirectLinks,
        relay: NodeId,
        to: NodeId,
        deadline: Instant,
    ) -> bool {
        let ping = Call::ping(to, deadline);
        let dispatch = SentFlag::default();
        self.send_via(direct, relay, &ping, &dispatch).await.is_ok()
    }
}

impl Call {
    const fn ping(to: NodeId, deadline: Instant) -> Self {
        Self {
            to,
            service: Service::Ping,
            body: Bytes::new(),
            deadline,
        }
    }
}

/// Returns whether a node responds directly. A rejection counts as a response.
async fn ping(direct: &impl DirectLinks, to: NodeId, limit: Duration) -> bool {
    let ping = Call::ping(to, Instant::now() + limit);
    let dispatch = SentFlag::default();
    !matches!(
        ping.send(direct, Lane::Control, &dispatch).await,
        Err(CallError::Unreachable { .. } | CallError::TimedOut { .. } | CallError::Lost { .. })
    )
}

/// Waits up to `limit` for the result of `ping`. The wait is divided into steps, and a stall of this process uses up
/// only one step, so that the stall is not blamed on the link.
async fn wait_ignoring_stalls(limit: Duration, ping: impl Future<Output = bool>) -> bool {
    let mut ping = pin!(ping);
    for _ in 0..GRACE_STEPS {
        if let Ok(answers) = timeout(limit / GRACE_STEPS, &mut ping).await {
            return answers;
        }
    }
    false
}
