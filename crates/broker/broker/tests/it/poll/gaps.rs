//! Gaps in a poll: deleted, damaged and undecodable records.

use broker::{Gap, GapReason, PollRequest, ReadStart};
use model::{PartitionId, PartitionIndex};
use wire::{Batch, Compression};

use crate::calls::Calls as _;
use crate::fixtures::{after, assert_code, at, batch_builder, gap, offset, poll, texts};
use crate::node::{Engine, Node, on_both_engines};

on_both_engines!(deleted_records_are_reported_once);

async fn deleted_records_are_reported_once(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    node.send(&name, &["a", "b", "c"]).await;
    let one = PollRequest {
        max_records: 1,
        ..poll(&name, ReadStart::Earliest)
    };
    let first = node.poll(one).await.unwrap();
    node.send(&name, &["d"]).await;
    let index = PartitionIndex(0);
    let now = node.delete_records(&name, index, offset(2)).await.unwrap();
    assert_eq!(
        (now.held.unwrap().start, now.held.unwrap().end),
        (offset(2), offset(4))
    );

    let second = node.poll_from(&name, after(&first)).await;
    let gap = gap(index, 1..2, GapReason::Deleted);
    assert_eq!(second.gaps, [gap]);
    assert_eq!(texts(&second.records), ["c", "d"]);
    node.send(&name, &["e"]).await;
    let third = node.poll_from(&name, after(&second)).await;
    assert_eq!(
        (third.gaps.len(), texts(&third.records)),
        (0, vec!["e".to_owned()])
    );

    let earliest = node.peek(&name, ReadStart::Earliest).await.unwrap();
    assert_eq!((earliest.gaps.len(), earliest.records.len()), (0, 3));
    let below = node.peek(&name, ReadStart::Offset(offset(1))).await;
    assert_code!(below, "offset_out_of_range");
    let past = node.delete_records(&name, index, offset(6)).await;
    assert_code!(past, "offset_out_of_range");

    // With all records deleted, the gap alone ends the wait.
    node.delete_before(&name, index, offset(5)).await;
    let all = node.poll_from(&name, after(&second)).await;
    assert_eq!((all.records.len(), all.gaps.len()), (0, 1));
    assert_eq!(at(&all.cursor, 0), Some(5));
}

#[tokio::test(start_paused = true)]
async fn damaged_records_are_reported_once_and_skipped() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    for texts in [["a", "b"], ["c", "d"], ["e", "f"]] {
        node.send(&name, &texts).await;
    }
    let index = PartitionIndex(0);
    let topic = node.topic(&name).unwrap().id;
    store.engine().damage(PartitionId { topic, index }, 2);
    let gap = gap(index, 2..4, GapReason::Damaged);
    let polled = node.poll_from(&name, ReadStart::Earliest).await;
    assert_eq!(texts(&polled.records), ["a", "b", "e", "f"]);
    assert_eq!(polled.gaps, [gap]);
    let inside = node.poll_from(&name, ReadStart::Offset(offset(3))).await;
    let from = offset(3);
    assert_eq!(inside.gaps, [Gap { from, ..gap }]);
    assert_eq!(texts(&inside.records), ["e", "f"]);
}

/// A malformed batch from a publisher must not block the partition's consumers permanently.
#[tokio::test(start_paused = true)]
async fn undecodable_records_are_skipped() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    node.send(&name, &["a"]).await;
    let index = PartitionIndex(0);
    node.send_batch(&name, rubbish()).await;
    assert_code!(node.last(&name).await, "undecodable");
    node.send(&name, &["b"]).await;
    let polled = node.poll_from(&name, ReadStart::Earliest).await;
    assert_eq!(texts(&polled.records), ["a", "b"]);
    let gap = gap(index, 1..3, GapReason::Damaged);
    assert_eq!(polled.gaps, [gap]);
}

/// Returns a batch of two records whose payload is not valid zstd.
fn rubbish() -> Batch {
    let builder = batch_builder(&vec!["z".repeat(100); 2]);
    let batch = builder.build_with(Compression::Zstd, |_| b"rubbish".to_vec());
    batch.unwrap()
}
