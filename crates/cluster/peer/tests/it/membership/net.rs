//! A deterministic discrete-event simulation of a network of SWIM machines.

// The explicit path is needed because an example includes this file too.
#[path = "net/wire.rs"]
mod wire;

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use model::{BootId, Incarnation, Instant, NodeId};
use peer::membership::{Input, Liveness, MemberId, ResolvedMember, Swim, SwimTimings};
use sorted::{SortedMap, SortedSet};

use self::wire::{Event, address};

pub(crate) type Process = usize;

/// A liveness change of node `of`, observed by process `by`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Observation {
    pub(crate) at: Instant,
    pub(crate) by: Process,
    pub(crate) of: NodeId,
    pub(crate) liveness: Liveness,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Traffic {
    pub(crate) datagrams: u64,
    pub(crate) bytes: u64,
    pub(crate) call_bytes: u64,
}

/// The link of one process to all others: 64 kbit/s in each direction, with a round trip of 600 ms.
#[derive(Debug, Clone, Copy)]
struct SlowLink {
    process: Process,
    /// The times until which the outgoing and the incoming direction are busy.
    busy_until: [Instant; 2],
}

pub(crate) struct Net {
    pub(crate) seed: u64,
    pub(crate) now: Instant,
    pub(crate) observations: Vec<Observation>,
    processes: Vec<Simulated>,
    queue: SortedMap<(Instant, u64), Event>,
    queued: u64,
    random: u64,
    profile: SwimTimings,
    nodes: Vec<NodeId>,
    pub(crate) loss_permille: u64,
    cut: SortedSet<(Process, Process)>,
    datagrams_lost: SortedSet<Process>,
    slow_link: Option<SlowLink>,
    calls: SortedMap<u64, (Process, NodeId)>,
    /// Overrides the address that new processes advertise.
    pub(crate) own_address: Option<SocketAddr>,
}

struct Simulated {
    node: NodeId,
    swim: Swim,
    state: State,
    seen: SortedMap<NodeId, Liveness>,
    /// True once a member has refused this process's call because a later process replaced it.
    is_refused: bool,
    waiting: Vec<Input>,
    traffic: Traffic,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Running,
    Paused,
    Dead,
}

fn boot(process: Process) -> BootId {
    BootId::from_bytes((process as u128 + 1).to_be_bytes())
}

impl Net {
    /// Starts nodes `0..nodes`, each with the full member list.
    pub(crate) fn new(nodes: u16, profile: SwimTimings, seed: u64) -> Self {
        let mut net = Self {
            seed,
            now: Instant::from_nanos(1_000_000_000),
            observations: Vec::new(),
            processes: Vec::new(),
            queue: SortedMap::new(),
            queued: 0,
            random: seed,
            profile,
            nodes: (0..nodes).map(NodeId).collect(),
            loss_permille: 0,
            cut: SortedSet::new(),
            datagrams_lost: SortedSet::new(),
            slow_link: None,
            calls: SortedMap::new(),
            own_address: None,
        };
        for node in net.nodes.clone() {
            net.start(node, Incarnation(1));
        }
        net
    }

    pub(crate) fn start(&mut self, node: NodeId, incarnation: Incarnation) -> Process {
        let process = self.processes.len();
        let seed = self.draw();
        let me = MemberId {
            node,
            incarnation,
            boot: boot(process),
            renewals: 0,
            address: self.own_address.unwrap_or_else(|| address(process)),
        };
        self.processes.push(Simulated {
            node,
            swim: Swim::new(self.now, me, self.profile, seed),
            state: State::Running,
            seen: SortedMap::new(),
            is_refused: false,
            waiting: Vec::new(),
            traffic: Traffic::default(),
        });
        let member_list = self.member_list();
        self.input(process, Input::MemberList(member_list));
        process
    }

    pub(crate) fn spread_member_list(&mut self) {
        for process in 0..self.processes.len() {
            let member_list = self.member_list();
            self.input(process, Input::MemberList(member_list));
        }
    }

    pub(crate) fn set_nodes(&mut self, nodes: Vec<NodeId>) {
        self.nodes = nodes;
        self.spread_member_list();
    }

    pub(crate) fn kill(&mut self, process: Process) {
        self.processes[process].state = State::Dead;
        self.processes[process].waiting.clear();
    }

    pub(crate) fn leave(&mut self, process: Process) {
        self.input(process, Input::Leave);
        self.kill(process);
    }

    pub(crate) fn pause(&mut self, process: Process) {
        self.processes[process].state = State::Paused;
    }

    /// Resumes a process. It reads its buffered datagrams first, as a real process would.
    pub(crate) fn resume(&mut self, process: Process) {
        self.processes[process].state = State::Running;
        for input in std::mem::take(&mut self.processes[process].waiting) {
            self.input(process, input);
        }
        self.input(process, Input::Tick);
    }

    pub(crate) fn cut(&mut self, from: Process, to: Process) {
        self.cut.insert((from, to));
    }

    pub(crate) fn partition(&mut self, groups: &[&[Process]]) {
        let all = groups.iter().flat_map(|group| group.iter());
        for (a, b) in all.clone().flat_map(|a| all.clone().map(move |b| (*a, *b))) {
            let together = groups.iter().any(|g| g.contains(&a) && g.contains(&b));
            if !together {
                self.cut(a, b);
            }
        }
    }

    pub(crate) fn heal(&mut self) {
        self.cut.clear();
        self.datagrams_lost.clear();
    }

    /// Drops all datagrams to and from `process`. Calls still work.
    pub(crate) fn lose_datagrams_of(&mut self, process: Process) {
        self.datagrams_lost.insert(process);
    }

    pub(crate) const fn slow_down(&mut self, process: Process) {
        self.slow_link = Some(SlowLink {
            process,
            busy_until: [self.now; 2],
        });
    }

    pub(crate) fn run(&mut self, time: Duration) {
        let until = self.now.after(time);
        while let Some(at) = self.next_event().filter(|at| *at <= until) {
            self.step(at);
        }
        self.now = until;
    }

    fn next_event(&self) -> Option<Instant> {
        self.queue.first_key_value().map(|((at, _), _)| *at)
    }

    /// Runs until all running processes see `node` as down, and returns the elapsed time.
    pub(crate) fn until_down(&mut self, node: u16, longest: Duration) -> Duration {
        let is_down = |net: &Self| net.all_see(NodeId(node), Liveness::Down);
        self.run_until("down", longest, is_down)
    }

    /// Returns whether each process in `by` sees each node in `of` as down.
    pub(crate) fn see_down(&self, by: Range<Process>, of: Range<u16>) -> bool {
        let sees_down = |by| {
            of.clone()
                .all(|of| self.liveness(by, NodeId(of)) == Liveness::Down)
        };
        by.into_iter().all(sees_down)
    }

    /// Runs until `condition` holds, and returns the elapsed time.
    pub(crate) fn run_until(
        &mut self,
        what: &str,
        longest: Duration,
        condition: impl Fn(&Self) -> bool,
    ) -> Duration {
        let started = self.now;
        while !condition(self) {
            let next = self.next_event();
            let at = next.unwrap_or_else(|| panic!("{what}: nothing more happens"));
            let late = at.since(started) > longest;
            assert!(!late, "{what}: not within {longest:?}\n{}", self.picture());
            self.step(at);
        }
        self.now.since(started)
    }

    pub(crate) fn liveness(&self, by: Process, of: NodeId) -> Liveness {
        let known = self.processes[by].seen.get(&of);
        known.copied().unwrap_or(Liveness::NeverSeen)
    }

    pub(crate) fn running(&self) -> Vec<Process> {
        let is_running = |p: &Process| self.processes[*p].state == State::Running;
        (0..self.processes.len()).filter(is_running).collect()
    }

    pub(crate) fn all_see_all(&self) -> bool {
        let running = self.running();
        running.iter().all(|by| {
            running
                .iter()
                .all(|of| self.liveness(*by, self.processes[*of].node) == Liveness::Alive)
        })
    }

    pub(crate) fn all_see(&self, of: NodeId, liveness: Liveness) -> bool {
        self.running()
            .iter()
            .all(|by| self.liveness(*by, of) == liveness)
    }

    /// Returns the *down* verdicts since `since`, except those about nodes in `dead` or by processes in `blind`.
    pub(crate) fn false_downs(
        &self,
        since: Instant,
        dead: &[NodeId],
        blind: &[Process],
    ) -> Vec<Observation> {
        let is_false = |observation: &&Observation| {
            observation.at >= since
                && observation.liveness == Liveness::Down
                && !dead.contains(&observation.of)
                && !blind.contains(&observation.by)
        };
        self.observations.iter().filter(is_false).copied().collect()
    }

    pub(crate) fn assert_no_false_downs(&self, since: Instant, dead: &[u16], blind: &[Process]) {
        let dead: Vec<NodeId> = dead.iter().copied().map(NodeId).collect();
        let found = self.false_downs(since, &dead, blind);
        assert_eq!(found, [], "seed {}", self.seed);
    }

    pub(crate) fn swim(&self, process: Process) -> &Swim {
        &self.processes[process].swim
    }

    pub(crate) fn is_refused(&self, process: Process) -> bool {
        self.processes[process].is_refused
    }

    pub(crate) fn traffic(&self, process: Process) -> Traffic {
        self.processes[process].traffic
    }

    fn picture(&self) -> String {
        let rows = self.processes.iter().enumerate().map(|(number, process)| {
            let sees: Vec<&str> = process.seen.values().map(|l| l.as_str()).collect();
            format!(
                "{number} {:?} {} {sees:?} {:?}\n",
                process.state,
                process.swim.me().renewals,
                process.swim.counters()
            )
        });
        rows.collect()
    }

    fn member_list(&self) -> Vec<ResolvedMember> {
        let listed = |node: &NodeId| {
            // List a node that has not started yet under the identity that it will get.
            let next = (usize::from(node.0), Incarnation(1));
            let (process, incarnation) = self.latest(*node).unwrap_or(next);
            ResolvedMember {
                id: *node,
                address: Some(address(process)),
                process: (incarnation, boot(process)),
            }
        };
        self.nodes.iter().map(listed).collect()
    }

    fn latest(&self, node: NodeId) -> Option<(Process, Incarnation)> {
        let processes = self.processes.iter().enumerate();
        processes
            .filter(|(_, process)| process.node == node)
            .map(|(number, process)| (number, process.swim.me().incarnation))
            .max_by_key(|(_, incarnation)| *incarnation)
    }
}
