//! A property test: despite store delays and failures, exactly the acknowledged records are read, once and in order.

use std::sync::Arc;

use broker::{Delivered, ProducerGrant, Receipt};
use model::{Offset, PartitionIndex, TopicName};
use proptest::prelude::*;
use seglog::AppendError;
use sorted::SortedMap;
use test_support::scaled;

use crate::calls::Calls as _;
use crate::fixtures::{producer_batch, texts};
use crate::memory::MemoryStore;
use crate::node::Node;

const PARTITIONS: u32 = 2;

#[derive(Debug, Clone)]
enum Step {
    Plain(u32),
    /// Appends an idempotent producer's next batch, or retries its last one.
    Idempotent {
        again: bool,
    },
    Hold,
    Release,
    Fail,
    Heal,
    Yield,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        6 => (0..PARTITIONS).prop_map(Step::Plain),
        4 => any::<bool>().prop_map(|again| Step::Idempotent { again }),
        2 => Just(Step::Hold),
        2 => Just(Step::Release),
        1 => Just(Step::Fail),
        2 => Just(Step::Heal),
        4 => Just(Step::Yield),
    ];
    prop::collection::vec(step, 1..60)
}

/// A running publish. Yields the receipt and the record's text if it is acknowledged.
type PendingPublish = tokio::task::JoinHandle<Option<(Receipt, String)>>;
type Records = SortedMap<(PartitionIndex, Offset), String>;

async fn run(steps: Vec<Step>) {
    let store = MemoryStore::new();
    let node = Arc::new(Node::on_memory(&store).await);
    let name = node.add_topic("t", PARTITIONS).await;
    let grant = node.new_producer().await.unwrap();
    let mut sequence = 0;
    let mut pending = Vec::new();
    for (number, step) in steps.into_iter().enumerate() {
        match step {
            Step::Plain(partition) => pending.push(plain(&node, &name, partition, number)),
            Step::Idempotent { again } => {
                sequence += i32::from(!again);
                pending.push(idempotent(&node, &name, grant, sequence));
            }
            Step::Hold => store.hold(),
            Step::Release => store.release(),
            Step::Fail => store.fail_with(Some(AppendError::Full)),
            Step::Heal => store.fail_with(None),
            Step::Yield => tokio::task::yield_now().await,
        }
    }
    store.fail_with(None);
    store.release();
    let acknowledged = outcomes(pending).await;
    check(&acknowledged, &node.read_all(&name).await);
}

fn plain(node: &Arc<Node>, name: &TopicName, partition: u32, number: usize) -> PendingPublish {
    let node = Arc::clone(node);
    let name = name.clone();
    tokio::spawn(async move {
        let text = format!("plain {number}");
        let receipts = node.send_to(&name, partition, &[&text]).await.ok()?;
        Some((receipts[0].clone(), text))
    })
}

fn idempotent(
    node: &Arc<Node>,
    name: &TopicName,
    grant: ProducerGrant,
    sequence: i32,
) -> PendingPublish {
    let text = format!("sequence {sequence}");
    let batch = producer_batch(grant, sequence, &[&text]);
    let node = Arc::clone(node);
    let name = name.clone();
    tokio::spawn(async move {
        let appended = node.append_to(&name, 0, batch).await;
        Some((appended.ok()?, text))
    })
}

async fn outcomes(pending: Vec<PendingPublish>) -> Records {
    let mut acknowledged = Records::new();
    for pending in pending {
        if let Some((receipt, text)) = pending.await.unwrap() {
            let place = (receipt.partition, receipt.offset);
            let before = acknowledged.insert(place, text.clone());
            // Only a retry may get an offset that was already acknowledged.
            assert!(before.is_none_or(|before| before == text), "{place:?}");
        }
    }
    acknowledged
}

fn check(acknowledged: &Records, read: &[Delivered]) {
    let places = read.iter().map(|found| (found.partition, found.offset));
    let found: Records = places.clone().zip(texts(read)).collect();
    assert_eq!(found, *acknowledged);
    for partition in (0..PARTITIONS).map(PartitionIndex) {
        let offsets = places.clone().filter(|(index, _)| *index == partition);
        let offsets: Vec<u64> = offsets.map(|(_, offset)| offset.get()).collect();
        assert!(
            offsets.iter().copied().eq(0..offsets.len() as u64),
            "{offsets:?}"
        );
    }
    let sequences = found.values().filter(|text| text.starts_with("sequence"));
    let mut sequences: Vec<&String> = sequences.collect();
    let count = sequences.len();
    sequences.sort();
    sequences.dedup();
    assert_eq!(sequences.len(), count, "an idempotent batch is there twice");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(10, 60)))]

    #[test]
    fn exactly_the_acknowledged_records_are_read(steps in steps()) {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
        runtime.block_on(run(steps));
    }
}
