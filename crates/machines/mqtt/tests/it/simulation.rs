//! Runs the shipped sessions, fan-out and coordinator with model clients and a model log, under seeded faults.
//!
//! | invariant | |
//! |---|---|
//! | M1 | an acknowledged message is stored, and reaches each session that was subscribed before |
//! | M2 | a QoS 2 message is stored once |
//! | M3 | a QoS 2 message is delivered once |
//! | M4 | messages are first stored, and first delivered, in their order |
//! | M5 | a client's window is never exceeded, and a client that keeps to its own is not refused |
//! | M6 | nothing from before a subscription is delivered |
//! | M7 | a will is published once, after its write, before the next connection, and never after a clean disconnect |
//! | M8 | only the latest connection changes a session, and a replay restores it |
//! | M9 | all exchanges complete, and all memory is returned |

mod client;
mod connection;
mod coordinator;
mod node;

use std::panic::catch_unwind;
use std::time::{Duration, UNIX_EPOCH};

use model::{Instant, Rng, Timestamp};
use mqtt::{MessageId, Position, Qos};
use sorted::SortedMap;

use self::client::Client;
use self::connection::Connection;
use self::coordinator::Cluster;
use self::node::Node;
use crate::log::Log;

const SEEDS: u64 = 80;
/// All times are in milliseconds.
const FAULTS_END: u64 = 4000;
/// Exceeds the longest delay of a request.
const QUIET_TIME: u64 = 4000;
const DRAIN_TIMEOUT: u64 = 300_000;
const SESSION_EXPIRY_SECONDS: u32 = 3600;

const CASES: [&str; 20] = [
    "crash after a store",
    "crash during a save",
    "crash after a packet",
    "lost connection",
    "takeover",
    "fenced save",
    "late request",
    "write lost in a failover",
    "write kept in a failover",
    "intent found",
    "intent not found",
    "resend",
    "repeated QoS 2 publish",
    "full window",
    "shedding",
    "catch-up across a successor",
    "connect waits for a will",
    "admission found after a failover",
    "will repeated by a new coordinator",
    "will discarded",
];

type Event = Box<dyn FnOnce(&mut World)>;

struct World {
    rng: Rng,
    now: u64,
    /// By time, and then in the order of scheduling.
    events: SortedMap<(u64, u64), Event>,
    last_event: u64,
    log: Log,
    /// The log's records in the order of their appends.
    appended: Vec<Appended>,
    /// By serial number, which begins each payload.
    published: Vec<Published>,
    clients: Vec<Client>,
    nodes: Vec<Node>,
    /// By a number that is unique across nodes.
    connections: SortedMap<u64, Connection>,
    last_connection: u64,
    cluster: Cluster,
    cases: SortedMap<&'static str, u64>,
}

struct Appended {
    position: Position,
    serial: usize,
    id: Option<MessageId>,
}

struct Published {
    client: usize,
    name: &'static str,
    qos: Qos,
    copies: u32,
}

#[test]
fn invariants_hold_under_faults() {
    if let Ok(seed) = std::env::var("HARK_SIM_SEED") {
        return drop(run(seed.parse().unwrap()));
    }
    let mut cases = SortedMap::<_, u64>::new();
    for seed in seeds() {
        let replay = format!("replay: HARK_SIM_SEED={seed} cargo test -p mqtt invariants_hold");
        for (case, count) in catch_unwind(|| run(seed)).unwrap_or_else(|_| panic!("{replay}")) {
            *cases.entry(case).or_default() += count;
        }
    }
    for case in CASES {
        assert!(cases.contains_key(case), "no {case} in {cases:#?}");
    }
}

#[test]
fn a_seed_repeats_its_run() {
    assert_eq!(run(1), run(1));
}

/// Returns constant seeds. If `HARK_SIM_SECONDS` is set, they are random and continue for that long.
fn seeds() -> impl Iterator<Item = u64> {
    let (first, seconds) = std::env::var("HARK_SIM_SECONDS").map_or((1, 0), |text| {
        let random = UNIX_EPOCH.elapsed().unwrap().subsec_nanos();
        (u64::from(random) << 16, text.parse().unwrap())
    });
    let until = std::time::Instant::now() + Duration::from_secs(seconds);
    (first..).take_while(move |seed| seed - first < SEEDS || std::time::Instant::now() < until)
}

/// Returns how often each case occurred.
fn run(seed: u64) -> SortedMap<&'static str, u64> {
    let mut world = World::new(seed);
    world.run_for(FAULTS_END + QUIET_TIME);
    let is_drained = |world: &World| (0..world.clients.len()).all(|it| world.is_drained(it));
    world.run_until(is_drained);
    // Repeats of QoS 1 messages may still be on their way.
    world.run_until(|world| {
        is_drained(world) && world.clients.iter().all(|it| it.is_quiet(world.now))
    });
    for client in 0..world.clients.len() {
        world.check_deliveries(client);
        world.retire(client);
    }
    world.run_until(|world| world.connections.is_empty() && world.cluster.has_no_connections());
    world.check_final_state();
    for node in &world.nodes {
        assert_eq!(node.meter.used(), 0, "\nM9 is broken: a meter is not empty");
        assert!(
            node.fanout.is_empty(),
            "\nM9 is broken: a subscriber is left"
        );
    }
    world.cases
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let nodes = Vec::from_iter((0..2 + rng.index(2)).map(|it| Node::new(it, &mut rng)));
        let mut this = Self {
            now: 0,
            events: SortedMap::new(),
            last_event: 0,
            log: Log::new(1 + rng.index(3)),
            appended: Vec::new(),
            published: Vec::new(),
            clients: (0..4).map(|it| Client::new(it, &mut rng)).collect(),
            cluster: Cluster::new(nodes[0].owner),
            nodes,
            connections: SortedMap::new(),
            last_connection: 0,
            cases: SortedMap::new(),
            rng,
        };
        (0..this.nodes.len()).for_each(|it| this.boot(it));
        for client in 0..this.clients.len() {
            this.reconnect(client);
            this.act(client);
        }
        this.run_round();
        this.disturb();
        this
    }

    /// Injects the faults that no step of the protocol triggers.
    fn disturb(&mut self) {
        if self.fault(4) {
            let node = self.rng.index(self.nodes.len());
            self.crash(node);
        }
        if self.fault(5) {
            self.log.add_successor(1 + self.rng.index(3));
            self.notify_readers();
        }
        if self.now < FAULTS_END {
            self.within(300, Self::disturb);
        }
    }

    fn run_for(&mut self, duration: u64) {
        let until = self.now + duration;
        while let Some(next) = self.events.first_entry().filter(|it| it.key().0 <= until) {
            let ((at, _), event) = next.remove_entry();
            self.now = self.now.max(at);
            event(self);
        }
        self.now = until;
    }

    fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let until = self.now + DRAIN_TIMEOUT;
        while !is_done(self) {
            if self.now >= until {
                (0..self.clients.len()).for_each(|it| self.check_deliveries(it));
                panic!("M9 is broken: the cluster does not drain");
            }
            self.run_for(1000);
        }
    }

    fn at(&mut self, time: u64, event: impl FnOnce(&mut Self) + 'static) {
        self.last_event += 1;
        self.events.insert((time, self.last_event), Box::new(event));
    }

    fn within(&mut self, delay_max: u64, event: impl FnOnce(&mut Self) + 'static) {
        let time = self.now + self.rng.below(delay_max + 1);
        self.at(time, event);
    }

    fn fault(&mut self, percent: u64) -> bool {
        self.now < FAULTS_END && self.rng.chance(percent)
    }

    fn rare_fault(&mut self, per_mille: u64) -> bool {
        self.now < FAULTS_END && self.rng.below(1000) < per_mille
    }

    fn note(&mut self, case: &'static str, has_occurred: bool) {
        if has_occurred {
            *self.cases.entry(case).or_default() += 1;
        }
    }

    const fn instant(&self) -> Instant {
        Instant::from_nanos(self.now * 1_000_000)
    }

    fn time(&self) -> Timestamp {
        Timestamp::from_millis(self.now as i64).unwrap()
    }
}
