//! Measures the coverage, latency and redundancy of dissemination.

use std::sync::Arc;
use std::time::Duration;

use model::{Instant, Offset, PartitionId, PartitionIndex, TopicId};
use overlay::Peer;
use overlay::spread::{Disseminator, Input, Output, RecordSource, Timings};
use overlay::swarm::{GossipSimulation, Options};

const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn options(nodes: u32, seed: u64) -> Options {
    Options {
        nodes,
        seed,
        loss: 0.0,
        latency: (Duration::from_millis(10), Duration::from_millis(50)),
        timings: Timings {
            ack_timeout: Duration::from_millis(150),
            suspicion: Duration::from_secs(5),
            announce_interval: Duration::from_millis(100),
            announce_interval_max: Duration::from_secs(10),
            pull_after: Duration::from_millis(600),
        },
    }
}

#[test]
fn without_faults_nothing_is_sent_twice() {
    for nodes in 2..=17 {
        let mut swarm = GossipSimulation::new(options(nodes, nodes.into()));
        let levels = u32::BITS - (nodes - 1).leading_zeros();
        for origin in (0..nodes).map(Peer) {
            let outcome = swarm.publish(origin, TIMEOUT);
            let counts = [outcome.deliveries(), outcome.sends];
            let others = u64::from(nodes) - 1;
            assert_eq!(counts, [others; 2], "{nodes} from {origin:?}");
            assert!(outcome.hops_max() <= levels, "{nodes} from {origin:?}");
        }
    }
}

#[test]
fn one_dead_node_does_not_delay_delivery() {
    for nodes in 3..=17 {
        for dead in (0..nodes).map(Peer) {
            let mut swarm = GossipSimulation::new(options(nodes, nodes.into()));
            swarm.set_up(dead, false);
            let origin = Peer((dead.0 + 1) % nodes);
            let outcome = swarm.publish(origin, TIMEOUT);
            assert_eq!(
                outcome.deliveries(),
                u64::from(nodes) - 2,
                "{nodes} without {dead:?}"
            );
            assert!(
                outcome.last() < Duration::from_secs(1),
                "{:?}",
                outcome.last()
            );
        }
    }
}

#[test]
fn delivery_survives_message_loss_and_crashes() {
    for seed in 0..20 {
        let mut swarm = GossipSimulation::new(Options {
            loss: 0.05,
            ..options(200, seed)
        });
        swarm.kill(0.3, Peer(0));
        for _ in 0..5 {
            let outcome = swarm.publish(Peer(0), TIMEOUT);
            let alive = (1..200).filter(|id| swarm.is_up(Peer(*id))).count();
            assert_eq!(outcome.deliveries(), alive as u64, "seed {seed}");
        }
    }
}

#[test]
fn fallback_forwarders_do_not_retry_dead_nodes() {
    for seed in 0..5 {
        let mut options = options(1_000, seed);
        options.timings.pull_after = 3 * options.timings.ack_timeout;
        let mut swarm = GossipSimulation::new(options);
        swarm.kill(0.3, Peer(0));
        let outcome = swarm.publish(Peer(0), TIMEOUT);
        let redundancy = outcome.redundancy();
        assert!(redundancy <= 0.7, "seed {seed}: {redundancy}");
    }
}

#[test]
fn returning_nodes_catch_up() {
    for seed in 0..20 {
        let mut swarm = GossipSimulation::new(options(16, seed));
        for id in 0..8 {
            swarm.set_up(Peer(id), false);
        }
        for origin in 8..16 {
            swarm.publish(Peer(origin), Duration::from_secs(1));
        }
        (0..8).for_each(|id| swarm.set_up(Peer(id), true));
        swarm.run(Duration::from_secs(60));
        for id in 1..16 {
            assert!(swarm.are_equal(Peer(0), Peer(id)), "seed {seed}: {id}");
        }
    }
}

#[test]
fn the_same_seed_gives_the_same_result() {
    let run = || {
        let mut swarm = GossipSimulation::new(Options {
            loss: 0.1,
            ..options(100, 7)
        });
        swarm.kill(0.2, Peer(3));
        let outcome = swarm.publish(Peer(3), TIMEOUT);
        (outcome.reached, outcome.sends, outcome.others)
    };
    assert_eq!(run(), run());
}

#[test]
fn a_non_member_pushes_but_never_pulls() {
    let now = Instant::ZERO;
    let me = Peer(1);
    let member = Peer(2);
    let topic = TopicId::from_bytes([1; 16]);
    let log = |index| PartitionId {
        topic,
        index: PartitionIndex(index),
    };
    for (members, asks) in [(vec![member], false), (vec![me, member], true)] {
        let mut spread = Disseminator::new(me, options(2, 1).timings);
        let members = Arc::new(members.into_iter().collect());
        spread.handle(now, Input::Members { topic, members });
        // The node writes its own log, and learns of another log from the response to its announcement.
        let own = log(1);
        let end = Offset::new(3).unwrap();
        let arrival = RecordSource::Written;
        spread.handle(
            now,
            Input::Stored {
                log: own,
                end,
                arrival,
            },
        );
        let heads = vec![(PartitionIndex(2), end)];
        let by = member;
        spread.handle(now, Input::AnnounceResponse { by, topic, heads });
        spread.handle(now.after(TIMEOUT), Input::Tick);
        let outputs: Vec<Output> = std::iter::from_fn(|| spread.poll()).collect();
        let is_push = |output: &Output| matches!(output, Output::Push { to, .. } if *to == member);
        let is_pull = |output: &Output| matches!(output, Output::Pull { .. });
        assert!(outputs.iter().any(is_push), "{outputs:?}");
        assert_eq!(outputs.iter().any(is_pull), asks, "{outputs:?}");
    }
}
