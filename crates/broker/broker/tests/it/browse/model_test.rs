//! Builds random topics, and compares all pages of each with the records that were published.

use broker::{Acks, BrowseRequest, Delivered, ReadAllowance, SearchFields, SearchFilter};
use model::{Mode, PartitionIndex, Record, StartAt, TopicName};
use proptest::prelude::*;
use sorted::{SortedMap, SortedSet};
use test_broker::{options, until};
use test_support::scaled;
use wire::cursor::{BrowseCursor, BrowseKind};
use wire::{BatchBuilder, Compression};

use super::{at, first_page, pages, records};
use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub, until_applied};
use crate::fixtures::{time, timed};
use crate::node::paused_runtime;

const NODES: usize = 2;

#[derive(Debug, Clone)]
enum Step {
    Batch {
        node: usize,
        partition: u32,
        /// One random timestamp per record.
        times: Vec<u64>,
        is_compressed: bool,
    },
    /// A change to this many partitions, or to gossip mode.
    Switch(Option<u32>),
    /// Starts a new epoch in the last node's origin log, whose offsets then jump.
    Restart,
}

#[derive(Debug, Clone)]
struct Case {
    steps: Vec<Step>,
    /// True to replace the random timestamps by increasing ones.
    is_in_order: bool,
    max_records: usize,
    max_bytes: usize,
}

fn case() -> impl Strategy<Value = Case> {
    let times = prop::collection::vec(1..50_u64, 1..25);
    let batch = (0..NODES, 0..5_u32, times, any::<bool>());
    let step = prop_oneof![
        10 => batch.prop_map(|(node, partition, times, is_compressed)| Step::Batch {
            node, partition, times, is_compressed,
        }),
        2 => prop::option::of(1..5_u32).prop_map(Step::Switch),
        1 => Just(Step::Switch(None)),
        1 => Just(Step::Restart),
    ];
    let steps = prop::collection::vec(step, 1..20);
    let max_bytes = prop::sample::select(vec![100, 1000, 1 << 20]);
    (steps, any::<bool>(), 1..40_usize, max_bytes).prop_map(
        |(steps, is_in_order, max_records, max_bytes)| Case {
            steps,
            is_in_order,
            max_records,
            max_bytes,
        },
    )
}

/// Runs the steps, and returns the nodes and the published records in order.
async fn build(case: &Case) -> (Vec<ClusterNode>, TopicName, Vec<Delivered>) {
    let (hub, mut nodes, name) = Hub::with_spread_topic(NODES as u16, 3).await;
    let mut published = Vec::new();
    let mut partitions = Some(3);
    // One restart per topic. More within a second would move the epoch past the start of a successor, and the next
    // switch would republish its records at other offsets.
    let mut restarted = SortedSet::new();
    for step in &case.steps {
        let id = nodes[0].topic(&name).unwrap().id;
        match step {
            Step::Batch {
                node,
                partition,
                times,
                is_compressed,
            } => {
                let numbers = (published.len() as u64..).zip(times);
                let batch = numbers.map(|(number, random)| {
                    let millis = if case.is_in_order {
                        number + 1
                    } else {
                        *random
                    };
                    timed(millis, &format!("Record number {number}"))
                });
                let index = PartitionIndex(partition % partitions.unwrap_or(1));
                let batch = batch.collect();
                published.extend(append(&nodes[*node], &name, index, batch, *is_compressed).await);
            }
            Step::Switch(count) => {
                let mode = count.map_or(Mode::Gossip, |_| Mode::Leader);
                nodes[0].switch(&name, mode, *count).await;
                until_applied(&nodes).await;
                partitions = *count;
            }
            Step::Restart if partitions.is_none() && restarted.insert(id) => {
                let crashed = hub.crash(nodes.remove(1));
                nodes.push(hub.restart(crashed, options()).await);
            }
            Step::Restart => {}
        }
    }
    (nodes, name, published)
}

async fn append(
    node: &ClusterNode,
    name: &TopicName,
    index: PartitionIndex,
    records: Vec<Record>,
    is_compressed: bool,
) -> Vec<Delivered> {
    let mut builder = BatchBuilder::new(time(1));
    for record in &records {
        builder.push(record).unwrap();
    }
    let codec = if is_compressed {
        Compression::Lz4
    } else {
        Compression::None
    };
    let batch = compress::build(builder, codec).unwrap();
    let receipt = node.append(name, None, index, batch, Acks::All);
    let receipt = receipt.await.unwrap().unwrap();
    let placed = (0..).zip(records).map(|(number, record)| Delivered {
        partition: receipt.partition,
        offset: receipt.offset.saturating_add(number),
        record,
    });
    placed.collect()
}

fn by_partition(records: &[Delivered]) -> SortedMap<PartitionIndex, Vec<&Delivered>> {
    let mut logs: SortedMap<_, Vec<_>> = SortedMap::new();
    for record in records {
        logs.entry(record.partition).or_default().push(record);
    }
    logs
}

/// Waits until a node can read `count` records: in gossip mode, they reach other nodes after their receipt.
async fn until_readable(node: &ClusterNode, name: &TopicName, count: usize) {
    let all =
        async || records(&pages(&node.broker, first_page(name, BrowseKind::Oldest, 500)).await);
    until(all, |it| it.len() >= count).await;
}

async fn check(case: Case) {
    let (nodes, name, published) = build(&case).await;
    for node in &nodes {
        until_readable(node, &name, published.len()).await;
    }
    let kinds = [BrowseKind::Newest, BrowseKind::Oldest];
    for (kind, search) in kinds
        .map(|it| [(it, None), (it, Some("NUMBER 2"))])
        .concat()
    {
        let request = BrowseRequest {
            search: search.map(|text| SearchFilter::new(text, SearchFields::ALL)),
            max_bytes: ReadAllowance::new(case.max_bytes),
            ..first_page(&name, kind, case.max_records)
        };
        let pages = pages(&nodes[usize::from(search.is_some())].broker, request).await;
        let scanned: u64 = pages.iter().map(|page| page.scanned).sum();
        assert_eq!(scanned, published.len() as u64, "{kind:?} {search:?}");
        let mut found = records(&pages);
        let mut expected = published.clone();
        let matches = |it: &Delivered| {
            it.record
                .value
                .as_ref()
                .unwrap()
                .starts_with(b"Record number 2")
        };
        expected.retain(|it| search.is_none() || matches(it));
        if kind == BrowseKind::Newest {
            found.reverse();
        }
        assert_eq!(
            by_partition(&found),
            by_partition(&expected),
            "{kind:?} {search:?}"
        );
        assert!(
            !case.is_in_order || found == expected,
            "{kind:?} {search:?}"
        );
    }
    for (record, kind) in published.iter().step_by(9).zip(kinds.into_iter().cycle()) {
        let cursor = BrowseCursor::new(kind, StartAt::Offset(record.offset));
        let request = BrowseRequest {
            partitions: Some(vec![record.partition]),
            ..at(&cursor, &first_page(&name, kind, 1))
        };
        let page = nodes[0].browse(request).await.unwrap();
        assert_eq!(records(&[page]), std::slice::from_ref(record), "{kind:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: scaled(2, 8), max_shrink_iters: 0, ..ProptestConfig::default() })]

    #[test]
    fn all_pages_together_equal_the_topic(case in case()) {
        paused_runtime().build().unwrap().block_on(check(case));
    }
}
