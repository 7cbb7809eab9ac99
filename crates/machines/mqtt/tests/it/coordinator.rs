//! The coordinator's timers and liveness rounds.

use model::NodeId;
use mqtt::coordinator::{ConnectRequest, Input, Reply, Request, digest};
use mqtt::{NodeRun, PacketId, SessionExpiry, SessionProgress, SessionUpdate};

use crate::fixtures::{Host, connect, connection, owner, time};

fn heartbeat(host: &mut Host, owner: NodeRun, open: &[u64]) -> Reply {
    let digest = digest(open.iter().copied());
    host.call(Request::Heartbeat { owner, digest })
}

#[test]
fn a_silent_node_loses_its_connections_after_some_rounds() {
    let restarted = NodeRun {
        boot: 7,
        ..owner(2)
    };
    // The connection's node, whether it seems down, the sender of heartbeats, and the round of the will.
    let rows = [
        (2, true, None, Some(11)),
        (2, false, None, Some(61)),
        (2, false, Some(restarted), Some(11)),
        (2, true, Some(owner(2)), None),
        (2, false, Some(owner(3)), Some(61)),
        (1, true, None, None),
    ];
    for row @ (node, is_down, sender, expected) in rows {
        let mut host = Host::new(1);
        host.connect(connect(connection(node, 1), 0, Some(0)));
        // A stall of the coordinator counts for nothing.
        host.advance_to(1000);
        let round = (1..100).find(|_| {
            sender.map(|it| heartbeat(&mut host, it, &[1]));
            let down = Vec::from_iter(is_down.then_some(NodeId(node)));
            host.feed(Input::Round { down });
            !host.wills.is_empty()
        });
        assert_eq!(round, expected, "{row:?}");
    }
}

#[test]
fn a_restart_loses_only_the_connections_of_the_own_node() {
    for (node, wills) in [(1, 1), (2, 0)] {
        let mut host = Host::new(1);
        host.connect(connect(connection(node, 1), 0, Some(0)));
        host.restart(NodeRun {
            boot: 7,
            ..owner(1)
        });
        assert_eq!(host.wills.len(), wills, "node {node}");
    }
}

#[test]
fn a_reconciliation_closes_only_the_connections_that_it_covers() {
    // The bound, the open connections, the unknown ones, and whether connection 5 stays.
    let rows = [
        (9, vec![5, 6], vec![6], true),
        (9, vec![6], vec![6], false),
        (5, vec![], vec![], true),
    ];
    for (below, open, unknown, stays) in rows {
        let mut host = Host::new(1);
        let owner = owner(2);
        host.connect(connect(connection(2, 5), 0, None));
        assert_eq!(heartbeat(&mut host, owner, &open), Reply::Verdict(false));
        assert_eq!(
            host.call(Request::Reconcile { owner, below, open }),
            Reply::Unknown(unknown)
        );
        assert_eq!(heartbeat(&mut host, owner, &[5]), Reply::Verdict(stays));
    }
}

#[test]
fn wills_and_expiry_keep_their_times_across_restarts() {
    let never = SessionExpiry::NEVER.0;
    // The expiry and the will's delay, and then the times of the will and of the session's end.
    let rows = [
        (0, None, None, Some(0)),
        (5, None, None, Some(5)),
        (0, Some(9), Some(0), Some(0)),
        (5, Some(0), Some(0), Some(5)),
        (5, Some(3), Some(3), Some(5)),
        (5, Some(9), Some(5), Some(5)),
        (never, Some(3), Some(3), None),
    ];
    for row @ (expiry, delay, will_at, end_at) in rows {
        let mut host = Host::new(1);
        let id = connection(2, 1);
        host.connect(connect(id, expiry, delay));
        host.disconnect(id, None, false);
        let mut wills = Vec::new();
        let mut ended = None;
        for second in 0..12 {
            let is_due = host.machine.deadline() == Some(time(second));
            assert_eq!(
                is_due,
                second > 0 && [will_at, end_at].contains(&Some(second)),
                "{row:?}"
            );
            host.advance_to(second);
            for id in std::mem::take(&mut host.wills) {
                wills.push(second);
                host.confirm_will(id);
            }
            ended = ended.or_else(|| host.session().is_none().then_some(second));
            host.restart(owner(1));
        }
        assert_eq!((wills, ended), (Vec::from_iter(will_at), end_at), "{row:?}");
    }
}

#[test]
fn only_a_resumption_within_the_delay_cancels_a_will() {
    // The time and the kind of the next connect, whether it waits for the will, and whether it resumes.
    let rows = [
        (2, false, false, true),
        (3, false, true, true),
        (2, true, true, false),
        (10, false, true, false),
    ];
    for row @ (second, is_clean, waits, is_resumed) in rows {
        let mut host = Host::new(1);
        let first = connection(1, 1);
        host.connect(connect(first, 10, Some(3)));
        host.disconnect(first, None, false);
        host.seconds = second;
        let next = ConnectRequest {
            is_clean,
            ..connect(connection(1, 2), 10, None)
        };
        assert_eq!(
            host.connect(next.clone()) == Reply::WillPending,
            waits,
            "{row:?}"
        );
        if waits {
            host.confirm_will(first);
            host.connect(next);
        }
        host.advance_to(100);
        assert_eq!(host.wills.len(), usize::from(waits), "{row:?}");
        assert_eq!(
            host.session().unwrap().header.is_resumed,
            is_resumed,
            "{row:?}"
        );
    }
}

#[test]
fn a_late_repeat_of_a_connect_does_not_revive_its_connection() {
    let mut host = Host::new(1);
    let first = connection(2, 1);
    let second = connection(3, 1);
    let late = ConnectRequest {
        is_clean: true,
        ..connect(first, 0, Some(0))
    };
    host.connect(late.clone());
    host.disconnect(first, None, true);
    assert_eq!(host.connect(late.clone()), Reply::Fenced);
    host.connect(connect(second, 100, None));
    host.disconnect(second, None, true);
    assert_eq!(host.connect(late), Reply::Fenced);
    assert_eq!(host.session().unwrap().header.connection, second);
}

#[test]
fn without_room_only_a_session_that_ends_with_its_connection_begins() {
    for (expiry, is_refused) in [(0, false), (100, true)] {
        let mut host = Host::new(1);
        host.machine.set_memory(quota::Budget::new(0, 0));
        let reply = host.connect(connect(connection(1, 1), expiry, Some(0)));
        assert_eq!(reply == Reply::Full, is_refused, "{expiry}");
    }
}

#[test]
fn without_room_a_session_opens_no_publishes_beyond_the_receive_maximum() {
    let mut host = Host::new(1);
    let request = connect(connection(1, 1), 100, None);
    host.connect(request.clone());
    // The free memory, the open publishes, and whether they are saved.
    let rows = [
        (0, 1024, true),
        (0, 1025, false),
        (4000, 3000, true),
        (0, 3001, false),
        (0, 2000, true),
    ];
    for (revision, row @ (free, open, is_saved)) in (1..).zip(rows) {
        host.machine.set_memory(quota::Budget::new(free, 0));
        let progress = SessionProgress {
            received: (1..=open).filter_map(PacketId::new).collect(),
            ..SessionProgress::default()
        };
        let reply = host.call(Request::Save {
            client: request.client.clone(),
            connection: request.connection,
            update: SessionUpdate {
                revision,
                edits: Vec::new(),
                progress,
            },
        });
        let expected = if is_saved { Reply::Done } else { Reply::Full };
        assert_eq!(reply, expected, "{row:?}");
    }
}

#[test]
fn a_late_connect_does_not_revive_a_connection_whose_will_a_new_coordinator_has_published() {
    let mut host = Host::new(0);
    let id = connection(1, 1);
    host.connect(connect(id, 0, Some(0)));
    host.disconnect(id, None, false);
    host.restart(owner(2));
    host.confirm_will(id);
    assert_eq!(host.connect(connect(id, 0, Some(0))), Reply::Fenced);
}
