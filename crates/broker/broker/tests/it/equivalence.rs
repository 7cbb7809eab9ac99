//! A property test: any node of a three-node cluster responds to every request exactly as a single node would.

mod world;

use model::NodeId;
use proptest::prelude::*;
use proptest::sample::Index;
use test_support::scaled;

use self::world::World;

const PARTITIONS: u32 = 6;
const GROUPS: usize = 4;

#[derive(Debug, Clone)]
enum Request {
    Publish {
        key: Option<u8>,
        partition: Option<u32>,
        texts: u8,
        millis: u64,
    },
    /// An idempotent producer's batch with this base sequence number.
    Append {
        partition: u32,
        sequence: i32,
    },
    Poll {
        from: StartAt,
        only: Option<Vec<u32>>,
    },
    Fetch {
        positions: Vec<(u32, u64)>,
    },
    Resolve {
        from: StartAt,
    },
    Last,
    DeleteRecords {
        partition: u32,
        before: u64,
    },
    GroupPoll {
        group: u8,
        from: StartAt,
        done: bool,
        auto_commit: bool,
    },
    Commit {
        group: u8,
    },
    Reset {
        group: u8,
        from: StartAt,
    },
    Group {
        group: u8,
    },
    Groups,
    Leave {
        group: u8,
    },
    DeleteGroup {
        group: u8,
    },
    Describe,
}

#[derive(Debug, Clone)]
enum StartAt {
    Earliest,
    Latest,
    Offset(u64),
    Time(u64),
    Cursor,
}

type Step = (Request, Index);

fn from() -> impl Strategy<Value = StartAt> {
    prop_oneof![
        Just(StartAt::Earliest),
        Just(StartAt::Latest),
        (0..8_u64).prop_map(StartAt::Offset),
        (0..30_u64).prop_map(StartAt::Time),
        Just(StartAt::Cursor),
    ]
}

fn request() -> impl Strategy<Value = Request> {
    let partition = || 0..PARTITIONS + 1;
    let group = || 0..GROUPS as u8;
    prop_oneof![
        6 => (prop::option::of(0..9_u8), prop::option::of(partition()), 0..4_u8, 0..30_u64)
            .prop_map(|(key, partition, texts, millis)| Request::Publish { key, partition, texts, millis }),
        2 => (partition(), 0..4_i32).prop_map(|(partition, sequence)| Request::Append {
            partition,
            sequence: sequence * 2
        }),
        4 => (from(), prop::option::of(prop::collection::vec(partition(), 0..4)))
            .prop_map(|(from, only)| Request::Poll { from, only }),
        1 => prop::collection::btree_map(partition(), 0..8_u64, 0..4)
            .prop_map(|positions| Request::Fetch { positions: positions.into_iter().rev().collect() }),
        1 => from().prop_map(|from| Request::Resolve { from }),
        1 => Just(Request::Last),
        1 => Just(Request::Describe),
        1 => (partition(), 0..8_u64)
            .prop_map(|(partition, before)| Request::DeleteRecords { partition, before }),
        3 => (group(), from(), any::<bool>(), any::<bool>())
            .prop_map(|(group, from, done, auto_commit)| Request::GroupPoll { group, from, done, auto_commit }),
        1 => group().prop_map(|group| Request::Commit { group }),
        1 => (group(), from()).prop_map(|(group, from)| Request::Reset { group, from }),
        1 => group().prop_map(|group| Request::Group { group }),
        1 => Just(Request::Groups),
        1 => group().prop_map(|group| Request::Leave { group }),
        1 => group().prop_map(|group| Request::DeleteGroup { group }),
    ]
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec((request(), any::<Index>()), 1..60)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: scaled(4, 24),
        max_shrink_iters: 200,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_cluster_responds_like_a_single_node(steps in steps()) {
        let runtime = crate::node::paused_runtime().build().unwrap();
        runtime.block_on(async {
            let mut one = World::of(1).await;
            let mut three = World::of(3).await;
            for (number, (request, node)) in steps.iter().enumerate() {
                let expected = one.execute(request, node).await;
                let found = three.execute(request, node).await;
                prop_assert_eq!(found, expected, "step {} {:?} at {:?}", number, request, NodeId(node.index(3) as u16));
            }
            Ok(())
        })?;
    }
}
