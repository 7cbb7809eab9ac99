//! The membership state machine of one node.
//!
//! The protocol is SWIM with suspicion (Das, Gupta and Motivala, 2002), implemented by the `foca` crate (the "engine").
//! This module adds:
//! - `incoming`: only nodes in the member list take part.
//! - `claims`: a claim that a member is down is accepted only after the member has had time to refute it. One node that
//!   receives nothing, or the other side of a healed partition, therefore cannot mark healthy nodes down.
//! - `local_health`: a process that stalled or receives nothing lengthens its suspicion timeouts and does not spread
//!   its suspicions.
//! - `latency`: the timeouts for a member grow with its round-trip time.
//! - `exchange`: periodic anti-entropy with a random node repairs updates that gossip missed.
//! - `tcp_fallback`: messages are sent as RPCs over TCP where UDP is blocked.
//! - `superseded`: a later process of a node replaces an earlier one, but only once the catalog has registered it.
//!
//! A *claim* is a SWIM membership update: it says that a member is alive, suspected or down. The *member list* holds
//! the nodes that the catalog has registered, and a node in it is *listed*.
//!
//! There is no I/O, clock or random source here: each input carries the time, and randomness comes from a seed.

mod claims;
mod counters;
mod effects;
mod exchange;
mod incoming;
mod latency;
mod local_health;
mod superseded;
mod table;
mod tcp_fallback;
mod timers;

use std::collections::VecDeque;
use std::fmt;
use std::net::SocketAddr;

use bytes::Bytes;
use foca::{Foca, NoCustomBroadcast};
use model::{BootId, Incarnation, Instant, NodeId, Rng};
use sorted::{SortedMap, SortedSet};

pub use counters::SwimCounters;

use super::codec::WireCodec;
use super::random::FocaRng;
use super::view::MemberRow;
use super::{MemberId, SwimTimings};
use effects::Effects;
use latency::{Latency, SentProbes};
use local_health::LocalHealth;
use table::SwimMember;
use tcp_fallback::{Reply, TcpFallbackState};
use timers::{TimerKind, Timers};

type Engine = Foca<MemberId, WireCodec, FocaRng, NoCustomBroadcast>;

#[derive(Debug, Clone)]
pub enum Input {
    /// The time returned by [`Swim::deadline`] has passed.
    Tick,
    /// The payload of an authenticated datagram.
    Message(Bytes),
    /// The nodes of the cluster; this node may be omitted. Messages from unlisted nodes are ignored.
    MemberList(Vec<ResolvedMember>),
    /// An incoming `MemberSync` call. The [`Output::Answer`] carries the same `ticket`.
    Asked { ticket: u64, body: Bytes },
    /// The response to an [`Output::Exchange`], or `None` if the call failed.
    Exchanged { with: NodeId, answer: Option<Bytes> },
    /// The node's process has exited: nothing listens on its port. If the node is suspected, it can be declared down
    /// without waiting for a refutation.
    Exited(NodeId),
    /// Announces that this process is leaving. All later inputs are ignored.
    Leave,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send a datagram. Delivery is best effort.
    Send {
        to: NodeId,
        address: SocketAddr,
        /// At most [`crate::datagram::MESSAGE_BYTES_MAX`] bytes.
        message: Bytes,
    },
    /// Call a node's `MemberSync` service, and feed the response back as [`Input::Exchanged`].
    Exchange { with: NodeId, body: Bytes },
    /// Respond to an [`Input::Asked`]. The body is `None` if the request was malformed.
    Answer { ticket: u64, body: Option<Bytes> },
    /// The result of [`Swim::rows`] has changed.
    Changed,
    /// Gossip claims that the process `by` has replaced this process. An [`Output::Exchange`] follows to verify the
    /// claim: if it is true, the peer refuses the call. Emitted at most once per [`SwimTimings::seek_period`].
    Challenged { by: MemberId },
}

/// An entry of the member list, with its address resolved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResolvedMember {
    pub id: NodeId,
    /// The node's UDP address, or `None` if its name has not been resolved.
    pub address: Option<SocketAddr>,
    pub process: (Incarnation, BootId),
}

pub struct Swim {
    me: MemberId,
    /// The refutation counter (SWIM's incarnation number) that this process last sent.
    my_counter: u16,
    started: Instant,
    profile: SwimTimings,
    engine: Engine,
    effects: Effects,
    random: Rng,
    member_list: SortedMap<NodeId, ListedNode>,
    rows: SortedMap<NodeId, SwimMember>,
    timers: Timers,
    health: LocalHealth,
    sent_probes: SentProbes,
    /// The number of full state exchanges started since this process last joined or rejoined.
    exchanges: u32,
    outputs: VecDeque<Output>,
    changed: bool,
    /// The sender of the current message and the maximum length of a reply, if that sender is unknown or down. The
    /// limit prevents amplification attacks.
    answer_limit: Option<(NodeId, usize)>,
    /// True while handling a message that arrived over TCP.
    is_by_call: bool,
    /// Collects the replies to a SWIM message that arrived as a call over TCP, to return them in the call's response.
    reply: Option<Reply>,
    /// The time at which this process last checked whether it was replaced.
    challenged_at: Option<Instant>,
    ended: bool,
    counters: SwimCounters,
}

/// This node's state for one entry of the member list.
#[derive(Debug, Clone, Copy)]
struct ListedNode {
    address: Option<SocketAddr>,
    process: (Incarnation, BootId),
    /// True if gossip has mentioned a newer process of the listed node, which the local catalog does not have yet.
    is_awaited: bool,
    listed_at: Instant,
    transport: TcpFallbackState,
    latency: Latency,
}

impl Swim {
    /// Creates a machine with an empty member list. Equal seeds and inputs produce equal outputs.
    pub fn new(now: Instant, me: MemberId, profile: SwimTimings, seed: u64) -> Self {
        // Drop the IPv6 scope id and flow label: they are not encoded, so identities would compare unequal.
        let address = SocketAddr::new(me.address.ip(), me.address.port());
        let me = MemberId { address, ..me };

        let mut random = Rng::new(seed);
        let engine = Foca::new(me, profile.config(1), FocaRng(random.fork()), WireCodec);

        let mut timers = Timers::default();
        timers.add(now, TimerKind::Seek);
        timers.add(now.after(profile.seek_period), TimerKind::Exchange);

        Self {
            me,
            my_counter: 0,
            started: now,
            profile,
            engine,
            effects: Effects::default(),
            random,
            member_list: SortedMap::new(),
            rows: SortedMap::new(),
            timers,
            health: LocalHealth::default(),
            sent_probes: SentProbes::default(),
            exchanges: 0,
            outputs: VecDeque::new(),
            changed: true,
            answer_limit: None,
            is_by_call: false,
            reply: None,
            challenged_at: None,
            ended: false,
            counters: SwimCounters::default(),
        }
    }

    /// Applies an input, then fires the timers that are due.
    pub fn handle(&mut self, now: Instant, input: Input) {
        if self.ended {
            return;
        }
        self.compensate_for_stall(now);
        match input {
            Input::Tick => {}
            Input::Message(bytes) => self.on_message(now, &bytes),
            Input::MemberList(member_list) => self.on_member_list(now, member_list),
            Input::Asked { ticket, body } => self.on_sync_request(now, ticket, &body),
            Input::Exchanged { with, answer } => self.on_exchanged(now, with, answer),
            Input::Exited(node) => self.on_exit(now, node),
            Input::Leave => self.on_leave(now),
        }
        self.run_due(now);
        if std::mem::take(&mut self.changed) && !self.ended {
            self.outputs.push_back(Output::Changed);
        }
    }

    pub fn poll(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub fn deadline(&self) -> Option<Instant> {
        if self.ended {
            return None;
        }
        self.timers.next()
    }

    pub const fn me(&self) -> MemberId {
        self.me
    }

    /// Returns the state of every listed node and of this node, sorted by id.
    pub fn rows(&self) -> Vec<MemberRow> {
        self.table()
    }

    pub const fn counters(&self) -> SwimCounters {
        self.counters
    }

    fn run_due(&mut self, now: Instant) {
        while !self.ended
            && let Some(due) = self.timers.pop(now)
        {
            match due {
                TimerKind::Engine(timer) => self.on_engine_timer(now, timer),
                TimerKind::SuspicionTimeout(suspicion) => self.on_suspicion_timeout(now, suspicion),
                TimerKind::Seek => self.seek(now),
                TimerKind::Exchange => self.begin_exchange(now),
            }
        }
    }

    fn on_leave(&mut self, now: Instant) {
        self.ended = true;
        self.drive(now, |engine, effects| engine.leave_cluster(effects));
    }

    /// Announces this node to one random listed node that foca does not know yet. If no other member is alive,
    /// announces it to up to three random listed nodes instead.
    fn seek(&mut self, now: Instant) {
        let is_alone = self.engine.num_members() == 0;
        let held: SortedSet<NodeId> = self
            .engine
            .iter_membership_state()
            .map(|member| member.id().node)
            .collect();
        let mut sought: Vec<(NodeId, SocketAddr)> = self
            .member_list
            .iter()
            .filter(|(node, _)| is_alone || !held.contains(node))
            .filter_map(|(node, known)| Some((*node, known.address?)))
            .collect();
        for _ in 0..if is_alone { 3 } else { 1 } {
            if !sought.is_empty() {
                let (node, address) = sought.swap_remove(self.random.index(sought.len()));
                self.announce(now, MemberId::unknown(node, address));
            }
        }
        let period = if is_alone {
            self.profile.seek_period
        } else {
            self.profile.reconnect_period
        };
        self.timers.add(now.after(period), TimerKind::Seek);
    }

    fn announce(&mut self, now: Instant, to: MemberId) {
        self.drive(now, |engine, effects| engine.announce(to, effects));
    }

    /// Runs one foca operation, then executes the sends and timers that it requested.
    fn drive(
        &mut self,
        now: Instant,
        act: impl FnOnce(&mut Engine, &mut Effects) -> Result<(), foca::Error>,
    ) {
        if act(&mut self.engine, &mut self.effects).is_err() {
            self.counters.refused += 1;
        }
        self.apply_effects(now);
    }
}

impl fmt::Debug for Swim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Swim")
            .field("me", &self.me)
            .field("rows", &self.rows)
            .field("counters", &self.counters)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
