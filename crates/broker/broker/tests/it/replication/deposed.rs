//! A deposed leader that does not know it yet, and lacks its successor's records.

use broker::Start;
use model::PartitionIndex;
use test_broker::options;

use super::Replicas;
use crate::idempotence::batch;
use crate::node::{AppendAcked, poll};

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_returns_retriable_errors() {
    let cluster = Replicas::new(3, Some(3), options()).await;
    let first = cluster.leader();
    let other = cluster.other_than(first);
    let [old, new] = [first, other].map(|id| &cluster.node(id).broker);
    let grant = new.new_producer().await.unwrap();
    let append = |base| (PartitionIndex(0), batch(grant, 0, base, &["a"]));
    let (partition, one) = append(0);
    new.append_acked(&cluster.name, partition, one)
        .await
        .unwrap();
    cluster.set_down(first, true);
    cluster.send_retrying(other, "b").await;
    let (partition, two) = append(1);
    new.append_acked(&cluster.name, partition, two)
        .await
        .unwrap();
    let read = new
        .poll(poll(&cluster.name, Start::Earliest))
        .await
        .unwrap();
    assert_eq!(read.records.len(), 3);

    let (partition, three) = append(2);
    let refused = old.append_acked(&cluster.name, partition, three).await;
    assert_eq!(refused.unwrap_err().code().as_str(), "leader_unavailable");
    let refused = old.poll(poll(&cluster.name, Start::Cursor(read.cursor)));
    assert_eq!(
        refused.await.unwrap_err().code().as_str(),
        "leader_unavailable"
    );
}
