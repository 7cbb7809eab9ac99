//! The work and the size of a read.

use super::*;

#[tokio::test(start_paused = true)]
async fn byte_limits_bound_both_the_response_and_the_store_reads() {
    let (_hub, nodes) = cluster(1, 50, 1).await;
    let ClusterNode { broker, store, .. } = &nodes[0];
    for partition in 0..50 {
        append(broker, partition, &"x".repeat(100_000), 1).await;
    }
    let positions: Vec<_> = (0..50).map(|index| (index, Offset::ZERO)).collect();
    for (partition_bytes, share, expected) in [(10, 500_000, 1), (usize::MAX, 350_000, 3)] {
        let mut request = request(&positions, Duration::ZERO);
        request.share = ReadAllowance::new(share);
        for position in &mut request.topics[0].1 {
            position.max_bytes = partition_bytes;
        }
        let reads = store.reads();
        let parts = broker.read_chains(&request).await;
        let parts: Vec<_> = parts.into_iter().map(Result::unwrap).collect();
        let served = parts.iter().filter(|part| !part.batches.is_empty());
        assert_eq!(served.count(), expected);
        assert!(parts.iter().all(|part| part.end == offset(1)));
        assert!(store.reads() - reads <= 6);
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_near_the_share_of_the_node_reads_no_further_partition() {
    let (_hub, nodes) = cluster(1, 4, 1).await;
    let ClusterNode { broker, store, .. } = &nodes[0];
    for (partition, bytes) in (0..).zip([100_000, 100_000, 1_000, 1_000]) {
        append(broker, partition, &"x".repeat(bytes), 1).await;
    }
    let positions: Vec<_> = (0..4).map(|index| (index, Offset::ZERO)).collect();
    // The request's own limit is filled to the end.
    for (max_bytes, share, expected) in [(usize::MAX, 210_000, 2), (210_000, usize::MAX, 4)] {
        let mut request = request(&positions, Duration::ZERO);
        request.max_bytes = max_bytes;
        request.share = ReadAllowance::new(share);
        let reads = store.reads();
        let parts = broker.read_chains(&request).await;
        let served = parts.iter().flatten().filter(|it| !it.batches.is_empty());
        assert_eq!(served.count(), expected);
        assert_eq!(store.reads() - reads, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_response_has_the_bounds_of_partitions_on_other_nodes() {
    let (hub, nodes) = cluster(2, 1, 1).await;
    let other = &nodes[1 - led(&hub, 0).1].broker;
    let mut request = request(&[(0, Offset::ZERO)], Duration::ZERO);
    request.max_bytes = 1;
    let positions = request.topics.remove(0).1;
    for number in 0..24 {
        let name = topic(&format!("t{number}"));
        let publish = publish_of(&name, &["a"]);
        other.publish(publish, Acks::Usual).await.unwrap();
        request
            .topics
            .push((TopicNameOrId::Name(name), positions.clone()));
    }
    let parts = other.read_chains(&request).await;
    let parts: Vec<_> = parts.into_iter().map(Result::unwrap).collect();
    assert_eq!(parts.iter().flat_map(texts).count(), 1);
    assert!(parts.iter().all(|part| part.end == offset(1)));
}
