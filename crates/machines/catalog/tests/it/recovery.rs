//! Going on from one survivor.

use catalog::{Catalog, Command, Outcome, TopicSettings};
use model::{ClusterId, Mode, NodeId, Timestamp};

use crate::clusters::{CLUSTER, cluster, create, partition, taken, topic, topic_id};

#[test]
fn a_recovered_catalog_keeps_everything_and_gives_nothing_new_to_the_lost() {
    let mut before = cluster(3);
    taken(&mut before, &create(1, "orders", 6));
    let ids = Command::TakeProducerIds { count: 10 };
    taken(&mut before, &ids);
    let after = CLUSTER.recovered([9; 4]);
    let mut catalog = before.clone().recovered(NodeId(1), after);

    assert_eq!(catalog.cluster(), Some(after));
    assert_eq!(topic(&catalog, 1), topic(&before, 1));
    assert_eq!(catalog.nodes().count(), 3);
    taken(&mut catalog, &create(2, "more", 6));
    assert_eq!(topic(&catalog, 2).leaders(), [NodeId(1)]);
    // Ids that were given out after the survivor's last news are not given out again.
    let Outcome::ProducerIds { first, .. } = taken(&mut catalog, &ids) else {
        panic!("no ids");
    };
    assert!(first >= 1 << 32, "{first}");
    assert_eq!(Catalog::decode(&catalog.encode()), Ok(catalog));
}

#[test]
fn the_survivor_does_not_wait_for_copies_that_may_be_lost() {
    let mut before = cluster(3);
    let ids = |ids: &[u16]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
    let place = Command::PlaceTopic {
        id: topic_id(1),
        name: "orders".parse().unwrap(),
        places: vec![ids(&[0, 1, 2]), ids(&[1, 0]), ids(&[2, 0])],
        copies: None,
        mode: Mode::Leader,
        settings: TopicSettings::default(),
        created: Timestamp::default(),
    };
    taken(&mut before, &place);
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
        "it has nothing of it"
    );
}

#[test]
fn who_missed_a_recovery_is_told_what_to_do() {
    let recovered = CLUSTER.recovered([9; 4]);
    let told = |theirs: ClusterId, ours: ClusterId| {
        catalog::Refusal::OtherCluster { theirs, ours }.to_string()
    };
    let rejoin = format!("recover --rejoin {recovered}");
    assert!(told(CLUSTER, recovered).contains(&rejoin));
    assert_eq!(told(CLUSTER, recovered), told(recovered, CLUSTER));
    let sibling = CLUSTER.recovered([8; 4]);
    assert!(told(sibling, recovered).contains("keep one of the two"));
    let stranger = ClusterId::from_bytes([1; 16]);
    assert!(told(stranger, CLUSTER).contains("peers of its own cluster"));
}
