//! The copies that the deletion of a local session also removes from the cluster.

use mqtt::{SessionExpiry, SessionHeader, Tombstone, Tombstones};

use crate::fixtures::{CLIENT, Host, connect, connection, time};

fn header(node: u16, seconds: i64, lineage: u64) -> SessionHeader {
    let mut host = Host::new(node);
    host.connect(connect(connection(node, seconds.unsigned_abs()), 60, None));
    SessionHeader {
        connected_at: time(seconds),
        lineage,
        ..host.session().unwrap().header.clone()
    }
}

#[test]
fn a_tombstone_spares_later_connections_and_the_sessions_of_other_nodes() {
    let tombstone = Tombstone::of(&header(1, 5, 7));
    for (node, seconds, lineage, is_covered) in [
        (1, 5, 7, true),
        (1, 4, 8, true),
        (2, 4, 7, true),
        (2, 4, 8, false),
        (1, 6, 8, false),
        (2, 6, 7, false),
    ] {
        let copy = header(node, seconds, lineage);
        assert_eq!(tombstone.covers(&copy), is_covered, "{copy:?}");
    }
}

#[test]
fn only_the_end_of_a_persistent_session_leaves_a_tombstone() {
    let persistent = |lineage| header(1, 5, lineage);
    let transient = |lineage| SessionHeader {
        expiry: SessionExpiry::AT_DISCONNECT,
        ..persistent(lineage)
    };
    for (before, after, has_ended) in [
        (persistent(7), Some(persistent(7)), false),
        (persistent(7), Some(persistent(8)), true),
        (persistent(7), Some(transient(7)), true),
        (persistent(7), None, true),
        (transient(7), Some(transient(8)), false),
        (transient(7), None, false),
    ] {
        let expected = has_ended.then(|| Tombstone::of(&before));
        let tombstone = Tombstone::of_change(&before, after.as_ref());
        assert_eq!(tombstone, expected, "{before:?} to {after:?}");
    }
}

#[test]
fn a_client_has_one_tombstone() {
    let client = CLIENT.into();
    let [first, second] = [5, 6].map(|it| Some(Tombstone::of(&header(1, it, 7))));
    let mut all = Tombstones::default();
    all.set(&client, first);
    let bytes = all.bytes();
    all.set(&client, second);
    assert_eq!((all.get(CLIENT), all.bytes()), (second, bytes));
    all.set(&client, None);
    assert_eq!((all.get(CLIENT), all.bytes()), (None, 0));
}
