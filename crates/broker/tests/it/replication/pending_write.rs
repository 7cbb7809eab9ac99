//! A leader that is deposed while its last write has not reached the disk.

use broker::{Acks, Publish};

use super::Replicas;
use crate::node::{eventually, options, record};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deposed_leaders_pending_write_is_truncated() {
    let copies = Replicas::new(3, Some(3), options()).await;
    let first = copies.leader();
    let other = copies.other_than(first);
    copies.send(first, "a").await.unwrap();
    copies.hub.cut(first, true);
    let node = &copies.nodes[usize::from(first.0)];
    node.store.hold();
    let lost = Publish::new(&copies.name, vec![record("lost")]);
    let broker = node.broker.clone();
    let alone = tokio::spawn(async move { broker.publish(lost, Acks::Usual).await });
    eventually("it waits for the disk", || node.store.queued() == 1).await;

    copies.fence(first, true);
    copies.send_retrying(other, "b").await;
    copies.set_down(first, false);
    // The old leader is now a follower, and cannot append these until its pending write completes.
    for text in ["c", "d", "e"] {
        copies.send_retrying(other, text).await;
    }
    node.store.release();
    copies.until_converged().await;
    assert_eq!(copies.read(first).await, ["a", "b", "c", "d", "e"]);
    let refused = alone.await.unwrap().unwrap_err();
    assert_eq!(refused.code().as_str(), "outcome_unknown");
}
