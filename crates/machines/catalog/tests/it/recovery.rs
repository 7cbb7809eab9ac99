//! Recovery from one surviving node.

use catalog::{Catalog, Command, CommandOutcome};
use model::{ClusterId, NodeId};

use crate::clusters::{CLUSTER, applied, cluster, create, ids, partition, place, topic};

#[test]
fn recovery_keeps_topics_and_places_nothing_on_lost_nodes() {
    let mut before = cluster(3);
    applied(&mut before, &create(1, "orders", 6));
    let take = Command::TakeProducerIds { count: 10 };
    applied(&mut before, &take);
    let after = CLUSTER.recovered([9; 4]);
    let mut catalog = before.clone().recovered(NodeId(1), after);

    assert_eq!(catalog.cluster(), Some(after));
    assert_eq!(topic(&catalog, 1), topic(&before, 1));
    assert_eq!(catalog.nodes().count(), 3);
    applied(&mut catalog, &create(2, "more", 6));
    assert_eq!(topic(&catalog, 2).leaders(), [NodeId(1)]);
    // Producer ids whose allocation the survivor may have missed are not reused.
    let CommandOutcome::ProducerIds { first, .. } = applied(&mut catalog, &take) else {
        panic!("no ids");
    };
    assert!(first >= 1 << 32, "{first}");
    assert_eq!(Catalog::decode(&catalog.encode()), Ok(catalog));
}

#[test]
fn the_survivor_does_not_wait_for_lost_replicas() {
    let mut before = cluster(3);
    applied(&mut before, &place(1, &[&[0, 1, 2], &[1, 0], &[2, 0]]));
    let catalog = before.recovered(NodeId(1), CLUSTER.recovered([9; 4]));
    let after = |index| {
        let state = catalog.partition(partition(1, index)).unwrap();
        (state.replicas.clone(), state.leader, state.leader_epoch.0)
    };
    assert_eq!(after(0), (ids(&[1]), Some(NodeId(1)), 1));
    assert_eq!(after(1), (ids(&[1]), Some(NodeId(1)), 0));
    assert_eq!(
        after(2),
        (ids(&[2, 0]), Some(NodeId(2)), 0),
        "the survivor has no replica of this partition"
    );
}

#[test]
fn the_error_after_a_missed_recovery_names_the_next_step() {
    let recovered = CLUSTER.recovered([9; 4]);
    let message = |theirs: ClusterId, ours: ClusterId| {
        catalog::Refusal::OtherCluster { theirs, ours }.to_string()
    };
    let rejoin = format!("recover --rejoin {recovered}");
    assert!(message(CLUSTER, recovered).contains(&rejoin));
    assert_eq!(message(CLUSTER, recovered), message(recovered, CLUSTER));
    let sibling = CLUSTER.recovered([8; 4]);
    assert!(message(sibling, recovered).contains("keep one of the two"));
    let unrelated = ClusterId::from_bytes([1; 16]);
    assert!(message(unrelated, CLUSTER).contains("peers of its own cluster"));
}
