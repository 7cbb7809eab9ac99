//! Simulates several nodes on a network that delays, loses and reorders messages.

use model::Rng;

use super::*;

struct World {
    nodes: Vec<Member>,
    /// Messages in flight, by arrival time and sequence number.
    in_flight: SortedMap<(Instant, u64), InFlight>,
    sent: u64,
    random: Rng,
    now: Instant,
}

struct Member {
    formation: ClusterFormation,
    lists: Input,
    starts: Instant,
    cluster: Option<ClusterId>,
    founded: bool,
}

enum InFlight {
    Request(usize, usize),
    Response(usize, usize, Option<ProbeResponse>),
}

impl World {
    fn new(seed: u64, lists: &[Vec<u8>]) -> Self {
        let mut world = Self {
            nodes: Vec::new(),
            in_flight: SortedMap::new(),
            sent: 0,
            random: Rng::new(seed),
            now: Instant::ZERO,
        };
        for (n, list) in (0..).zip(lists) {
            let starts = world.delay(2000);
            world.nodes.push(Member {
                formation: ClusterFormation::new(candidate(n), node_address(n), RULES, starts),
                lists: listed(list),
                starts,
                cluster: None,
                founded: false,
            });
        }
        world
    }

    fn delay(&mut self, most_ms: u64) -> Instant {
        let delay = Duration::from_micros(self.random.below(most_ms * 1000));
        self.now.after(delay)
    }

    fn send(&mut self, what: InFlight) {
        let at = self.delay(300);
        self.sent += 1;
        self.in_flight.insert((at, self.sent), what);
    }

    fn index(peer: &PeerAddress) -> usize {
        peer.host().strip_prefix('n').unwrap().parse().unwrap()
    }

    /// Runs until every node has a cluster, after which none decides anything, but at most for `until`.
    fn run(&mut self, until: Duration) {
        while self.now < Instant::ZERO.after(until)
            && self.nodes.iter().any(|it| it.cluster.is_none())
        {
            self.now = self.now.after(Duration::from_millis(5));
            for n in 0..self.nodes.len() {
                self.step(n);
            }
            while let Some(entry) = self.in_flight.first_entry() {
                if entry.key().0 > self.now {
                    break;
                }
                let what = entry.remove();
                self.arrive(what);
            }
        }
    }

    fn step(&mut self, n: usize) {
        let node = &mut self.nodes[n];
        if node.starts > self.now || node.cluster.is_some() {
            return;
        }
        let lists = std::mem::replace(&mut node.lists, Input::Tick);
        node.formation.handle(self.now, lists);
        while let Some(output) = self.nodes[n].formation.poll() {
            match output {
                Output::Probe(peer) => self.send(InFlight::Request(n, Self::index(&peer))),
                Output::Found => {
                    self.nodes[n].founded = true;
                    self.nodes[n].cluster = Some(cluster(u8::try_from(n).unwrap()));
                }
                Output::Join(cluster, _) => self.nodes[n].cluster = Some(cluster),
                Output::SeveralClusters(..) => panic!("two clusters"),
            }
        }
    }

    fn arrive(&mut self, what: InFlight) {
        let lost = self.random.chance(10);
        match what {
            InFlight::Request(from, to) => {
                let response = if lost { None } else { self.respond(from, to) };
                self.send(InFlight::Response(to, from, response));
            }
            InFlight::Response(from, to, response) => {
                let peer = node_address(u8::try_from(from).unwrap());
                let input = match response {
                    Some(response) if !lost => Input::Responded(peer, response),
                    _ => Input::Silent(peer, "lost".to_owned()),
                };
                self.nodes[to].formation.handle(self.now, input);
            }
        }
    }

    fn respond(&mut self, from: usize, to: usize) -> Option<ProbeResponse> {
        let now = self.now;
        let node = self.nodes.get_mut(to).filter(|node| node.starts <= now)?;
        let who = u8::try_from(from).unwrap();
        let request = ProbeRequest {
            who: candidate(who),
            address: node_address(who),
        };
        node.formation.handle(now, Input::Probed(request.clone()));
        let mut response = node.formation.respond(&request)?;
        if let Some(cluster) = node.cluster {
            response.stage = Stage::Member(cluster);
        }
        Some(response)
    }
}

/// Whenever the peer lists form a connected graph, exactly one node founds a cluster and all others join it.
#[test]
fn connected_nodes_form_exactly_one_cluster() {
    let tables: [&[&[u8]]; 8] = [
        &[&[0, 1, 2], &[0, 1, 2], &[0, 1, 2]],
        &[&[1, 2], &[0, 2], &[0, 1]],
        &[&[1], &[0, 2], &[1]],
        &[&[2], &[2], &[0, 1]],
        &[&[2], &[2], &[2]],
        &[&[1], &[2], &[3], &[4], &[0]],
        &[&[4], &[4, 0], &[1], &[2, 1], &[3]],
        &[&[0, 1], &[1, 2], &[2, 3], &[3, 4], &[4, 5], &[5, 0]],
    ];
    for lists in tables {
        let lists: Vec<Vec<u8>> = lists.iter().map(|list| list.to_vec()).collect();
        for seed in 0..60 {
            let mut world = World::new(seed, &lists);
            world.run(Duration::from_secs(40));
            let founders = world.nodes.iter().filter(|node| node.founded).count();
            assert_eq!(founders, 1, "seed {seed}: {lists:?}");
            for (n, node) in world.nodes.iter().enumerate() {
                let waits = node.formation.waiting();
                assert!(
                    node.cluster.is_some(),
                    "seed {seed}: {lists:?}: {n} waits for {waits}"
                );
            }
        }
    }
}
