//! Lengthens the timeouts for distant members.
//!
//! The default timings suit a data centre. On a high-latency link every ack would be late, and the resulting indirect
//! probes and refutations would saturate a slow link. So the timeouts for each member grow with that member's round-trip
//! time, which is measured from late acks too. The timeouts for other members do not change.

use std::collections::VecDeque;
use std::time::Duration;

use foca::{Message, Timer};
use model::{Instant, NodeId};

use super::timers::TimerKind;
use super::{ListedNode, Swim};
use crate::membership::MemberId;

/// The number of recent probes whose acks still count as round-trip samples.
const PROBES_REMEMBERED: usize = 32;
/// Acks that arrive within this interval of each other are assumed to have been delayed by the same stall, and count as
/// one sample.
const BURST: Duration = Duration::from_millis(100);
/// The maximum round-trip time. A longer round trip indicates a fault, not distance.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(4);
/// The timeout for a direct ack, in round trips.
const ACK_ROUND_TRIPS: u32 = 2;
/// The timeout for a direct or indirect ack, in round trips. An indirect probe starts only after the direct probe, and
/// crosses up to two long links.
const PROBE_ROUND_TRIPS: u32 = 5;
/// The time that a suspected member gets to refute the suspicion, in round trips. It allows for some lost messages.
const SUSPICION_ROUND_TRIPS: u32 = 10;

/// The last two round-trip times to one member. The shorter one is used, so that a pause of the member is not mistaken
/// for a long distance.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Latency {
    newest: Duration,
    previous: Duration,
    sampled_at: Instant,
    gossiped_at: Instant,
}

impl Latency {
    fn add(&mut self, now: Instant, sample: Duration) {
        if now.since(self.sampled_at) > BURST {
            self.previous = self.newest;
            self.sampled_at = now;
        }
        self.newest = sample;
    }

    fn least(&self) -> Duration {
        self.newest.min(self.previous).min(ROUND_TRIP_MAX)
    }
}

/// The latest probes without a direct ack, oldest first.
#[derive(Debug, Default)]
pub(super) struct SentProbes(VecDeque<(NodeId, u8, Instant)>);

impl SentProbes {
    pub(super) fn add(&mut self, now: Instant, to: NodeId, number: u8) {
        // Probe numbers wrap around.
        self.take(to, number);
        if self.0.len() == PROBES_REMEMBERED {
            self.0.pop_front();
        }
        self.0.push_back((to, number, now));
    }

    fn take(&mut self, to: NodeId, number: u8) -> Option<Instant> {
        let place = self.0.iter().position(|it| (it.0, it.1) == (to, number))?;
        self.0.remove(place).map(|(.., sent)| sent)
    }
}

impl Swim {
    /// Takes a round-trip sample from a direct ack, however late it is. If the sample is unexpectedly long, sends another
    /// ping at once to confirm it.
    pub(super) fn measure_latency(&mut self, now: Instant, from: MemberId, number: u8) {
        let sent = self.sent_probes.take(from.node, number);
        let Some(sent) = sent else {
            return;
        };
        let Some(known) = self.member_list.get_mut(&from.node) else {
            return;
        };
        let sample = now.since(sent);
        known.latency.add(now, sample);
        let expected = known.latency.least() * ACK_ROUND_TRIPS;
        if sample.min(ROUND_TRIP_MAX) > expected.max(self.profile.probe_rtt) {
            self.ping(now, from, number);
        }
    }

    /// Sends an extra ping outside foca's probe cycle, so a missing ack raises no suspicion.
    pub(super) fn ping(&mut self, now: Instant, to: MemberId, number: u8) {
        self.sent_probes.add(now, to.node, number);
        self.send_message(to, Message::Ping(number), &[]);
    }

    /// Returns whether a gossip message, which carries only membership updates, may be sent to `to` now.
    ///
    /// A distant member gets at most one per round trip, because further messages would repeat updates that are still
    /// in flight.
    pub(super) fn may_gossip(&mut self, now: Instant, to: NodeId) -> bool {
        let Some(ListedNode { latency, .. }) = self.member_list.get_mut(&to) else {
            return false;
        };
        let is_near = latency.newest <= self.profile.probe_rtt;
        let is_due =
            is_near || now.since(latency.gossiped_at) >= latency.newest.min(ROUND_TRIP_MAX);
        if is_due {
            latency.gossiped_at = now;
        }
        is_due
    }

    /// Returns the delay for a timer that foca sets when it probes `target`. The `usual` delay is extended for a
    /// distant target.
    pub(super) fn probe_delay(
        &self,
        timer: &Timer<MemberId>,
        usual: Duration,
        target: NodeId,
    ) -> Duration {
        let round_trips = match timer {
            Timer::SendIndirectProbe { .. } => ACK_ROUND_TRIPS,
            Timer::ProbeRandomMember(_) => PROBE_ROUND_TRIPS,
            _ => 0,
        };
        usual.max(self.round_trip_to(target) * round_trips)
    }

    /// Resets the timers of an acked probe to their usual lengths, so that probing a distant member hardly delays the next
    /// probe.
    pub(super) fn shorten_probe(&mut self, now: Instant, took: Duration) {
        let due = |usual: Duration| Some(now.after(usual.saturating_sub(took)));
        let ack = due(self.profile.probe_rtt);
        let next = due(self.profile.probe_period);
        self.timers.advance(|timer| match timer {
            TimerKind::Engine(Timer::SendIndirectProbe { .. }) => ack,
            TimerKind::Engine(Timer::ProbeRandomMember(_)) => next,
            _ => None,
        });
    }

    pub(super) fn suspicion_timeout(&self, suspect: NodeId) -> Duration {
        let refutation = self.round_trip_to(suspect) * SUSPICION_ROUND_TRIPS;
        self.profile.suspicion.max(refutation)
    }

    fn round_trip_to(&self, node: NodeId) -> Duration {
        let known = self.member_list.get(&node);
        known.map(|it| it.latency.least()).unwrap_or_default()
    }
}
