//! Checks in random histories that no partition has two readers, and that every partition gets one. The group has
//! reconciling, classic and server-assigned members; replies are lost, writes fail, and the coordinator crashes.

mod client;
mod world;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngAlgorithm;
use test_support::scaled;

use self::world::World;

const RECONCILING: usize = 4;
/// The last two are a classic member and one that reads through the coordinator.
const CLIENTS: usize = RECONCILING + 2;

#[derive(Debug, Clone)]
enum Op {
    /// A client sends its next request, unless it is waiting for a reply.
    Send {
        client: usize,
        loses_reply: bool,
    },
    /// A reconciling client stops reading the partitions that the coordinator has revoked.
    Revoke {
        client: usize,
    },
    Subscribe {
        client: usize,
        topics: u8,
    },
    Leave {
        client: usize,
    },
    Kill {
        client: usize,
    },
    Grow {
        topic: usize,
    },
    Supersede {
        topic: usize,
        count: u32,
    },
    Recreate {
        topic: usize,
    },
    Advance {
        seconds: u64,
    },
    EndWrite {
        which: usize,
        ok: bool,
    },
    /// The coordinator crashes. The first `survive` in-flight records reach the disk.
    Restart {
        survive: usize,
    },
}

fn op(clients: usize) -> impl Strategy<Value = Op> {
    let client = || 0..clients;
    let topic = || 0..2_usize;
    prop_oneof![
        60 => (client(), prop::bool::weighted(0.05)).prop_map(|(client, loses_reply)| Op::Send { client, loses_reply }),
        20 => client().prop_map(|client| Op::Revoke { client }),
        2 => (client(), 0..4_u8).prop_map(|(client, topics)| Op::Subscribe { client, topics }),
        3 => client().prop_map(|client| Op::Leave { client }),
        1 => client().prop_map(|client| Op::Kill { client }),
        1 => topic().prop_map(|topic| Op::Grow { topic }),
        1 => (topic(), 1..7_u32).prop_map(|(topic, count)| Op::Supersede { topic, count }),
        1 => topic().prop_map(|topic| Op::Recreate { topic }),
        4 => (0..25_u64).prop_map(|seconds| Op::Advance { seconds }),
        70 => (prop_oneof![6 => Just(0), 1 => 0..3_usize], prop::bool::weighted(0.96))
            .prop_map(|(which, ok)| Op::EndWrite { which, ok }),
        2 => (0..5_usize).prop_map(|survive| Op::Restart { survive }),
    ]
}

fn history() -> impl Strategy<Value = (usize, Vec<Op>)> {
    let clients = prop::sample::select(vec![2, RECONCILING, RECONCILING + 1, CLIENTS]);
    clients.prop_flat_map(|clients| (Just(clients), vec(op(clients), 1..400)))
}

#[test]
fn a_large_group_rebalances_once_for_many_changes_and_assigns_meanwhile() {
    let join = |member: usize| format!("> reconcile g m{member} join topics=t\n");
    let burst = String::from_iter((0..300).map(join));
    let late = join(300);
    let script = format!(
        "> topic t 600\n{burst}> advance 1\n{late}> reconcile g m0 1 owns=\n> reconcile g m299 99\n"
    );
    let trace = crate::script::run(&script);
    assert_eq!(trace.matches("assigned by Reconciler").count(), 100);
    let last = trace.lines().last().unwrap();
    assert!(
        last.contains("epoch 100 [t-") && last.ends_with("settled"),
        "{last}"
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_algorithm: RngAlgorithm::XorShift, ..ProptestConfig::with_cases(scaled(100, 400)) })]

    #[test]
    fn a_partition_never_has_two_readers_and_ends_with_one((clients, ops) in history()) {
        let mut world = World::new(clients);
        ops.iter().for_each(|op| world.step(op));
        world.settle();
    }
}
