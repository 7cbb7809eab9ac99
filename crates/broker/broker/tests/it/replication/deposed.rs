//! A deposed leader that does not know it yet, and lacks its successor's records.

use broker::ReadStart;
use test_broker::options;

use super::Replicas;
use crate::calls::Calls as _;
use crate::fixtures::{assert_code, poll, producer_batch};

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_returns_retriable_errors() {
    let cluster = Replicas::new(3, Some(3), options()).await;
    let first = cluster.leader();
    let other = cluster.other_than(first);
    let [old, new] = [first, other].map(|id| &cluster.node(id).broker);
    let grant = new.new_producer().await.unwrap();
    let batch = |base| producer_batch(grant, base, &["a"]);
    new.send_batch(&cluster.name, batch(0)).await;
    cluster.hub.set_down(first, true);
    cluster.send_retrying(other, "b").await;
    new.send_batch(&cluster.name, batch(1)).await;
    let read = new.poll_from(&cluster.name, ReadStart::Earliest).await;
    assert_eq!(read.records.len(), 3);

    let refused = old.append_to(&cluster.name, 0, batch(2)).await;
    assert_code!(refused, "leader_unavailable");
    let refused = old.poll(poll(&cluster.name, ReadStart::Cursor(read.cursor)));
    assert_code!(refused.await, "leader_unavailable");
}
