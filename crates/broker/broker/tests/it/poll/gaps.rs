//! Gaps in a poll: deleted, damaged and undecodable records.

use broker::{Gap, GapReason, Poll, Start};
use model::{PartitionId, PartitionIndex};
use wire::{Batch, BatchBuilder, Compression};

use super::strings;
use crate::memory::MemoryStore;
use crate::node::{
    AppendAcked, Engine, Node, after, at, gap, offset, on_both_engines, poll, record, texts, time,
};

on_both_engines!(deleted_records_are_reported_once);

async fn deleted_records_are_reported_once(engine: Engine) {
    let node = Node::new(engine).await;
    let name = node.topic("t", 1).await;
    node.send(&name, &["a", "b", "c"]).await;
    let first = node
        .broker
        .poll(Poll {
            max_records: 1,
            ..poll(&name, Start::Earliest)
        })
        .await;
    let first = first.unwrap();
    node.send(&name, &["d"]).await;
    let index = PartitionIndex(0);
    let now = node
        .broker
        .delete_records(&name, index, offset(2))
        .await
        .unwrap();
    assert_eq!(
        (now.held.unwrap().start, now.held.unwrap().end),
        (offset(2), offset(4))
    );

    let second = node.poll(&name, after(&first)).await.unwrap();
    let gap = gap(index, 1..2, GapReason::Deleted);
    assert_eq!(second.gaps, [gap]);
    assert_eq!(texts(&second.records), ["c", "d"]);
    node.send(&name, &["e"]).await;
    let third = node.poll(&name, after(&second)).await.unwrap();
    assert_eq!(
        (third.gaps.len(), texts(&third.records)),
        (0, vec!["e".to_owned()])
    );

    let earliest = node.peek(&name, Start::Earliest).await.unwrap();
    assert_eq!((earliest.gaps.len(), earliest.records.len()), (0, 3));
    let below = node
        .peek(&name, Start::Offset(offset(1)))
        .await
        .unwrap_err();
    assert_eq!(below.code().as_str(), "offset_out_of_range");
    let past = node
        .broker
        .delete_records(&name, index, offset(6))
        .await
        .unwrap_err();
    assert_eq!(past.code().as_str(), "offset_out_of_range");

    // With all records deleted, the gap alone ends the wait.
    node.broker
        .delete_records(&name, index, offset(5))
        .await
        .unwrap();
    let all = node.poll(&name, after(&second)).await.unwrap();
    assert_eq!((all.records.len(), all.gaps.len()), (0, 1));
    assert_eq!(at(&all.cursor, 0), Some(5));
}

#[tokio::test(start_paused = true)]
async fn damaged_records_are_reported_once_and_skipped() {
    let store = MemoryStore::new();
    let node = Node::on_memory(&store).await;
    let name = node.topic("t", 1).await;
    for texts in [["a", "b"], ["c", "d"], ["e", "f"]] {
        node.send(&name, &texts).await;
    }
    let index = PartitionIndex(0);
    let topic = node.broker.topic(&name).unwrap().id;
    store.engine().damage(PartitionId { topic, index }, 2);
    let gap = gap(index, 2..4, GapReason::Damaged);
    let polled = node.poll(&name, Start::Earliest).await.unwrap();
    assert_eq!(
        (texts(&polled.records), polled.gaps.clone()),
        (strings(&["a", "b", "e", "f"]), vec![gap])
    );
    let inside = node.poll(&name, Start::Offset(offset(3))).await.unwrap();
    assert_eq!(
        inside.gaps,
        [Gap {
            from: offset(3),
            ..gap
        }]
    );
    assert_eq!(texts(&inside.records), ["e", "f"]);
}

/// A malformed batch from a publisher must not block the partition's consumers permanently.
#[tokio::test(start_paused = true)]
async fn undecodable_records_are_skipped() {
    let node = Node::new(Engine::Log).await;
    let name = node.topic("t", 1).await;
    node.send(&name, &["a"]).await;
    let index = PartitionIndex(0);
    node.broker
        .append_acked(&name, index, rubbish())
        .await
        .unwrap();
    assert_eq!(
        node.broker.last(&name).await.unwrap_err().code().as_str(),
        "undecodable"
    );
    node.send(&name, &["b"]).await;
    let polled = node.poll(&name, Start::Earliest).await.unwrap();
    assert_eq!(texts(&polled.records), ["a", "b"]);
    let gap = gap(index, 1..3, GapReason::Damaged);
    assert_eq!(polled.gaps, [gap]);
}

/// Returns a batch of two records whose payload is not valid zstd.
fn rubbish() -> Batch {
    let mut builder = BatchBuilder::new(time(1));
    let long = "z".repeat(100);
    for text in [&long, &long] {
        builder.push(&record(text)).unwrap();
    }
    builder
        .build_with(Compression::Zstd, |_| b"rubbish".to_vec())
        .unwrap()
}
