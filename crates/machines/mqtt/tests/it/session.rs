//! The paths of a session that the simulation's clients do not take.

use model::{Instant, Slot};
use mqtt::coordinator::{Reply, Request};
use mqtt::session::{
    InboundPacket, Input, Options, OutboundPacket, Output, RetainHandling, Session,
    SessionLocation, SubscriptionRequest,
};
use mqtt::{
    DeliveryOptions, InFlightPublish, Message, PacketId, PacketIdState, Position, PublishStage,
    Qos, Refusal, RefusalReason, SessionProgress, SubscriptionOptions,
};

use crate::fixtures::{CLIENT, Host, connect, connection, message};
use crate::log::{cursor, link_id};

const CLIENT_BYTES: usize = 65_000;

fn resume(progress: SessionProgress) -> Session {
    resume_at(SessionLocation::Cluster, progress)
}

fn resume_at(home: SessionLocation, progress: SessionProgress) -> Session {
    let mut host = Host::new(1);
    host.connect(connect(connection(1, 1), 100, None));
    let mut stored = host.session().unwrap().clone();
    stored.progress = progress;
    Session::new(
        Instant::ZERO,
        stored,
        home,
        Options {
            window: 2,
            receive_max: Some(2),
            client_bytes: CLIENT_BYTES,
        },
    )
}

fn id(number: u16) -> PacketId {
    PacketId::new(number).unwrap()
}

fn open_publish(number: u16, qos: Qos) -> InFlightPublish {
    let (partition, offset) = cursor(0, [number.into()]).positions()[0];
    let position = Position {
        link: link_id(0),
        partition,
        offset,
    };
    InFlightPublish {
        id: id(number),
        stage: PublishStage::Published(
            position,
            DeliveryOptions {
                qos,
                ..DeliveryOptions::default()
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
        let mut session = resume(SessionProgress {
            received: vec![id(1)],
            ..SessionProgress::default()
        });
        for number in ids {
            let message = Message {
                qos: Qos::ExactlyOnce,
                ..message("a")
            };
            session.handle(
                Instant::ZERO,
                Input::Packet(InboundPacket::Publish(Some(id(*number)), message)),
            );
        }
        let packet = session.poll_packet();
        let is_refusal = matches!(packet, Some(OutboundPacket::Disconnect(it)) if it.reason == RefusalReason::ReceiveMaximum);
        assert_eq!(is_refusal, is_refused, "{ids:?}");
    }
}

#[test]
fn an_id_whose_release_went_to_another_coordinator_does_not_hide_a_new_message() {
    let node = SessionLocation::Node(Slot(1));
    let imported = PacketIdState::Unknown;
    let known = PacketIdState::Known(id(1));
    // The home, the state of the ids, the DUP flag, and whether the message is new.
    let rows = [
        (node, known, false, true),
        (node, known, true, false),
        (SessionLocation::Cluster, imported, false, true),
        (SessionLocation::Cluster, known, false, false),
    ];
    for (home, packet_ids, is_resend, is_new) in rows {
        let progress = SessionProgress {
            received: vec![id(1)],
            packet_ids,
            ..SessionProgress::default()
        };
        let mut session = resume_at(home, progress);
        let message = Message {
            qos: Qos::ExactlyOnce,
            ..message("a")
        };
        let packet = if is_resend {
            InboundPacket::Resend(id(1), message)
        } else {
            InboundPacket::Publish(Some(id(1)), message)
        };
        session.handle(Instant::ZERO, Input::Packet(packet));
        let begins_to_store = matches!(session.poll(), Some(Output::FindEnds(_)));
        assert_eq!(begins_to_store, is_new, "{home:?} {is_resend}");
    }
}

#[test]
fn a_resend_with_a_stored_id_is_a_repeat_only_if_it_is_the_same_message() {
    let home = SessionLocation::Node(Slot(1));
    let exact = |name: &str, payload: &'static str| Message {
        qos: Qos::ExactlyOnce,
        payload: payload.into(),
        ..message(name)
    };
    let mut session = resume_at(home, SessionProgress::default());
    let publish = InboundPacket::Publish(Some(id(1)), exact("a", "on"));
    session.handle(Instant::ZERO, Input::Packet(publish));
    while let Some(output) = session.poll() {
        let input = match output {
            Output::FindEnds(_) => Input::EndsFound(vec![cursor(0, [0]).into()]),
            Output::Save(_) => Input::Saved,
            _ => Input::Stored(vec![Ok(())]),
        };
        session.handle(Instant::ZERO, input);
    }
    let saved = session.last_update().unwrap().progress;
    assert_eq!(saved.received, [id(1)]);

    for (name, payload, is_new) in [("a", "on", false), ("a", "off", true), ("b", "on", true)] {
        let mut session = resume_at(home, saved.clone());
        let resend = InboundPacket::Resend(id(1), exact(name, payload));
        session.handle(Instant::ZERO, Input::Packet(resend));
        let begins_to_store = matches!(session.poll(), Some(Output::FindEnds(_)));
        assert_eq!(begins_to_store, is_new, "{name} {payload}");
    }
}

#[test]
fn each_queued_publish_counts_the_client_id_that_its_record_repeats() {
    let mut session = resume(SessionProgress::default());
    for count in 1..=3 {
        let packet = InboundPacket::Publish(None, message("a"));
        session.handle(Instant::ZERO, Input::Packet(packet));
        assert!(session.queued_bytes() > count * CLIENT_BYTES);
    }
}

#[test]
fn resends_respect_a_smaller_window() {
    let outgoing = (1..=5)
        .map(|it| open_publish(it, Qos::AtLeastOnce))
        .collect();
    let mut session = resume(SessionProgress {
        outgoing,
        ..SessionProgress::default()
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
    let mut session = resume(SessionProgress {
        outgoing,
        ..SessionProgress::default()
    });
    assert!(matches!(session.poll(), Some(Output::Reread(_))));
    session.handle(
        Instant::ZERO,
        Input::Reread(vec![(id(1), None), (id(2), None)]),
    );
    assert!(matches!(session.poll(), Some(Output::Save(_))));
    assert!(session.poll_packet().is_none());
    session.handle(Instant::ZERO, Input::Saved);
    assert!(
        matches!(session.poll_packet(), Some(OutboundPacket::PubRel { id: it, .. }) if it == id(2))
    );
    assert_eq!(session.wanted(), 1);
    session.handle(Instant::ZERO, Input::Packet(InboundPacket::PubComp(id(2))));
    assert_eq!(session.wanted(), 2);
}

#[test]
fn a_subscription_without_room_is_refused_in_its_suback() {
    let mut host = Host::new(1);
    let link = connection(1, 1);
    host.connect(connect(link, 100, None));
    let mut session = resume(SessionProgress::default());
    let mut subscribe = |filters: &[&str], room| {
        let request = |filter: &&str| SubscriptionRequest {
            filter: filter.parse().unwrap(),
            options: SubscriptionOptions::default(),
            retained: RetainHandling::Never,
        };
        let packet = InboundPacket::Subscribe(id(1), filters.iter().map(request).collect());
        session.handle(Instant::ZERO, Input::Packet(packet));
        host.machine.set_memory(quota::Budget::new(room, 0));
        while let Some(output) = session.poll() {
            let input = match output {
                Output::Locate(filters) => Input::Located(vec![Ok(Vec::new()); filters.len()]),
                Output::Save(update) => {
                    let request = Request::Save {
                        client: CLIENT.into(),
                        connection: link,
                        update,
                    };
                    let reply = host.call(request.clone());
                    assert_eq!(host.call(request), reply, "a repeat");
                    match reply {
                        Reply::Refused(filters) => {
                            Input::SavedWithout(filters, Refusal::new(RefusalReason::Quota, "full"))
                        }
                        _ => Input::Saved,
                    }
                }
                _ => continue,
            };
            session.handle(Instant::ZERO, input);
        }
        let stored = host.session().unwrap().subscriptions.values();
        assert!(stored.eq(session.subscriptions()));
        let Some(OutboundPacket::SubAck(_, granted)) = session.poll_packet() else {
            panic!("no SUBACK");
        };
        Vec::from_iter(granted.iter().map(Result::is_ok))
    };
    assert_eq!(subscribe(&["a"], 1000), [true]);
    assert_eq!(subscribe(&["b", "a", "c"], 0), [false, true, false]);
    assert_eq!(subscribe(&["b"], 1000), [true]);
}

#[test]
fn a_lingering_publish_delays_nothing_else() {
    let due = Instant::ZERO.after(std::time::Duration::from_secs(1));
    let lingering = || Input::Lingering(message("a"), due);
    let acknowledged = || {
        let message = Message {
            qos: Qos::AtLeastOnce,
            ..message("b")
        };
        Input::Packet(InboundPacket::Publish(Some(id(1)), message))
    };
    let ack = Input::Packet(InboundPacket::PubAck(id(1)));
    // Two inputs, the time of the second, and the number of messages that are then stored.
    let rows = [
        (lingering(), lingering(), Instant::ZERO, 0),
        (lingering(), ack, Instant::ZERO, 0),
        (lingering(), Input::Tick, due, 1),
        (lingering(), Input::Closing, Instant::ZERO, 1),
        (lingering(), acknowledged(), Instant::ZERO, 2),
        (acknowledged(), lingering(), Instant::ZERO, 2),
    ];
    for (row, (first, second, at, expected)) in rows.into_iter().enumerate() {
        let mut session = resume(SessionProgress::default());
        session.handle(Instant::ZERO, first);
        session.handle(at, second);
        let stored = match session.poll() {
            Some(Output::Store(round)) => round.len(),
            _ => 0,
        };
        assert_eq!(stored, expected, "row {row}");
        assert_eq!(session.deadline() == Some(due), expected == 0, "row {row}");
    }
}
