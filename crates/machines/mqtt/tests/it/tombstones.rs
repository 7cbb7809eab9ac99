//! An ended session stays ended, although a node that was out of reach still has a copy.

use mqtt::coordinator::{
    ConnectRequest, Disconnection, Input, LogKind, Reply, Request, StateRecord,
};
use mqtt::{StoredSession, Tombstone};

use crate::fixtures::{CLIENT, Host, TOMBSTONE_BYTES_MAX, connect, connection, owner, time};
use crate::imports::{import, visited};

const HUB: u16 = 1;
const STALE: u16 = 2;
const OTHER: u16 = 3;

fn stale_copy() -> StoredSession {
    let node = visited(connection(STALE, 1), 10, false, "old", 5);
    node.session().unwrap().clone()
}

/// Starts clean, with a session that ends with its connection.
fn start_clean(host: &mut Host, request: ConnectRequest) {
    let client = request.client.clone();
    let connection = request.connection;
    host.connect(ConnectRequest {
        is_clean: true,
        ..request
    });
    host.call(Request::Disconnect {
        client,
        connection,
        update: None,
        disconnection: Disconnection::WITHOUT_WILL,
    });
}

fn export(host: &mut Host) -> StoredSession {
    match host.call(Request::Export(CLIENT.into())) {
        Reply::Session(session) => *session,
        reply => panic!("{reply:?}"),
    }
}

#[test]
fn each_end_outlasts_a_restart_and_fences_an_earlier_copy() {
    let ends: [fn(&mut Host); 4] = [
        |hub| start_clean(hub, connect(connection(HUB, 1), 0, None)),
        |hub| {
            hub.connect(connect(connection(HUB, 1), 0, None));
            hub.disconnect(connection(HUB, 1), None, true);
        },
        |hub| {
            hub.connect(connect(connection(HUB, 1), 100, None));
            hub.call(Request::Disconnect {
                client: CLIENT.into(),
                connection: connection(HUB, 1),
                update: None,
                disconnection: Disconnection::ENDING_SESSION,
            });
        },
        |hub| {
            hub.call(Request::Delete {
                client: CLIENT.into(),
                connection: None,
            });
        },
    ];
    for (row, end) in ends.into_iter().enumerate() {
        // The hub's clock is behind.
        let mut hub = Host::new(HUB);
        import(&mut hub, &stale_copy(), false);
        end(&mut hub);
        hub.restart(owner(HUB));
        assert_eq!(
            import(&mut hub, &stale_copy(), true),
            Reply::Fenced,
            "{row}"
        );
        assert_eq!(hub.session(), None, "{row}");

        let next = connection(HUB, 2);
        hub.connect(connect(next, 100, None));
        assert_eq!(
            import(&mut hub, &stale_copy(), true),
            Reply::Fenced,
            "{row}"
        );
        let session = hub.session().unwrap();
        assert!(session.header.is_held_by(next), "{row}");
        assert!(session.subscriptions.is_empty(), "{row}");
    }
}

#[test]
fn a_clean_start_on_an_isolated_node_ends_a_session_that_it_never_had() {
    // The users of the session and of the clean start, and whether the session ends.
    let rows = [
        (None, None, true),
        (None, Some("bob"), true),
        (Some("ann"), Some("ann"), true),
        (Some("ann"), Some("bob"), false),
        (Some("ann"), None, false),
    ];
    for row @ (owner, user, has_ended) in rows {
        let mut isolated = Host::with_log(OTHER, LogKind::Local);
        isolated.advance_to(20);
        let mut request = connect(connection(OTHER, 1), 0, None);
        request.user = user.map(Into::into);
        start_clean(&mut isolated, request);

        let mut copies = [stale_copy(), export(&mut isolated)];
        copies[0].header.user = owner.map(Into::into);
        for order in [[0, 1], [1, 0]] {
            let mut hub = Host::new(HUB);
            for index in order {
                import(&mut hub, &copies[index], false);
            }
            assert_eq!(hub.session().is_none(), has_ended, "{row:?} {order:?}");
        }
    }
}

#[test]
fn a_late_end_removes_its_part_of_a_merged_session_also_after_restarts() {
    // The client starts clean on an isolated node, and then finds no session on a third one.
    let clean = visited(connection(HUB, 1), 20, true, "clean", 7);
    let third = visited(connection(OTHER, 1), 30, false, "third", 9);

    let mut hub = Host::new(HUB);
    for copy in [
        &stale_copy(),
        third.session().unwrap(),
        clean.session().unwrap(),
    ] {
        import(&mut hub, copy, false);
        hub.restart(owner(HUB));
    }
    let filters = hub.session().unwrap().subscriptions.keys();
    assert_eq!(
        Vec::from_iter(filters.map(|it| it.as_str())),
        ["clean", "third"]
    );
}

#[test]
fn a_local_log_that_gives_up_its_copy_ends_nothing() {
    let mut node = Host::with_log(OTHER, LogKind::Local);
    import(&mut node, &stale_copy(), false);
    node.call(Request::Delete {
        client: CLIENT.into(),
        connection: None,
    });
    assert_eq!(import(&mut node, &stale_copy(), false), Reply::Done);
}

#[test]
fn a_restore_overrides_a_deletion() {
    let mut hub = Host::new(HUB);
    let saved = stale_copy();
    hub.feed(Input::End(CLIENT.into(), Tombstone::of(&saved.header)));
    for _ in 0..2 {
        let reply = hub.call(Request::Restore {
            client: CLIENT.into(),
            session: Box::new(saved.clone()),
            topics: Vec::new(),
        });
        assert_eq!(reply, Reply::Done);
        assert_eq!(hub.session().unwrap().subscriptions, saved.subscriptions);
    }
}

#[test]
fn a_tombstone_spares_a_will_that_the_cluster_is_publishing() {
    let mut hub = Host::new(HUB);
    let id = connection(HUB, 1);
    hub.connect(connect(id, 100, Some(0)));
    hub.disconnect(id, None, false);

    let tombstone = Tombstone::of(&hub.session().unwrap().header);
    import(&mut hub, &tombstone.to_session(), false);
    assert!(hub.session().unwrap().header.will.is_some());
    hub.confirm_will(id);
    assert_eq!(hub.session(), None);
}

#[test]
fn a_flood_of_clean_starts_is_bounded_and_evicts_no_known_end() {
    let mut node = Host::with_log(OTHER, LogKind::Local);
    import(&mut node, &stale_copy(), false);
    start_clean(&mut node, connect(connection(OTHER, 1), 0, None));
    node.advance_to(20);

    for number in 2..1_000 {
        let mut request = connect(connection(OTHER, number), 0, None);
        request.client = format!("visitor-{number}").into();
        start_clean(&mut node, request);
    }
    assert!(node.machine.table().bytes() <= TOMBSTONE_BYTES_MAX);
    assert_eq!(import(&mut node, &stale_copy(), true), Reply::Fenced);
}

#[test]
fn a_stored_tombstone_is_read_as_before() {
    let tombstone = Tombstone {
        before: time(5),
        connection: connection(2, 0),
        user: Some("ann".into()),
        is_confirmed: true,
    };
    let stored = b"\x01\x02\x05\0pump\x01\x03ann\x02\xd0\x0f\0\x88\x27\x01\0\0\
                   \xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x01\x88\x27\0\0";
    assert_eq!(
        StateRecord::of_tombstone(CLIENT, &tombstone).encode(),
        stored
    );
    let record = StateRecord::decode(stored).unwrap();
    assert_eq!(record.tombstone(), Some((CLIENT, tombstone)));
}
