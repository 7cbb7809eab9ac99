//! Delivers simulated messages, with latency and loss.

use alloc::vec::Vec;
use core::time::Duration;

use model::{Instant, Offset, PartitionId, TopicId};

use super::GossipSimulation;
use crate::Peer;
use crate::spread::{Input, OriginEnds, Output, PushReply, PushedRange, RecordSource};

const RPC_TIMEOUT: Duration = Duration::from_secs(3);
/// The initial retransmission timeout of the simulated TCP connections. It doubles with each loss.
const RETRANSMIT_TIMEOUT: Duration = Duration::from_millis(200);
const RETRANSMIT_TIMEOUT_MAX: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(super) struct Event {
    to: Peer,
    what: EventKind,
}

#[derive(Debug)]
enum EventKind {
    Wake,
    Message {
        from: Peer,
        message: Message,
    },
    /// An RPC has timed out.
    Failed(Input),
}

#[derive(Debug)]
enum Message {
    /// The pushed range of each log, with the sender's end offset and hop count.
    Push(Vec<(PushedRange, Offset, u32)>),
    Acknowledge(Vec<PushReply>),
    Announce(TopicId, OriginEnds, bool),
    AnnounceResponse(TopicId, OriginEnds),
    Pull(PartitionId, Offset),
    Pulled(PartitionId, Option<(Offset, u32)>),
    Probe,
    Alive,
}

impl GossipSimulation {
    /// Processes an event. Returns true if it brought the node's `log` up to `end` for the first time.
    pub(super) fn process(&mut self, event: Event, log: PartitionId, end: Offset) -> bool {
        let to = event.to;
        if !self.is_up(to) {
            self.fail(event);
            return false;
        }

        let had = self.end(to, log) >= end;
        match event.what {
            EventKind::Wake => {
                if let Some(node) = self.node_mut(to) {
                    node.wakes = None;
                }
                self.handle_input(to, Input::Tick);
            }
            EventKind::Message { from, message } => self.arrive(from, to, message),
            EventKind::Failed(input) => self.handle_input(to, input),
        }

        let has_now = !had && self.end(to, log) >= end;
        if has_now {
            let time = self.now.since(self.written);
            let place = usize::try_from(to.0).ok();
            if let Some(reached) = place.and_then(|place| self.outcome.reached.get_mut(place)) {
                *reached = Some(time);
            }
        }
        has_now
    }

    pub(super) fn store(
        &mut self,
        peer: Peer,
        log: PartitionId,
        end: Offset,
        arrival: RecordSource,
        from: Peer,
        hops: u32,
    ) {
        if end > self.end(peer, log) {
            if let Some(node) = self.node_mut(peer) {
                node.hops = hops;
            }
            let place = usize::try_from(peer.0).ok().filter(|_| hops > 0);
            if let Some(path) = place.and_then(|place| self.outcome.paths.get_mut(place)) {
                *path = Some((from, hops));
            }
        }
        self.handle_input(peer, Input::Stored { log, end, arrival });
    }

    fn arrive(&mut self, from: Peer, to: Peer, message: Message) {
        match message {
            Message::Push(parts) => {
                let mut answers = Vec::with_capacity(parts.len());
                for (part, end, hops) in parts {
                    if part.from <= self.end(to, part.log) {
                        let arrival = RecordSource::Pushed(part.scope);
                        self.store(to, part.log, end, arrival, from, hops + 1);
                    }
                    answers.push(PushReply::Has(self.end(to, part.log)));
                }
                self.send(to, from, Message::Acknowledge(answers));
            }
            Message::Acknowledge(answers) => {
                self.handle_input(to, Input::Acknowledged { by: from, answers });
            }
            Message::Announce(topic, heads, is_all) => {
                let now = self.now;
                let node = self.node_mut(to);
                let ahead = node.map(|node| {
                    node.machine
                        .handle_announcement(now, from, topic, &heads, is_all)
                });
                self.run_outputs(to);
                self.send(
                    to,
                    from,
                    Message::AnnounceResponse(topic, ahead.unwrap_or_default()),
                );
            }
            Message::AnnounceResponse(topic, heads) => {
                let by = from;
                self.handle_input(to, Input::AnnounceResponse { by, topic, heads });
            }
            Message::Pull(log, at) => {
                let end = self.end(to, log);
                let hops = self.node(to).map_or(0, |node| node.hops);
                let found = (end > at).then_some((end, hops));
                if found.is_some() {
                    self.count_copy(to);
                }
                self.send(to, from, Message::Pulled(log, found));
            }
            Message::Pulled(log, found) => {
                if let Some((end, hops)) = found {
                    self.store(to, log, end, RecordSource::Pulled, from, hops + 1);
                }
                self.handle_input(to, Input::Pulled(log));
            }
            Message::Probe => self.send(to, from, Message::Alive),
            Message::Alive => self.handle_input(to, Input::Heard(from)),
        }
    }

    fn handle_input(&mut self, peer: Peer, input: Input) {
        let now = self.now;
        if let Some(node) = self.node_mut(peer) {
            node.machine.handle(now, input);
        }
        self.run_outputs(peer);
    }

    fn run_outputs(&mut self, me: Peer) {
        while let Some(output) = self.node_mut(me).and_then(|node| node.machine.poll()) {
            match output {
                Output::Push { to, parts } => {
                    let hops = self.node(me).map_or(0, |node| node.hops);
                    let with_end = |part: PushedRange| (part, self.end(me, part.log), hops);
                    let parts = parts.into_iter().map(with_end).collect();
                    self.count_copy(me);
                    self.send(me, to, Message::Push(parts));
                }
                Output::Announce {
                    to,
                    topic,
                    heads,
                    is_all,
                } => self.send(me, to, Message::Announce(topic, heads, is_all)),
                Output::Pull { from, log, at } => self.send(me, from, Message::Pull(log, at)),
                Output::Probe(to) => self.send(me, to, Message::Probe),
            }
        }
        self.wake_later(me);
    }

    fn count_copy(&mut self, by: Peer) {
        self.outcome.sends += 1;
        if let Some(node) = self.node_mut(by) {
            node.sends += 1;
        }
    }

    /// Handles a message to a stopped node: the sender's RPC times out.
    fn fail(&mut self, event: Event) {
        let EventKind::Message { from, message } = event.what else {
            return;
        };
        let input = match message {
            Message::Announce(..) => Input::Silent(event.to),
            Message::Pull(log, _) => Input::Pulled(log),
            // The state machine has its own timeout for pushes and probes.
            _ => return,
        };
        self.put(self.now.after(RPC_TIMEOUT), from, EventKind::Failed(input));
    }

    fn send(&mut self, from: Peer, to: Peer, message: Message) {
        if !matches!(message, Message::Push(_) | Message::Pulled(_, Some(_))) {
            self.outcome.others += 1;
        }
        let (min, max) = self.options.latency;
        let mut at = self
            .now
            .after(min + (max - min).mul_f64(self.random.fraction()));
        let mut again = RETRANSMIT_TIMEOUT;
        while self.chance(self.options.loss) {
            at = at.after(again);
            again = (again * 2).min(RETRANSMIT_TIMEOUT_MAX);
        }
        self.put(at, to, EventKind::Message { from, message });
    }

    /// Schedules a tick at the node's deadline, unless an earlier tick is scheduled.
    pub(super) fn wake_later(&mut self, peer: Peer) {
        let Some(node) = self.node_mut(peer).filter(|node| node.is_up) else {
            return;
        };
        let Some(at) = node.machine.deadline() else {
            return;
        };
        if node.wakes.is_none_or(|wakes| at < wakes) {
            node.wakes = Some(at);
            self.put(at.max(self.now), peer, EventKind::Wake);
        }
    }

    fn put(&mut self, at: Instant, to: Peer, what: EventKind) {
        self.events.push(at, Event { to, what });
    }
}

impl GossipSimulation {
    pub(super) fn chance(&mut self, probability: f64) -> bool {
        probability > 0.0 && self.random.fraction() < probability
    }

    pub fn are_equal(&self, a: Peer, b: Peer) -> bool {
        let logs = (0..self.options.nodes).map(Peer);
        let mut logs = logs;
        logs.all(|origin| self.has(a, origin) == self.has(b, origin))
    }

    pub const fn time(&self) -> Duration {
        self.now.since(Instant::ZERO)
    }
}
