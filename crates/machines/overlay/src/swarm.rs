//! A simulated network of many nodes, for measuring how records spread under failures.
//!
//! It runs the production state machine, [`Disseminator`], in simulated time. The same options and seed give the same
//! result.

mod network;
mod queue;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::{Instant, Offset, PartitionId, PartitionIndex, Rng, TopicId};

use crate::spread::{Disseminator, Input, RecordSource, Timings};
use crate::{Members, Peer};
use network::Event;
use queue::Queue;

#[derive(Debug, Clone, Copy)]
pub struct Options {
    pub nodes: u32,
    pub seed: u64,
    /// The probability that a transmission is lost. Lost messages are retransmitted, so they arrive late.
    pub loss: f64,
    pub latency: (Duration, Duration),
    pub timings: Timings,
}

/// The measurements for one published record.
#[derive(Debug, Clone, Default)]
pub struct SpreadMeasurements {
    /// The time from publishing until each node had the record, or `None` if it never arrived.
    pub reached: Vec<Option<Duration>>,
    /// For each node, the peer that sent it the record and the hop count.
    pub paths: Vec<Option<(Peer, u32)>>,
    pub sends: u64,
    /// The highest number of sends by one node.
    pub sends_max: u64,
    /// The number of messages that carried no record.
    pub others: u64,
}

#[derive(Debug)]
pub struct GossipSimulation {
    options: Options,
    random: Rng,
    now: Instant,
    nodes: Vec<Node>,
    events: Queue<Event>,
    outcome: SpreadMeasurements,
    written: Instant,
}

#[derive(Debug)]
struct Node {
    machine: Disseminator,
    is_up: bool,
    wakes: Option<Instant>,
    sends: u64,
    /// The hop count of the last record received.
    hops: u32,
}

/// The warm-up time, in maximum announcement intervals. After it, every node's interval has reached the maximum.
const WARM_UP: u32 = 4;
const TOPIC: TopicId = TopicId::from_bytes([7; 16]);

impl GossipSimulation {
    pub fn new(options: Options) -> Self {
        let members: Arc<Members> = Arc::new((0..options.nodes).map(Peer).collect());
        let mut random = Rng::new(options.seed);

        // Stagger the start times, so that the nodes do not all announce at once.
        let mut started = || {
            Instant::ZERO.after(
                options
                    .timings
                    .announce_interval_max
                    .mul_f64(random.fraction()),
            )
        };
        let warmed_up = Instant::ZERO.after(options.timings.announce_interval_max * WARM_UP);
        let nodes = (0..options.nodes).map(|id| Node {
            machine: quiet_machine(Peer(id), &options.timings, &members, started(), warmed_up),
            is_up: true,
            wakes: None,
            sends: 0,
            hops: 0,
        });

        let mut swarm = Self {
            nodes: nodes.collect(),
            random,
            now: warmed_up,
            events: Queue::new(),
            outcome: SpreadMeasurements::default(),
            written: warmed_up,
            options,
        };

        for id in 0..options.nodes {
            swarm.wake_later(Peer(id));
        }
        swarm
    }

    /// Crashes each node except `spared` with probability `share`.
    pub fn kill(&mut self, share: f64, spared: Peer) {
        for id in 0..self.options.nodes {
            if Peer(id) != spared && self.chance(share) {
                self.set_up(Peer(id), false);
            }
        }
    }

    pub fn is_up(&self, peer: Peer) -> bool {
        self.node(peer).is_some_and(|node| node.is_up)
    }

    /// Stops a node, or resumes it with its state intact.
    pub fn set_up(&mut self, peer: Peer, is_up: bool) {
        if let Some(node) = self.node_mut(peer) {
            node.is_up = is_up;
        }
        if is_up {
            self.wake_later(peer);
        }
    }

    /// Appends a record at `origin`, and runs until all live nodes have it or `timeout` has passed.
    pub fn publish(&mut self, origin: Peer, timeout: Duration) -> SpreadMeasurements {
        let count = self.nodes.len();
        self.outcome = SpreadMeasurements {
            reached: alloc::vec![None; count],
            paths: alloc::vec![None; count],
            ..SpreadMeasurements::default()
        };
        self.nodes.iter_mut().for_each(|node| node.sends = 0);
        self.written = self.now;

        let log = PartitionId {
            topic: TOPIC,
            index: PartitionIndex(origin.0),
        };
        let end = self.end(origin, log).saturating_add(1);
        self.store(origin, log, end, RecordSource::Written, origin, 0);

        let until = self.now.after(timeout);
        let mut missing = self.nodes.iter().filter(|node| node.is_up).count() - 1;
        while missing > 0
            && let Some((at, event)) = self.events.pop_until(until)
        {
            self.now = at;
            if self.process(event, log, end) {
                missing -= 1;
            }
        }

        self.outcome.sends_max = self.nodes.iter().map(|node| node.sends).max().unwrap_or(0);
        core::mem::take(&mut self.outcome)
    }

    pub fn run(&mut self, time: Duration) {
        let until = self.now.after(time);
        while let Some((at, event)) = self.events.pop_until(until) {
            self.now = at;
            let nothing = PartitionId {
                topic: TOPIC,
                index: PartitionIndex(u32::MAX),
            };
            self.process(event, nothing, Offset::MAX);
        }
        self.now = until;
    }

    pub fn has(&self, peer: Peer, origin: Peer) -> Offset {
        self.end(
            peer,
            PartitionId {
                topic: TOPIC,
                index: PartitionIndex(origin.0),
            },
        )
    }

    fn end(&self, peer: Peer, log: PartitionId) -> Offset {
        self.node(peer)
            .map_or(Offset::ZERO, |node| node.machine.end(log))
    }

    fn node(&self, peer: Peer) -> Option<&Node> {
        self.nodes.get(usize::try_from(peer.0).ok()?)
    }

    fn node_mut(&mut self, peer: Peer) -> Option<&mut Node> {
        self.nodes.get_mut(usize::try_from(peer.0).ok()?)
    }
}

/// Creates a state machine that has idled through the warm-up. Its outputs are discarded.
fn quiet_machine(
    me: Peer,
    timings: &Timings,
    members: &Arc<Members>,
    started: Instant,
    warmed_up: Instant,
) -> Disseminator {
    let mut machine = Disseminator::new(me, *timings);
    let members = Input::Members {
        topic: TOPIC,
        members: Arc::clone(members),
    };
    machine.handle(started, members);
    while let Some(next) = machine.deadline().filter(|next| *next <= warmed_up) {
        machine.handle(next, Input::Tick);
        while machine.poll().is_some() {}
    }
    machine
}

impl SpreadMeasurements {
    /// Returns the number of nodes that received the record, excluding the origin.
    pub fn deliveries(&self) -> u64 {
        self.reached.iter().flatten().count() as u64
    }

    pub fn last(&self) -> Duration {
        self.reached
            .iter()
            .flatten()
            .copied()
            .max()
            .unwrap_or_default()
    }

    pub fn hops_max(&self) -> u32 {
        self.paths
            .iter()
            .flatten()
            .map(|(_, hops)| *hops)
            .max()
            .unwrap_or(0)
    }

    /// Returns the relative message redundancy: sends per delivery, minus one.
    #[expect(clippy::cast_precision_loss, reason = "far below 2⁵²")]
    pub fn redundancy(&self) -> f64 {
        (self.sends as f64 / self.deliveries().max(1) as f64 - 1.0).max(0.0)
    }
}
