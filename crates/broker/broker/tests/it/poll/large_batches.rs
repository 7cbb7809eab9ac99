//! Small polls of a large batch read and decompress it only once.

use broker::{PollRequest, ReadStart};
use sorted::SortedSet;
use wire::Compression;

use crate::calls::Calls as _;
use crate::fixtures::{after, batch_builder, offset, poll, texts, topic};
use crate::memory::MemoryStore;
use crate::node::Node;

const RECORDS: usize = 1_000;

async fn node_with(store: &std::sync::Arc<MemoryStore>, compression: Compression) -> Node {
    let node = Node::on_memory(store).await;
    let name = node.add_topic("t", 1).await;
    for first in [0, RECORDS] {
        let texts = Vec::from_iter((first..first + RECORDS).map(|it| it.to_string()));
        let batch = compress::build(batch_builder(&texts), compression).unwrap();
        node.send_batch(&name, batch).await;
    }
    node
}

#[tokio::test(start_paused = true)]
async fn small_polls_read_a_large_batch_once() {
    for compression in [Compression::None, Compression::Zstd] {
        let store = MemoryStore::new();
        let node = node_with(&store, compression).await;
        let before = store.reads();
        let mut next = PollRequest {
            max_records: 7,
            ..poll(&topic("t"), ReadStart::Earliest)
        };
        let mut seen = Vec::new();
        while seen.len() < 2 * RECORDS {
            let polled = node.poll(next.clone()).await.unwrap();
            seen.extend(texts(&polled.records));
            next.start = after(&polled);
        }
        let all: Vec<String> = (0..2 * RECORDS).map(|number| number.to_string()).collect();
        assert_eq!(seen, all);
        let reads = store.reads() - before;
        assert!(reads <= 4, "{reads} reads of two batches, {compression:?}");
    }
}

/// Consumers at different offsets of one batch do not evict it from the cache for each other.
#[tokio::test(start_paused = true)]
async fn several_readers_share_a_large_batch() {
    let store = MemoryStore::new();
    let node = node_with(&store, Compression::Zstd).await;
    let starts = [900, 10, 500];
    let mut readers = starts.map(|at| PollRequest {
        max_records: 3,
        ..poll(&topic("t"), ReadStart::Offset(offset(at)))
    });
    let before = store.reads();
    let mut seen = SortedSet::new();
    for _ in 0..20 {
        for reader in &mut readers {
            let polled = node.poll(reader.clone()).await.unwrap();
            seen.extend(polled.records.iter().map(|found| found.offset.get()));
            reader.start = after(&polled);
        }
    }
    let all = starts.iter().flat_map(|at| *at..at + 60);
    assert_eq!(seen, all.collect());
    let reads = store.reads() - before;
    assert!(reads <= 6, "{reads} reads");
}
