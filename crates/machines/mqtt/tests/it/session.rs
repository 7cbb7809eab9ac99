//! The paths of a session that the simulation's clients do not take.

use model::Instant;
use mqtt::session::{Inbound, Input, Options, Outbound, Output, Session};
use mqtt::{Grant, InFlight, Message, PacketId, Position, Progress, Qos, Reason, Stage};

use crate::fixtures::{Host, connect, connection, message};
use crate::log::{cursor, link_id};

fn resume(progress: Progress) -> Session {
    let mut host = Host::new(1);
    host.connect(connect(connection(1, 1), 100, None));
    let mut stored = host.session().unwrap().clone();
    stored.progress = progress;
    Session::new(
        Instant::ZERO,
        stored,
        Options {
            window: 2,
            receive_max: Some(2),
        },
    )
}

fn id(number: u16) -> PacketId {
    PacketId::new(number).unwrap()
}

fn open_publish(number: u16, qos: Qos) -> InFlight {
    let (partition, offset) = cursor(0, [number.into()]).positions()[0];
    let position = Position {
        link: link_id(0),
        partition,
        offset,
    };
    InFlight {
        id: id(number),
        stage: Stage::Published(
            position,
            Grant {
                qos,
                ..Grant::default()
            },
        ),
    }
}

#[test]
fn each_open_exchange_counts_once_against_the_receive_maximum() {
    // The ids that follow a reconnect with message 1 stored, and whether the client is disconnected.
    let rows: [(&[u16], _); 4] = [
        (&[2], false),
        (&[1, 2, 2], false),
        (&[2, 3], true),
        (&[1, 2, 3], true),
    ];
    for (ids, is_refused) in rows {
        let mut session = resume(Progress {
            received: vec![id(1)],
            ..Progress::default()
        });
        for number in ids {
            let message = Message {
                qos: Qos::ExactlyOnce,
                ..message("a")
            };
            session.handle(
                Instant::ZERO,
                Input::Packet(Inbound::Publish(Some(id(*number)), message)),
            );
        }
        let packet = session.poll_packet();
        let is_refusal =
            matches!(packet, Some(Outbound::Disconnect(it)) if it.reason == Reason::ReceiveMaximum);
        assert_eq!(is_refusal, is_refused, "{ids:?}");
    }
}

#[test]
fn resends_respect_a_smaller_window() {
    let outgoing = (1..=5)
        .map(|it| open_publish(it, Qos::AtLeastOnce))
        .collect();
    let mut session = resume(Progress {
        outgoing,
        ..Progress::default()
    });
    let Some(Output::Reread(open)) = session.poll() else {
        panic!("nothing is read again");
    };
    assert_eq!(Vec::from_iter(open.iter().map(|it| it.0)), [id(1), id(2)]);
    assert_eq!(session.wanted(), 0);
}

#[test]
fn a_deleted_message_frees_its_slot_and_with_qos_2_also_its_id() {
    let outgoing = vec![
        open_publish(1, Qos::AtLeastOnce),
        open_publish(2, Qos::ExactlyOnce),
    ];
    let mut session = resume(Progress {
        outgoing,
        ..Progress::default()
    });
    assert!(matches!(session.poll(), Some(Output::Reread(_))));
    session.handle(
        Instant::ZERO,
        Input::Reread(vec![(id(1), None), (id(2), None)]),
    );
    assert!(matches!(session.poll(), Some(Output::Save(_))));
    assert!(session.poll_packet().is_none());
    session.handle(Instant::ZERO, Input::Saved);
    assert!(matches!(session.poll_packet(), Some(Outbound::PubRel { id: it, .. }) if it == id(2)));
    assert_eq!(session.wanted(), 1);
    session.handle(Instant::ZERO, Input::Packet(Inbound::PubComp(id(2))));
    assert_eq!(session.wanted(), 2);
}
