//! Many nodes on a network that is not there: to see how records spread, and what goes wrong.
//!
//! Runs the machine that nodes run, [`Spread`], in simulated time and from a seed: the same options give the same
//! result.

mod network;
mod queue;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::{Instant, Offset, PartitionId, PartitionIndex, Rng, TopicId};

use crate::spread::{Came, Input, Spread, Timings};
use crate::{Members, Peer};
use network::Event;
use queue::Queue;

/// What is simulated.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// How many nodes.
    pub nodes: u32,
    /// Where chance begins.
    pub seed: u64,
    /// The share of messages that is lost at first, and comes late.
    pub loss: f64,
    /// How long a message takes, at least and at most.
    pub latency: (Duration, Duration),
    /// How patient nodes are.
    pub timings: Timings,
}

/// What became of one record.
#[derive(Debug, Clone, Default)]
pub struct Outcome {
    /// When each node had it, from the moment it was written; none if it never had.
    pub reached: Vec<Option<Duration>>,
    /// From whom each node had it, and over how many hops.
    pub paths: Vec<Option<(Peer, u32)>>,
    /// How often it was sent.
    pub sends: u64,
    /// How often the node that sent it most did.
    pub sends_max: u64,
    /// Messages without a record.
    pub others: u64,
}

/// The nodes and their network.
#[derive(Debug)]
pub struct Swarm {
    options: Options,
    random: Rng,
    now: Instant,
    nodes: Vec<Node>,
    events: Queue<Event>,
    outcome: Outcome,
    written: Instant,
}

#[derive(Debug)]
struct Node {
    machine: Spread,
    is_up: bool,
    /// When it is woken next.
    wakes: Option<Instant>,
    sends: u64,
    /// Over how many hops the last record of each log came.
    hops: u32,
}

/// A node lengthens the pause between its comparisons up to a maximum. After this many maximum pauses it has
/// reached it.
const WARM_UP: u32 = 4;
const TOPIC: TopicId = TopicId::from_bytes([7; 16]);

impl Swarm {
    /// Nodes that all take part in one topic, know each other, and have been quiet for long.
    #[must_use]
    pub fn new(options: Options) -> Self {
        let members: Arc<Members> = Arc::new((0..options.nodes).map(Peer).collect());
        let mut random = Rng::new(options.seed);
        // Each started at another moment, so that they do not all talk at once.
        let mut started =
            || Instant::ZERO.after(options.timings.tell_interval_max.mul_f64(random.fraction()));
        let warmed_up = Instant::ZERO.after(options.timings.tell_interval_max * WARM_UP);
        let nodes = (0..options.nodes).map(|id| Node {
            machine: quiet_machine(Peer(id), &options.timings, &members, (started(), warmed_up)),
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
            outcome: Outcome::default(),
            written: warmed_up,
            options,
        };
        for id in 0..options.nodes {
            swarm.wake_later(Peer(id));
        }
        swarm
    }

    /// This many nodes, as a share, end at once and without a word. `spared` does not.
    pub fn kill(&mut self, share: f64, spared: Peer) {
        for id in 0..self.options.nodes {
            if Peer(id) != spared && self.chance(share) {
                self.set_up(Peer(id), false);
            }
        }
    }

    /// Whether a node runs.
    #[must_use]
    pub fn is_up(&self, peer: Peer) -> bool {
        self.node(peer).is_some_and(|node| node.is_up)
    }

    /// Stops a node, or lets it go on with what it has.
    pub fn set_up(&mut self, peer: Peer, is_up: bool) {
        if let Some(node) = self.node_mut(peer) {
            node.is_up = is_up;
        }
        if is_up {
            self.wake_later(peer);
        }
    }

    /// A node writes the next record of its log. Gives what becomes of it until everybody has it or the patience
    /// ends.
    pub fn publish(&mut self, origin: Peer, patience: Duration) -> Outcome {
        let count = self.nodes.len();
        self.outcome = Outcome {
            reached: alloc::vec![None; count],
            paths: alloc::vec![None; count],
            ..Outcome::default()
        };
        self.nodes.iter_mut().for_each(|node| node.sends = 0);
        self.written = self.now;
        let log = PartitionId {
            topic: TOPIC,
            index: PartitionIndex(origin.0),
        };
        let end = self.end(origin, log).saturating_add(1);
        self.store(origin, log, (end, Came::Written), (origin, 0));
        let until = self.now.after(patience);
        let mut missing = self.nodes.iter().filter(|node| node.is_up).count() - 1;
        while missing > 0
            && let Some((at, event)) = self.events.pop_until(until)
        {
            self.now = at;
            if self.take_place(event, log, end) {
                missing -= 1;
            }
        }
        self.outcome.sends_max = self.nodes.iter().map(|node| node.sends).max().unwrap_or(0);
        core::mem::take(&mut self.outcome)
    }

    /// Lets time pass.
    pub fn run(&mut self, time: Duration) {
        let until = self.now.after(time);
        while let Some((at, event)) = self.events.pop_until(until) {
            self.now = at;
            let nothing = PartitionId {
                topic: TOPIC,
                index: PartitionIndex(u32::MAX),
            };
            self.take_place(event, nothing, Offset::MAX);
        }
        self.now = until;
    }

    /// How far a node has the log of another.
    #[must_use]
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

/// A node that has long compared with its neighbours that there is nothing: what they said is left out.
fn quiet_machine(
    me: Peer,
    timings: &Timings,
    members: &Arc<Members>,
    (started, warmed_up): (Instant, Instant),
) -> Spread {
    let mut machine = Spread::new(me, *timings);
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

impl Outcome {
    /// How many nodes have it, besides its origin.
    #[must_use]
    pub fn deliveries(&self) -> u64 {
        self.reached.iter().flatten().count() as u64
    }

    /// When the last of them had it.
    #[must_use]
    pub fn last(&self) -> Duration {
        self.reached
            .iter()
            .flatten()
            .copied()
            .max()
            .unwrap_or_default()
    }

    /// Over how many hops the farthest had it.
    #[must_use]
    pub fn hops_max(&self) -> u32 {
        self.paths
            .iter()
            .flatten()
            .map(|(_, hops)| *hops)
            .max()
            .unwrap_or(0)
    }

    /// How many copies were sent for each that was needed, less that one.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "far below 2⁵²")]
    pub fn redundancy(&self) -> f64 {
        (self.sends as f64 / self.deliveries().max(1) as f64 - 1.0).max(0.0)
    }
}
