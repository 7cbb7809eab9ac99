//! Runs the SWIM membership of every process on one shared event queue.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, Node};
use control::MemberLiveness;
use model::{Instant, NodeId, Rng};
use peer::membership::{
    Input, Liveness, MemberId, MemberRow, Output, ResolvedMember, Swim, SwimTimings,
};
use simcluster::{Links, Machine};
use sorted::SortedMap;

use super::clocks::ClockErrors;

/// A process id. Processes are numbered in start order.
pub(super) type Process = u64;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of datagrams that the simulated socket buffers for a paused process.
const SOCKET_QUEUE: usize = 256;

/// The SWIM state machines of all processes, and the messages in flight between them.
#[derive(Debug)]
pub(super) struct GossipNetwork {
    running: SortedMap<Process, GossipNode>,
    queue: SortedMap<(Instant, u64), Event>,
    queued: u64,
    calls: SortedMap<u64, (Process, NodeId)>,
    rng: Rng,
    profile: SwimTimings,
}

#[derive(Debug)]
struct GossipNode {
    machine: Machine,
    swim: Swim,
    clocks: ClockErrors,
    addresses: SortedMap<NodeId, SocketAddr>,
    /// The current wake-up time. Queued wake-ups for other times are stale.
    wakes_at: Option<Instant>,
    /// Inputs buffered while the process is paused. `None` while it runs.
    paused: Option<Vec<Input>>,
}

#[derive(Debug)]
enum Event {
    Wake(Process),
    Deliver(Machine, Input),
    Answer(Process, Input),
    CallTimeout(u64),
}

impl GossipNetwork {
    pub(super) const fn new(seed: u64, profile: SwimTimings) -> Self {
        Self {
            running: SortedMap::new(),
            queue: SortedMap::new(),
            queued: 0,
            calls: SortedMap::new(),
            rng: Rng::new(seed),
            profile,
        }
    }

    pub(super) fn start(
        &mut self,
        now: Instant,
        process: Process,
        machine: Machine,
        clocks: ClockErrors,
        me: MemberId,
    ) {
        let gossiper = GossipNode {
            machine,
            swim: Swim::new(clocks.shows(now), me, self.profile, self.rng.next()),
            clocks,
            addresses: SortedMap::new(),
            wakes_at: None,
            paused: None,
        };
        self.running.insert(process, gossiper);
        self.wake(now, process);
    }

    pub(super) fn leave(&mut self, now: Instant, process: Process, links: &mut Links) {
        self.input(now, process, Input::Leave, links);
    }

    /// Removes a process without notifying the other members.
    pub(super) fn stop(&mut self, process: Process) {
        self.running.remove(&process);
    }

    pub(super) fn set_clocks(&mut self, now: Instant, process: Process, clocks: ClockErrors) {
        if let Some(gossiper) = self.running.get_mut(&process) {
            gossiper.clocks = clocks;
        }
        self.wake(now, process);
    }

    pub(super) fn pause(&mut self, process: Process) {
        if let Some(gossiper) = self.running.get_mut(&process) {
            gossiper.paused.get_or_insert_with(Vec::new);
        }
    }

    pub(super) fn resume(&mut self, now: Instant, process: Process, links: &mut Links) {
        let gossiper = self.running.get_mut(&process);
        let waiting = gossiper.and_then(|gossiper| gossiper.paused.take());
        for input in waiting.into_iter().flatten() {
            self.input(now, process, input, links);
        }
        self.wake(now, process);
    }

    pub(super) fn set_members(
        &mut self,
        now: Instant,
        process: Process,
        catalog: &Catalog,
        links: &mut Links,
    ) {
        let listed = |node: &Node| ResolvedMember {
            id: node.id,
            address: node.addresses.peer.parse().ok(),
            process: (node.incarnation, node.boot),
        };
        let members: Vec<ResolvedMember> = catalog.nodes().map(|node| listed(node)).collect();
        if let Some(gossiper) = self.running.get_mut(&process) {
            let addresses = members.iter().filter_map(|it| Some((it.id, it.address?)));
            gossiper.addresses = addresses.collect();
        }
        self.input(now, process, Input::MemberList(members), links);
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.queue.keys().next().map(|(at, _)| *at)
    }

    /// Processes all events due by `now`. `admits(caller, callee)` decides whether a call is accepted.
    pub(super) fn run(
        &mut self,
        now: Instant,
        links: &mut Links,
        mut admits: impl FnMut(Process, Process) -> bool,
    ) {
        while let Some(first) = self.queue.first_entry()
            && first.key().0 <= now
        {
            let at = first.key().0;
            match first.remove() {
                Event::Wake(process) => self.on_wake(now, process, at, links),
                Event::Answer(process, input) => self.input(now, process, input, links),
                Event::Deliver(machine, input) => {
                    let Some(process) = self.on(machine) else {
                        continue;
                    };
                    match self.call_of(&input) {
                        Some((call, caller)) if !admits(caller, process) => {
                            self.answer(now, call, None);
                        }
                        _ => self.input(now, process, input, links),
                    }
                }
                Event::CallTimeout(call) => self.answer(now, call, None),
            }
        }
    }

    /// Returns a process's view of the members, with times on that process's clock.
    pub(super) fn rows(&self, process: Process) -> Vec<MemberRow> {
        let gossiper = self.running.get(&process);
        gossiper.map_or_else(Vec::new, |it| it.swim.rows())
    }

    /// Returns a process's SWIM view of each node, in the form that `control` consumes.
    pub(super) fn liveliness(&self, of: Process) -> impl Iterator<Item = (NodeId, MemberLiveness)> {
        let rows = self.rows(of).into_iter();
        let seen = rows.filter(|row| row.liveness != Liveness::NeverSeen);
        seen.map(|row| {
            let alive = row.liveness.is_up();
            let since = row.since;
            (row.id, MemberLiveness { alive, since })
        })
    }

    /// Returns the call id and the caller if `input` is a request.
    fn call_of(&self, input: &Input) -> Option<(u64, Process)> {
        let Input::Asked { ticket, .. } = input else {
            return None;
        };
        let (caller, _) = self.calls.get(ticket)?;
        Some((*ticket, *caller))
    }

    fn on(&self, machine: Machine) -> Option<Process> {
        let mut running = self.running.iter();
        let found = running.find(|(_, gossiper)| gossiper.machine == machine);
        found.map(|(process, _)| *process)
    }

    fn input(&mut self, now: Instant, process: Process, input: Input, links: &mut Links) {
        let Some(gossiper) = self.running.get_mut(&process) else {
            return;
        };
        if let Some(waiting) = &mut gossiper.paused {
            if !matches!(input, Input::Tick) && waiting.len() < SOCKET_QUEUE {
                waiting.push(input);
            }
            return;
        }
        gossiper.swim.handle(gossiper.clocks.shows(now), input);
        let machine = gossiper.machine;
        while let Some(output) = self.poll(process) {
            self.output(now, process, machine, output, links);
        }
        let gossiper = self.running.get(&process);
        let deadline = gossiper.and_then(|it| Some(it.clocks.when(it.swim.deadline()?)));
        if let Some(deadline) = deadline {
            self.wake(deadline.max(now), process);
        }
    }

    fn wake(&mut self, at: Instant, process: Process) {
        let Some(gossiper) = self.running.get_mut(&process) else {
            return;
        };
        if gossiper.wakes_at.is_none_or(|wakes_at| at < wakes_at) {
            gossiper.wakes_at = Some(at);
            self.push(at, Event::Wake(process));
        }
    }

    fn on_wake(&mut self, now: Instant, process: Process, at: Instant, links: &mut Links) {
        let Some(gossiper) = self.running.get_mut(&process) else {
            return;
        };
        if gossiper.wakes_at == Some(at) {
            gossiper.wakes_at = None;
            self.input(now, process, Input::Tick, links);
        }
    }

    fn poll(&mut self, process: Process) -> Option<Output> {
        self.running.get_mut(&process)?.swim.poll()
    }

    fn output(
        &mut self,
        now: Instant,
        process: Process,
        from: Machine,
        output: Output,
        links: &mut Links,
    ) {
        match output {
            Output::Send {
                address, message, ..
            } => {
                let Some(to) = machine_at(address) else {
                    return;
                };
                for delay in links.datagram(from, to) {
                    let input = Input::Message(message.clone());
                    self.push(now.after(delay), Event::Deliver(to, input));
                }
            }
            Output::Exchange { with, body } => self.call(now, process, with, body, links),
            Output::Answer { ticket, body } => {
                let asker = self.calls.get(&ticket).map(|(asker, _)| *asker);
                let to = asker.and_then(|asker| self.running.get(&asker));
                let delay = to.and_then(|to| links.stream(from, to.machine));
                if let Some(delay) = delay {
                    self.answer(now.after(delay), ticket, body);
                }
            }
            Output::Challenged { .. } | Output::Changed => {}
        }
    }

    fn call(
        &mut self,
        now: Instant,
        process: Process,
        with: NodeId,
        body: Bytes,
        links: &mut Links,
    ) {
        let Some(gossiper) = self.running.get(&process) else {
            return;
        };
        let to = gossiper.addresses.get(&with).copied().and_then(machine_at);
        let from = gossiper.machine;
        self.queued += 1;
        let call = self.queued;
        self.calls.insert(call, (process, with));
        self.push(now.after(CALL_TIMEOUT), Event::CallTimeout(call));
        let to = to.filter(|to| links.are_connected(from, *to));
        let Some((to, delay)) = to.and_then(|to| Some((to, links.stream(from, to)?))) else {
            return;
        };
        let input = Input::Asked { ticket: call, body };
        self.push(now.after(delay), Event::Deliver(to, input));
    }

    fn answer(&mut self, at: Instant, call: u64, answer: Option<Bytes>) {
        if let Some((process, with)) = self.calls.remove(&call) {
            self.push(
                at,
                Event::Answer(process, Input::Exchanged { with, answer }),
            );
        }
    }

    fn push(&mut self, at: Instant, event: Event) {
        self.queued += 1;
        self.queue.insert((at, self.queued), event);
    }
}

pub(super) fn address_of(machine: Machine) -> SocketAddr {
    let [.., high, low] = (machine as u64).to_be_bytes();
    SocketAddr::from(([10, 0, high, low], 7946))
}

/// Inverts [`address_of`].
pub(super) fn machine_at(address: SocketAddr) -> Option<Machine> {
    match address.ip() {
        std::net::IpAddr::V4(ip) => {
            let [_, _, high, low] = ip.octets();
            Some(usize::from(u16::from_be_bytes([high, low])))
        }
        std::net::IpAddr::V6(_) => None,
    }
}
