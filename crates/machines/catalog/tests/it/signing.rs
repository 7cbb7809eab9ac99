//! Signed topics and the keys of nodes.

use catalog::{Catalog, Command, Refusal};
use model::{NodeId, Slot};

use crate::clusters::{applied, applied_as_noop, cluster, create, refused, topic_id};

#[test]
fn a_topic_is_signed_from_its_first_batch_or_never() {
    let mut catalog = cluster(2);
    let sign = |id, is_on| Command::Sign {
        id: topic_id(id),
        is_on,
    };
    applied(&mut catalog, &sign(1, true));
    applied(&mut catalog, &create(1, "orders", 1));
    assert!(catalog.is_signed(topic_id(1)));
    applied(&mut catalog, &create(2, "plain", 1));
    for late in [sign(1, false), sign(2, true)] {
        let refusal = refused(&mut catalog, &late);
        assert!(matches!(refusal, Refusal::Invalid(_)), "{refusal}");
    }
    let compact = Command::Compact {
        id: topic_id(1),
        is_on: true,
    };
    let refusal = refused(&mut catalog, &compact);
    assert!(matches!(refusal, Refusal::Invalid(_)), "{refusal}");
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), catalog);
    applied(&mut catalog, &Command::DeleteTopic { id: topic_id(1) });
    assert!(!catalog.is_signed(topic_id(1)));
}

#[test]
fn a_node_keeps_its_old_keys() {
    let mut catalog = cluster(2);
    let add = |key| Command::AddKey {
        id: NodeId(1),
        key: [key; 32],
    };
    let slot = catalog.node(NodeId(1)).unwrap().slot;
    applied(&mut catalog, &add(9));
    applied(&mut catalog, &add(3));
    applied_as_noop(&mut catalog, &add(9));
    let keys: Vec<_> = catalog.keys_of(slot).copied().collect();
    assert_eq!(keys, [[3; 32], [9; 32]]);
    assert_eq!(catalog.keys_of(Slot(0)).count(), 0);
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), catalog);
    (10..72).for_each(|key| drop(applied(&mut catalog, &add(key))));
    let refusal = refused(&mut catalog, &add(200));
    assert!(matches!(refusal, Refusal::Limit(_)), "{refusal}");
}
