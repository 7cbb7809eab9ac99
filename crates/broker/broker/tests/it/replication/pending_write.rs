//! A leader that is deposed while its last write has not reached the disk.

use test_broker::{eventually, options};

use super::Replicas;
use crate::calls::Calls as _;
use crate::fixtures::assert_code;

#[tokio::test(start_paused = true)]
async fn a_deposed_leaders_pending_write_is_truncated() {
    let cluster = Replicas::new(3, Some(3), options()).await;
    let first = cluster.leader();
    let other = cluster.other_than(first);
    cluster.send(first, "a").await.unwrap();
    cluster.hub.cut(first, true);
    let node = cluster.node(first);
    node.store.hold();
    let alone = node.spawn_send(&cluster.name, 0, &["lost"]);
    eventually("it waits for the disk", || node.store.queued() == 1).await;

    cluster.hub.fence(first, true);
    cluster.send_retrying(other, "b").await;
    cluster.hub.set_down(first, false);
    // The old leader is now a follower, and cannot append these until its pending write completes.
    for text in ["c", "d", "e"] {
        cluster.send_retrying(other, text).await;
    }
    node.store.release();
    cluster.until_converged().await;
    assert_eq!(cluster.read(first).await, ["a", "b", "c", "d", "e"]);
    assert_code!(alone.await.unwrap(), "outcome_unknown");
}
