//! Copies of a session between the coordinator of an isolated node and the cluster's.

use mqtt::coordinator::{ConnectRequest, Input, LogKind, RETURN_TIMEOUT, Reply, Request};
use mqtt::{
    ConnectionId, DeliveryOptions, InFlightPublish, PacketId, PacketIdState, Position,
    PublishStage, RestoredTopicIds, SessionProgress, SessionUpdate, StoredSession,
    SubscriptionChange,
};

use crate::fixtures::{CLIENT, Host, connect, connection, owner, subscription, time, topic};
use crate::log::{cursor, link_id};

const HUB: u16 = 1;
const EDGE: u16 = 2;

pub(crate) fn import(host: &mut Host, session: &StoredSession, is_known: bool) -> Reply {
    let client = CLIENT.into();
    let session = Box::new(session.clone());
    host.call(Request::Import {
        client,
        session,
        is_known,
    })
}

/// Returns a node whose client has subscribed, has read up to `offset` with the last message still open, and has left.
pub(crate) fn visited(
    id: ConnectionId,
    second: i64,
    is_clean: bool,
    filter: &str,
    offset: usize,
) -> Host {
    let mut host = Host::new(id.owner.node.0);
    host.advance_to(second);
    host.connect(ConnectRequest {
        is_clean,
        ..connect(id, 100, None)
    });
    let (partition, offset_of_open) = cursor(0, [offset - 1]).positions()[0];
    let position = Position {
        link: link_id(0),
        partition,
        offset: offset_of_open,
    };
    let open = InFlightPublish {
        id: PacketId::MIN,
        stage: PublishStage::Published(position, DeliveryOptions::default()),
    };
    let update = SessionUpdate {
        revision: 1,
        edits: vec![SubscriptionChange::Subscribe(subscription(
            filter,
            cursor(0, [0]),
        ))],
        progress: SessionProgress {
            cursors: vec![(topic(), cursor(0, [offset]))],
            outgoing: vec![open],
            ..SessionProgress::default()
        },
    };
    host.disconnect(id, Some(update), true);
    host
}

/// Returns the session's filters and its offset.
fn summary(host: &Host) -> (Vec<&str>, u64) {
    let session = host.session().unwrap();
    let filters = session.subscriptions.keys().map(|it| it.as_str());
    (
        filters.collect(),
        session.progress.cursors[0].1.positions()[0].1.get(),
    )
}

#[test]
fn the_latest_connection_wins_and_inherits_the_session_that_it_missed() {
    // The time of the edge's connection, which of the two is clean, the hub's reply, and the result.
    let rows = [
        (20, None, "Done", (vec!["edge", "hub"], 4)),
        (20, Some(EDGE), "Done", (vec!["edge"], 9)),
        (5, None, "Fenced", (vec!["edge", "hub"], 5)),
        (5, Some(HUB), "Fenced", (vec!["hub"], 5)),
    ];
    for (second, clean, first_reply, expected) in rows {
        let mut hub = visited(connection(HUB, 1), 10, clean == Some(HUB), "hub", 5);
        let edge = visited(connection(EDGE, 1), second, clean == Some(EDGE), "edge", 9);
        let reply = import(&mut hub, edge.session().unwrap(), false);
        assert!(format!("{reply:?}").starts_with(first_reply), "{reply:?}");
        assert_eq!(summary(&hub), expected);
        import(&mut hub, edge.session().unwrap(), true);
        assert_eq!(summary(&hub), expected, "after a repeat");
    }
}

#[test]
fn a_merge_keeps_an_open_message_from_before_a_change_of_mode() {
    let mut hub = visited(connection(HUB, 1), 20, false, "hub", 5);
    let edge = visited(connection(EDGE, 1), 10, false, "edge", 9);
    let mut earlier = edge.session().unwrap().clone();
    earlier.progress.cursors = vec![(topic(), cursor(1, [3]))];
    assert_eq!(import(&mut hub, &earlier, false), Reply::Fenced);
    let progress = &hub.session().unwrap().progress;
    let [adopted, own] = progress.outgoing.as_slice() else {
        panic!("{progress:?}");
    };
    assert_eq!(adopted.stage, earlier.progress.outgoing[0].stage);
    assert_ne!(adopted.id, own.id);
    assert_eq!(progress.packet_ids, PacketIdState::Inherited);
}

/// The session with the later connection may be the older one, if its client has returned to it.
#[test]
fn a_merge_continues_in_the_earlier_link_of_a_topic_that_has_changed() {
    let copy = |node, second, link| {
        let host = visited(connection(node, 1), second, false, "a", 5);
        let mut copy = host.session().unwrap().clone();
        let subscription = subscription("a", cursor(link, [3]));
        copy.subscriptions = [(subscription.filter.clone(), subscription)].into();
        copy.progress.cursors = vec![(topic(), cursor(link, [7]))];
        copy.progress.outgoing.clear();
        copy
    };
    for links @ [earlier, later] in [[0, 1], [1, 0]] {
        let mut hub = Host::new(HUB);
        import(&mut hub, &copy(EDGE, 10, earlier), false);
        import(&mut hub, &copy(HUB, 20, later), false);

        let merged = hub.session().unwrap();
        let expected = copy(HUB, 20, 0);
        assert_eq!(merged.subscriptions, expected.subscriptions, "{links:?}");
        assert_eq!(
            merged.progress.cursors, expected.progress.cursors,
            "{links:?}"
        );
    }
}

/// A merged session takes the lineage of its earliest part, whose node may keep that part and let the client resume it.
#[test]
fn a_part_that_is_resumed_alone_does_not_replace_the_merged_session() {
    let mut isolated = visited(connection(EDGE, 1), 10, false, "isolated", 9);
    let mut hub = visited(connection(HUB, 1), 20, false, "hub", 5);
    import(&mut hub, isolated.session().unwrap(), false);
    hub.connect(connect(connection(HUB, 2), 100, None));

    isolated.advance_to(30);
    isolated.connect(connect(connection(EDGE, 2), 100, None));
    let reply = import(&mut hub, isolated.session().unwrap(), false);
    assert_eq!(summary(&hub), (vec!["hub", "isolated"], 4));
    assert!(matches!(reply, Reply::Session(_)), "{reply:?}");
}

/// The client has moved to the hub, or to a second edge node, before its first node could upload its session.
#[test]
fn a_connection_that_missed_its_session_is_closed_and_then_resumes_it() {
    let earlier = visited(connection(3, 1), 10, false, "earlier", 5);
    for (node, unsent_saves) in [(HUB, 0), (EDGE, 0), (EDGE, 1), (EDGE, 3)] {
        let mut hub = Host::new(HUB);
        let mut edge = Host::new(EDGE);
        let id = connection(node, 1);
        let home = if node == HUB { &mut hub } else { &mut edge };
        home.advance_to(20);
        home.connect(ConnectRequest {
            is_clean: false,
            ..connect(id, 100, Some(0))
        });
        if node == EDGE {
            import(&mut hub, edge.session().unwrap(), false);
        }
        let reply = import(&mut hub, earlier.session().unwrap(), false);
        assert_eq!(reply, Reply::Merged(id));
        if node == EDGE {
            let update = SessionUpdate {
                revision: unsent_saves,
                ..SessionUpdate::default()
            };
            edge.disconnect(id, Some(update), true);
            assert_eq!(import(&mut hub, edge.session().unwrap(), true), Reply::Done);

            // The client resumes on the edge node, which downloads the session first.
            import(&mut edge, &hub.session().unwrap().clone(), false);
            assert_eq!(summary(&edge), (vec!["earlier"], 4));
            edge.connect(connect(connection(EDGE, 2), 100, None));
            assert_eq!(
                import(&mut hub, edge.session().unwrap(), false),
                Reply::Done
            );
        }
        assert_eq!(summary(&hub), (vec!["earlier"], 4));
        assert_eq!(hub.wills, []);
    }
}

#[test]
fn an_open_copy_that_missed_its_session_gets_that_until_its_client_resumes_it() {
    let mut hub = visited(connection(HUB, 1), 10, false, "hub", 5);
    let mut edge = Host::with_log(EDGE, LogKind::Local);
    let id = connection(EDGE, 1);
    edge.advance_to(20);
    edge.connect(connect(id, 100, Some(0)));

    let reply = import(&mut hub, edge.session().unwrap(), false);
    assert_eq!(import(&mut hub, edge.session().unwrap(), false), reply);
    let Reply::Session(merged) = reply else {
        panic!("{reply:?}");
    };
    dismiss(&mut edge, id);
    import(&mut edge, &merged.detached(time(20)), false);
    assert_eq!(summary(&edge), (vec!["hub"], 4));
    assert!(edge.session().unwrap().header.will.is_some());

    edge.connect(connect(connection(EDGE, 2), 100, None));
    let reply = import(&mut hub, edge.session().unwrap(), false);
    assert_eq!(reply, Reply::Occupied(id));
}

/// The client has left a connection open, and its next connect downloads the session that the cluster has merged meanwhile.
#[test]
fn an_open_connection_cannot_overwrite_the_session_that_was_merged_into_it() {
    let mut hub = visited(connection(HUB, 1), 10, false, "hub", 5);
    let mut edge = Host::with_log(EDGE, LogKind::Local);
    let id = connection(EDGE, 1);
    edge.advance_to(20);
    edge.connect(connect(id, 100, Some(0)));
    import(&mut hub, edge.session().unwrap(), false);

    let merged = hub.session().unwrap().clone().detached(time(20));
    let reply = import(&mut edge, &merged, false);
    let progress = SessionProgress {
        cursors: vec![(topic(), cursor(0, [9]))],
        ..SessionProgress::default()
    };
    edge.call(Request::Save {
        client: CLIENT.into(),
        connection: id,
        update: SessionUpdate {
            revision: 1,
            edits: Vec::new(),
            progress,
        },
    });

    assert_eq!(summary(&edge), (vec!["hub"], 4));
    assert_eq!(reply, Reply::Merged(id));
    assert!(edge.session().unwrap().header.will.is_some());
}

#[test]
fn a_dismissed_connection_has_its_will_published_unless_its_client_returns() {
    let timeout = RETURN_TIMEOUT.as_secs() as i64;
    for row @ (expiry, is_clean, returns) in [
        (0, true, false),
        (0, true, true),
        (100, false, false),
        (100, false, true),
        (100, true, true),
    ] {
        let mut edge = Host::with_log(EDGE, LogKind::Local);
        let id = connection(EDGE, 1);
        edge.connect(connect(id, expiry, Some(0)));
        dismiss(&mut edge, id);
        edge.restart(owner(EDGE));
        edge.advance_to(timeout - 1);
        assert_eq!(edge.wills, [], "{row:?}");

        if returns {
            let reply = edge.connect(ConnectRequest {
                is_clean,
                ..connect(connection(EDGE, 2), expiry, Some(0))
            });
            assert!(matches!(reply, Reply::Session(_)), "{row:?} {reply:?}");
        }
        edge.advance_to(timeout);
        assert_eq!(edge.wills.len(), usize::from(!returns), "{row:?}");
    }
}

#[test]
fn forgotten_publishes_return_neither_with_a_late_save_nor_after_a_restart() {
    let mut edge = Host::with_log(EDGE, LogKind::Local);
    let id = connection(EDGE, 1);
    let save = |revision| Request::Save {
        client: CLIENT.into(),
        connection: id,
        update: SessionUpdate {
            revision,
            edits: Vec::new(),
            progress: SessionProgress {
                received: vec![PacketId::MIN],
                ..SessionProgress::default()
            },
        },
    };
    edge.connect(connect(id, 100, None));
    assert_eq!(edge.call(save(1)), Reply::Done);

    edge.feed(Input::ForgetIncoming(CLIENT.into(), id));
    assert_eq!(edge.call(save(2)), Reply::Fenced);
    edge.restart(owner(EDGE));
    assert!(!edge.session().unwrap().progress.has_incoming());
}

fn dismiss(host: &mut Host, connection: ConnectionId) {
    host.feed(Input::Dismiss {
        client: CLIENT.into(),
        connection,
        update: None,
    });
}

#[test]
fn a_restored_session_continues_in_the_new_links_within_their_ends() {
    let mut old = visited(connection(HUB, 1), 10, false, "a", 5);
    let Reply::Backup { sessions, has_more } = old.call(Request::Backup { after: None }) else {
        panic!("no page");
    };
    let [(client, saved)] = sessions.as_slice() else {
        panic!("{sessions:?}");
    };
    assert!(!has_more);
    // The end of the backup, and the offsets of a new and of a surviving session. The latter sends its open message again.
    for (end, expected) in [(9, [5, 4]), (3, [3, 3])] {
        let ends = vec![cursor(1, [end]).positions()[0].1];
        let restored = RestoredTopicIds {
            topics: [(topic(), link_id(1))].into(),
            links: [(link_id(0), (link_id(1), ends))].into(),
        };
        let mut session = saved.clone();
        session.progress.received.push(PacketId::MIN);
        restored.relocate(&mut session);
        let hosts = [
            Host::new(HUB),
            visited(connection(HUB, 1), 10, false, "a", 7),
        ];
        for (mut host, offset) in hosts.into_iter().zip(expected) {
            for _ in 0..2 {
                let reply = host.call(Request::Restore {
                    client: client.clone(),
                    session: Box::new(session.clone()),
                    topics: restored.read_by(&session),
                });
                assert_eq!(reply, Reply::Done);
                let progress = &host.session().unwrap().progress;
                assert_eq!(progress.cursors, [(topic(), cursor(1, [offset]))], "{end}");
                assert_eq!(progress.received, []);
            }
        }
    }
}

#[test]
fn a_restore_gives_a_surviving_session_its_open_message_from_before_a_change_of_mode() {
    let mut host = visited(connection(HUB, 1), 10, false, "a", 5);
    let mut saved = host.session().unwrap().clone();
    saved.progress.cursors = vec![(topic(), cursor(1, [7]))];
    let restored = |link| (link_id(link), vec![cursor(link, [9]).positions()[0].1]);
    let ids = RestoredTopicIds {
        topics: [(topic(), link_id(2))].into(),
        links: [(link_id(0), restored(2)), (link_id(1), restored(3))].into(),
    };
    ids.relocate(&mut saved);
    for _ in 0..2 {
        let reply = host.call(Request::Restore {
            client: CLIENT.into(),
            session: Box::new(saved.clone()),
            topics: vec![topic()],
        });
        assert_eq!(reply, Reply::Done);
        let progress = &host.session().unwrap().progress;
        let open = progress.outgoing.iter().map(|it| &it.stage);
        let wanted = &saved.progress.outgoing[0].stage;
        assert_eq!(open.filter(|it| *it == wanted).count(), 1, "{progress:?}");
        assert_eq!(progress.cursors, [(topic(), cursor(3, [7]))]);
    }
}

#[test]
fn a_copy_is_lost_once_the_cluster_has_published_its_will() {
    // The expiry, and whether the will is stored yet.
    for row @ (expiry, is_confirmed) in [(0, false), (0, true), (100, false), (100, true)] {
        let mut hub = Host::new(HUB);
        let mut edge = Host::new(EDGE);
        let id = connection(EDGE, 1);
        edge.connect(connect(id, expiry, Some(0)));
        let copy = edge.session().unwrap();
        assert_eq!(import(&mut hub, copy, false), Reply::Done);
        for _ in 0..11 {
            hub.feed(Input::Round {
                down: vec![id.owner.node],
            });
        }
        if is_confirmed {
            hub.confirm_will(id);
        }
        assert_eq!(import(&mut hub, copy, true), Reply::Lost, "{row:?}");
        assert_eq!(hub.wills, [id], "{row:?}");
    }
}

#[test]
fn a_delayed_will_that_the_cluster_publishes_neither_returns_nor_is_withdrawn() {
    let mut hub = Host::new(HUB);
    let mut edge = Host::new(EDGE);
    let id = connection(EDGE, 1);
    edge.connect(connect(id, 100, Some(5)));
    edge.disconnect(id, None, false);
    let mut copy = edge.session().unwrap().clone();
    assert_eq!(import(&mut hub, &copy, false), Reply::Done);
    hub.advance_to(6);
    assert_eq!(import(&mut hub, &copy, true), Reply::Lost);
    let will = copy.header.will.take();
    assert_eq!(import(&mut hub, &copy, true), Reply::Done);
    assert_eq!(hub.session().unwrap().header.will, will);
    hub.confirm_will(id);
    copy.header.will = will;
    assert_eq!(import(&mut hub, &copy, true), Reply::Lost);
    assert_eq!(hub.wills, [id]);
}

#[test]
fn a_later_copy_names_the_connection_that_it_replaces() {
    let mut hub = Host::new(HUB);
    let mut edge = Host::new(EDGE);
    let old = connection(HUB, 1);
    hub.connect(connect(old, 0, None));
    edge.advance_to(1);
    edge.connect(connect(connection(EDGE, 1), 0, None));
    assert_eq!(
        import(&mut hub, edge.session().unwrap(), false),
        Reply::Occupied(old)
    );
    let update = SessionUpdate {
        revision: 1,
        ..SessionUpdate::default()
    };
    let save = Request::Save {
        client: CLIENT.into(),
        connection: old,
        update,
    };
    assert_eq!(hub.call(save), Reply::Fenced);
}

#[test]
fn an_older_revision_changes_nothing_and_a_new_session_needs_room() {
    let mut hub = Host::new(HUB);
    let edge = visited(connection(EDGE, 1), 0, false, "edge", 9);
    let mut copy = edge.session().unwrap().clone();
    hub.machine.set_memory(quota::Budget::new(100, 0));
    assert_eq!(import(&mut hub, &copy, false), Reply::Full);
    hub.machine.set_memory(quota::Budget::new(10_000, 0));
    assert_eq!(import(&mut hub, &copy, false), Reply::Done);
    copy.header.revision = 0;
    copy.progress = SessionProgress::default();
    assert_eq!(import(&mut hub, &copy, true), Reply::Done);
    let mut expected = edge.session().unwrap().clone();
    expected.progress.packet_ids = PacketIdState::Unknown;
    assert_eq!(hub.session(), Some(&expected));
}
