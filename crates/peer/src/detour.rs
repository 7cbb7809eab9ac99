//! Ways around links that are cut.
//!
//! Two nodes may not reach each other although a third one reaches both. Then the third one passes their calls on: one
//! hop, never two. Callers do not notice, so everything that needs the other node goes on.
//!
//! ```text
//! caller ── Relay ─► a node that reaches both ── Passed ─► the node that is meant
//! ```
//!
//! The node that passes a call on says who asks: that is what the caller has proven to it. A release that does not know
//! these services refuses them, and is not asked again soon.
//!
//! Where to start: [`Detours::call`]; `choice` decides, and is pure.

mod choice;
mod message;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::Claim;
use futures_util::future::{BoxFuture, select_ok};
use model::{Instant, NodeId, limits};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant as Moment, sleep, timeout, timeout_at};

use self::choice::{Choice, Seen};
pub use self::message::{Passed, Relayed};

use self::message::{answered, failed, opened};
use crate::service::NO_SUCH_SERVICE;
use crate::{Admission, CallError, Caller, Delivery, Lane, Service, Services};

/// How long a node has to answer before it is looked whether it is reached, if it is near.
const QUIET: Duration = Duration::from_millis(300);
/// How long it has to give a sign of life then.
const PATIENCE: Duration = Duration::from_secs(1);
/// The same for one that another node asks.
const RELAY_PATIENCE: Duration = Duration::from_millis(500);
/// How many round trips a sign of life may take on top: it may need a new connection.
const ROUND_TRIPS: u32 = 4;
/// A call that fails sooner was turned down by the machine of the other node: its process has ended.
const AT_ONCE: Duration = Duration::from_millis(100);

/// The direct way to other nodes.
pub trait Direct: Clone + Send + Sync + 'static {
    /// Asks a node on this lane, without a detour.
    fn call(
        &self,
        to: NodeId,
        on: (Lane, Service),
        body: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>>;

    /// Other nodes that may reach this one, the best first.
    fn others(&self, to: NodeId) -> Vec<NodeId>;

    /// How long a message to a node and back takes, as far as it was measured.
    fn round_trip(&self, to: NodeId) -> Duration;
}

/// The ways of a node to the others. Clones are the same.
#[derive(Debug, Clone)]
pub struct Detours(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    choice: Mutex<Choice>,
    /// Notified when a look has ended.
    looked: Notify,
    /// For calls that are passed on.
    places: Semaphore,
    begun: Moment,
}

impl Default for Detours {
    fn default() -> Self {
        Self(Arc::new(Inner {
            choice: Mutex::default(),
            looked: Notify::new(),
            places: Semaphore::new(limits::PEER_CALLS_PASSED_ON_MAX),
            begun: Moment::now(),
        }))
    }
}

impl Detours {
    /// Asks a node, through another one if it is not reached directly.
    ///
    /// # Errors
    /// As [`crate::Peers::call`]: [`CallError::delivery`] tells whether the request may have had an effect.
    pub async fn call(
        &self,
        direct: &impl Direct,
        to: NodeId,
        service: Service,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        let begun = Moment::now();
        let until = begun + deadline;
        if let Some(relay) = self.through(to) {
            self.look_soon(direct, to);
            let asked = self.ask_through(direct, relay, (to, service), body.clone(), until);
            match asked.await {
                Err(error) if error.delivery() == Delivery::NotSent => {
                    self.0.choice.lock().lost(to, relay);
                }
                answer => return answer,
            }
        }
        let on = (service.lane(), service);
        let asking = direct.call(to, on, body.clone(), left(until));
        let answer = self.watched(direct, to, asking).await;
        let Err(error) = &answer else {
            return answer;
        };
        if !is_doubtful(error) {
            return answer;
        }
        // What was seen while this was waited for is good enough.
        if self.through(to).is_none() {
            self.look_soon(direct, to);
        }
        // The caller must hear at once that a process has ended.
        if error.delivery() != Delivery::NotSent || begun.elapsed() < AT_ONCE {
            return answer;
        }
        match timeout_at(until, self.next_way(to)).await {
            Ok(Some(relay)) => {
                self.ask_through(direct, relay, (to, service), body, until)
                    .await
            }
            _ => answer,
        }
    }

    /// Whether a node gives a sign of life in time, to this one or to another.
    pub async fn answers(&self, direct: &impl Direct, to: NodeId, patience: Duration) -> bool {
        let asked = self.ping(direct, to, patience);
        let others_asked = async {
            // Most answer before anybody else needs to be asked.
            sleep(patience / 4).await;
            self.look_soon(direct, to);
            self.ask_others(direct, to, patience - patience / 4)
                .await
                .ok_or(())
        };
        let asked = async { asked.await.map(|()| to).ok_or(()) };
        select_ok([
            Box::pin(asked) as BoxFuture<'_, Result<NodeId, ()>>,
            Box::pin(others_asked),
        ])
        .await
        .is_ok()
    }

    /// Through whom a node is reached, if not directly.
    #[must_use]
    pub fn through(&self, to: NodeId) -> Option<NodeId> {
        self.0.choice.lock().through(to)
    }

    /// Answers the service Relay: passes a call of the node `from` on.
    pub async fn pass_on(&self, direct: &impl Direct, from: Claim, body: Bytes) -> Bytes {
        let refused = |why: &str| failed(Delivery::NotSent, why);
        let Some(relayed) = Relayed::decode(body) else {
            return refused("a call that cannot be passed on");
        };
        let Relayed { to, service, .. } = relayed;
        if self.through(to).is_some() {
            return refused("it is not reached from here either");
        }
        let Ok(_place) = self.0.places.try_acquire() else {
            return refused("too many calls are passed on here");
        };
        let passed = Passed {
            from,
            service,
            body: relayed.body,
        };
        let on = (service.lane(), Service::Passed);
        let asked = direct.call(to, on, passed.encode(), relayed.patience);
        match asked.await {
            Ok(answer) => answer,
            Err(error) => failed(error.delivery(), &error.to_string()),
        }
    }

    fn now(&self) -> Instant {
        Instant::ZERO.after(self.0.begun.elapsed())
    }

    /// Waits for an answer. When it takes long, it is looked meanwhile whether the node is reached.
    async fn watched<T>(
        &self,
        direct: &impl Direct,
        to: NodeId,
        mut answer: BoxFuture<'static, T>,
    ) -> T {
        let quiet = QUIET + direct.round_trip(to) * 2;
        match timeout(quiet, &mut answer).await {
            Ok(answer) => answer,
            Err(_) => {
                self.look_soon(direct, to);
                answer.await
            }
        }
    }

    /// The detour. If none is known, what comes of the look that is under way.
    async fn next_way(&self, to: NodeId) -> Option<NodeId> {
        loop {
            let looked = self.0.looked.notified();
            let relay = self.through(to);
            if relay.is_some() || !self.0.choice.lock().is_looked_at(to) {
                return relay;
            }
            looked.await;
        }
    }

    /// Finds out how a node is reached, in a task of its own, unless that was done just now.
    fn look_soon(&self, direct: &impl Direct, to: NodeId) {
        if !self.0.choice.lock().begin_look(self.now(), to) {
            return;
        }
        let (detours, direct) = (self.clone(), direct.clone());
        tokio::spawn(async move {
            let seen = detours.look(&direct, to).await;
            let is_new = detours.0.choice.lock().seen(detours.now(), to, seen);
            detours.0.looked.notify_waiters();
            match seen {
                Seen::Through(relay) if is_new => {
                    tracing::warn!(node = %to, through = %relay, "a node is not reached directly; another one passes calls on");
                }
                Seen::Directly if is_new => {
                    tracing::info!(node = %to, "a node is reached directly again");
                }
                _ => {}
            }
        });
    }

    async fn look(&self, direct: &impl Direct, to: NodeId) -> Seen {
        let round_trips = direct.round_trip(to) * ROUND_TRIPS;
        if self
            .ping(direct, to, PATIENCE + round_trips)
            .await
            .is_some()
        {
            return Seen::Directly;
        }
        let asked = self.ask_others(direct, to, RELAY_PATIENCE + round_trips * 2);
        asked.await.map_or(Seen::Nowhere, Seen::Through)
    }

    /// Whether a node answers. One that says no is there.
    async fn ping(&self, direct: &impl Direct, to: NodeId, patience: Duration) -> Option<()> {
        let on = (Lane::Control, Service::Ping);
        let asked = timeout(patience, direct.call(to, on, Bytes::new(), patience)).await;
        match asked {
            Ok(Err(error)) => (!is_doubtful(&error)).then_some(()),
            Ok(Ok(_)) => Some(()),
            Err(_) => None,
        }
    }

    /// The first of the others that gets an answer of a node.
    async fn ask_others(
        &self,
        direct: &impl Direct,
        to: NodeId,
        patience: Duration,
    ) -> Option<NodeId> {
        let relays = {
            let others = direct.others(to);
            self.0.choice.lock().relays(self.now(), to, others)
        };
        let until = Moment::now() + patience;
        let asked = relays.into_iter().map(|relay| {
            let ping = (to, Service::Ping);
            Box::pin(async move {
                let asked = self.ask_through(direct, relay, ping, Bytes::new(), until);
                asked.await.map(|_| relay)
            })
        });
        let asked: Vec<_> = asked.collect();
        if asked.is_empty() {
            return None;
        }
        let (relay, _) = timeout_at(until, select_ok(asked)).await.ok()?.ok()?;
        Some(relay)
    }

    async fn ask_through(
        &self,
        direct: &impl Direct,
        relay: NodeId,
        (to, service): (NodeId, Service),
        body: Bytes,
        until: Moment,
    ) -> Result<Bytes, CallError> {
        let patience = left(until);
        let relayed = Relayed {
            to,
            service,
            patience,
            body,
        };
        let on = (service.lane(), Service::Relay);
        let answer = direct.call(relay, on, relayed.encode(), patience).await;
        if let Err(CallError::NotTaken(why)) = &answer
            && why == NO_SUCH_SERVICE
        {
            self.0.choice.lock().is_ignorant(self.now(), relay);
        }
        opened(relay, to, answer?)
    }
}

/// Answers the service Passed: a call of one node that another one, which is a member itself, passes on.
pub async fn answer_passed(
    services: &dyn Services,
    admission: &dyn Admission,
    by: Caller,
    body: Bytes,
) -> Bytes {
    let Some(passed) = Passed::decode(body) else {
        return failed(Delivery::NotSent, "a call that cannot be read");
    };
    if let Err(refusal) = admission.admit(&passed.from) {
        return failed(Delivery::NotSent, &refusal.to_string());
    }
    if passed.service == Service::Ping {
        return answered(&passed.body);
    }
    let from = Caller {
        claim: passed.from,
        release: None,
        ..by
    };
    answered(&services.handle(from, passed.service, passed.body).await)
}

/// Whether an error says that the other node may not be reached.
const fn is_doubtful(error: &CallError) -> bool {
    matches!(
        error,
        CallError::Unreachable { .. } | CallError::TimedOut { .. } | CallError::Lost { .. }
    )
}

fn left(until: Moment) -> Duration {
    until.saturating_duration_since(Moment::now())
}

#[cfg(test)]
mod tests;
