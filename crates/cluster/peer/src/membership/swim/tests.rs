mod any;
mod exchange;

use std::time::Duration;

use foca::{Header, Member, Message, State};
use model::{BootId, Incarnation};

use super::*;
use crate::datagram::MESSAGE_BYTES_MAX;
use crate::membership::codec::{self, DecodedMessage};
use crate::membership::view::Liveness;

fn id(node: u16, incarnation: u64) -> MemberId {
    MemberId {
        node: NodeId(node),
        incarnation: Incarnation(incarnation),
        boot: BootId::from_bytes([node as u8; 16]),
        renewals: 0,
        address: SocketAddr::from(([10, 0, 0, node as u8], 7946)),
    }
}

fn at(millis: u64) -> Instant {
    Instant::from_nanos(millis * 1_000_000)
}

/// Creates node 0 of a five-node cluster.
fn swim() -> Swim {
    let mut swim = swim_of(id(0, 5), 5);
    drain(&mut swim);
    swim
}

fn swim_of(me: MemberId, nodes: u16) -> Swim {
    let mut swim = Swim::new(at(0), me, SwimTimings::LAN, 1);
    let member_list = (0..nodes).map(|node| listed(id(node, 1)));
    swim.handle(at(0), Input::MemberList(member_list.collect()));
    swim
}

fn listed(last: MemberId) -> ResolvedMember {
    ResolvedMember {
        id: last.node,
        address: Some(last.address),
        process: last.process(),
    }
}

fn drain(swim: &mut Swim) -> Vec<Output> {
    std::iter::from_fn(|| swim.poll()).collect()
}

fn message(
    from: MemberId,
    to: MemberId,
    message: Message<MemberId>,
    claims: &[Member<MemberId>],
) -> Bytes {
    let header = Header {
        src: from,
        src_incarnation: 0,
        dst: to,
        message,
    };
    Bytes::from(codec::write(&header, claims))
}

fn gossip(swim: &mut Swim, now: Instant, from: MemberId, claims: &[Member<MemberId>]) {
    let bytes = message(from, swim.me(), Message::Gossip, claims);
    swim.handle(now, Input::Message(bytes));
}

/// Delivers node 1's claim about node `of`.
fn claim(swim: &mut Swim, millis: u64, of: u16, counter: u16, state: State) {
    let claim = Member::new(id(of, 1), counter, state);
    gossip(swim, at(millis), id(1, 1), &[claim]);
}

/// Delivers `bytes`, and returns the messages then sent to `node`.
fn sent_to(swim: &mut Swim, now: Instant, node: u16, bytes: Bytes) -> Vec<Bytes> {
    swim.handle(now, Input::Message(bytes));
    let sent = |output| match output {
        Output::Send { to, message, .. } if to == NodeId(node) => Some(message),
        _ => None,
    };
    drain(swim).into_iter().filter_map(sent).collect()
}

fn liveness(swim: &Swim, node: u16) -> Liveness {
    swim.rows()
        .iter()
        .find(|row| row.id == NodeId(node))
        .unwrap()
        .liveness
}

/// Delivers a message from each of `nodes`, so that they count as alive.
fn meet(swim: &mut Swim, nodes: &[u16]) {
    for node in nodes {
        gossip(swim, at(1), id(*node, 1), &[]);
        assert_eq!(liveness(swim, *node), Liveness::Alive);
    }
    drain(swim);
}

#[test]
fn a_response_to_an_unknown_member_is_no_longer_than_the_request() {
    let mut swim = swim();
    meet(&mut swim, &[2, 3, 4]);
    let ping = message(id(1, 1), swim.me(), Message::Ping(1), &[]);
    let answers = sent_to(&mut swim, at(2), 1, ping.clone());
    assert_eq!(answers.len(), 1);
    assert_eq!(answers[0].len(), ping.len());
    assert_eq!(swim.counters().cut, 1);
    // A known member gets claims piggybacked on the ack.
    let answers = sent_to(&mut swim, at(3), 1, ping.clone());
    assert!(answers[0].len() > ping.len());
}

#[test]
fn an_announce_is_as_long_as_the_longest_answer() {
    let mut swim = swim();
    meet(&mut swim, &[2, 3, 4]);
    let short = message(id(1, 1), swim.me(), Message::Announce, &[]);
    let answers = sent_to(&mut swim, at(2), 1, short.clone());
    assert!(
        answers.iter().all(|answer| answer.len() <= short.len()),
        "{answers:?}"
    );
    let mut other = Swim::new(at(0), id(1, 1), SwimTimings::LAN, 1);
    other.handle(at(0), Input::MemberList(vec![listed(id(0, 5))]));
    let announce = drain(&mut other)
        .into_iter()
        .find_map(|output| match output {
            Output::Send { message, .. } => Some(message),
            _ => None,
        });
    let announce = announce.unwrap();
    assert_eq!(announce.len(), MESSAGE_BYTES_MAX);
    let answers = sent_to(&mut swim, at(3), 1, announce);
    let feed = codec::read(&answers[0]);
    assert!(
        matches!(feed, Ok(DecodedMessage::Protocol(header, claims)) if header.message == Message::Feed && claims.len() == 3)
    );
}

#[test]
fn longer_messages_of_earlier_releases_are_read_whole() {
    let mut swim = swim_of(id(0, 5), 40);
    drain(&mut swim);
    let claims: Vec<_> = (2..34).map(|node| Member::alive(id(node, 1))).collect();
    let ping = message(id(1, 1), swim.me(), Message::Ping(1), &claims);
    assert!(ping.len() > MESSAGE_BYTES_MAX, "{}", ping.len());
    assert_eq!(sent_to(&mut swim, at(1), 1, ping).len(), 1);
    let rows = swim.rows();
    let alive = rows.iter().filter(|row| row.liveness == Liveness::Alive);
    assert_eq!(alive.count(), 34);
}

#[test]
fn unlisted_nodes_and_garbage_get_no_response() {
    let mut swim = swim();
    let ping = message(id(9, 1), swim.me(), Message::Ping(1), &[]);
    swim.handle(at(1), Input::Message(ping));
    swim.handle(at(1), Input::Message(Bytes::from_static(b"garbage")));
    claim(&mut swim, 1, 9, 0, State::Alive);
    let outputs = drain(&mut swim);
    assert!(outputs.iter().all(|output| *output == Output::Changed));
    assert_eq!(swim.counters().unlisted, 2);
    assert_eq!(swim.counters().malformed, 1);
    assert!(swim.rows().iter().all(|row| row.id.0 < 5));
}

#[test]
fn a_down_claim_starts_as_a_suspicion() {
    let mut swim = swim();
    meet(&mut swim, &[1, 2, 3]);
    let me = swim.me();
    let down = Member::new(id(2, 1), 0, State::Down);
    let claim = message(id(1, 1), me, Message::Gossip, &[down]);
    let notified = sent_to(&mut swim, at(10), 2, claim.clone());
    let suspected = Member::new(id(2, 1), 0, State::Suspect);
    let warning = message(me, id(2, 1), Message::Gossip, &[suspected]);
    assert_eq!(notified, [warning]);
    assert_eq!(liveness(&swim, 2), Liveness::Suspected);
    assert_eq!(swim.counters().down_claims_deferred, 1);
    // The suspect refutes, which also voids a repeat of the claim.
    let header = Header {
        src: id(2, 1),
        src_incarnation: 1,
        dst: me,
        message: Message::Gossip,
    };
    let refutation = Bytes::from(codec::write(&header, &[]));
    swim.handle(at(20), Input::Message(refutation));
    assert_eq!(liveness(&swim, 2), Liveness::Alive);
    swim.handle(at(30), Input::Message(claim));
    assert_eq!(liveness(&swim, 2), Liveness::Alive);
}

#[test]
fn a_down_claim_is_accepted_after_a_suspicion_or_a_voluntary_leave() {
    let mut swim = swim();
    meet(&mut swim, &[1, 2, 3]);
    claim(&mut swim, 10, 2, 0, State::Suspect);
    claim(&mut swim, 1100, 2, 0, State::Down);
    assert_eq!(liveness(&swim, 2), Liveness::Down);
    let gone = Member::new(id(3, 1), 0, State::Down);
    gossip(&mut swim, at(1100), id(3, 1), &[gone]);
    assert_eq!(liveness(&swim, 3), Liveness::Down);
    // A voluntary leave is accepted even when another member forwards it.
    claim(&mut swim, 1100, 1, u16::MAX, State::Down);
    assert_eq!(liveness(&swim, 1), Liveness::Down);
}

#[test]
fn a_refutation_voids_earlier_claims() {
    let mut swim = swim();
    meet(&mut swim, &[1, 2]);
    // The member refuted once and is suspected again; the verdict on the first suspicion arrives late.
    claim(&mut swim, 10, 2, 1, State::Suspect);
    claim(&mut swim, 1900, 2, 0, State::Down);
    assert_eq!(liveness(&swim, 2), Liveness::Suspected);
    claim(&mut swim, 1900, 2, 1, State::Down);
    assert_eq!(liveness(&swim, 2), Liveness::Down);
}

#[test]
fn messages_for_an_earlier_identity_are_accepted() {
    let mut swim = swim();
    meet(&mut swim, &[1]);
    let earlier = swim.me();
    let given_up = || message(id(1, 1), earlier, Message::TurnUndead, &[]);
    swim.handle(at(2), Input::Message(given_up()));
    assert_eq!(swim.me().renewals, 1);
    drain(&mut swim);
    let ping = message(id(1, 1), earlier, Message::Ping(1), &[]);
    assert!(!sent_to(&mut swim, at(3), 1, ping).is_empty());
    swim.handle(at(4), Input::Message(given_up()));
    assert_eq!(swim.me().renewals, 1, "the stale notice is ignored");
}

/// Anyone who ever had the cluster key can forge a claim that a later process has replaced this one.
#[test]
fn a_node_verifies_a_claim_that_it_was_replaced_and_keeps_running() {
    let ways: [fn(MemberId, MemberId) -> Bytes; 3] = [
        |me, other| message(other, me, Message::Ping(1), &[]),
        |me, other| message(id(1, 1), me, Message::Gossip, &[Member::alive(other)]),
        |me, other| Bytes::from(codec::write_superseded(&me, &other)),
    ];
    for way in ways {
        for (incarnation, is_later) in [(4, false), (6, true)] {
            let mut swim = swim();
            meet(&mut swim, &[1]);
            let mut other = id(0, incarnation);
            other.address.set_port(1);
            let me = swim.me();
            let mut challenged = 0;
            let mut calls = 0;
            // Many claims within half a second trigger one check.
            for millis in 2..500 {
                swim.handle(at(millis), Input::Message(way(me, other)));
                for output in drain(&mut swim) {
                    challenged += usize::from(output == Output::Challenged { by: other });
                    calls += usize::from(matches!(output, Output::Exchange { .. }));
                }
            }
            assert_eq!(challenged, usize::from(is_later));
            assert!(calls >= challenged);
            assert_eq!(swim.me(), me);
            let ping = message(id(1, 1), me, Message::Ping(1), &[]);
            let acks = sent_to(&mut swim, at(500), 1, ping);
            assert_eq!(acks.len(), 1, "the node keeps running");
        }
    }
}

#[test]
fn a_later_boot_of_another_node_counts_once_the_catalog_has_it() {
    let mut swim = swim();
    meet(&mut swim, &[1, 2]);
    let me = swim.me();
    let later = id(1, 2);
    let incarnation = |swim: &Swim| swim.rows()[1].incarnation;
    let words = [
        message(later, me, Message::Gossip, &[]),
        message(id(2, 1), me, Message::Gossip, &[Member::alive(later)]),
    ];
    for word in words.clone() {
        assert_eq!(sent_to(&mut swim, at(2), 1, word), Vec::<Bytes>::new());
        assert_eq!(incarnation(&swim), Some(Incarnation(1)));
    }
    assert_eq!(swim.counters().unregistered, 2);
    let ping = message(id(1, 1), me, Message::Ping(1), &[]);
    let acks = sent_to(&mut swim, at(3), 1, ping);
    assert_eq!(acks.len(), 1, "the registered process is still heard");
    // The process sent messages before it was registered, so this node now contacts it.
    let member_list = vec![listed(later), listed(id(2, 1))];
    swim.handle(at(4), Input::MemberList(member_list));
    let greeted = |output: &Output| matches!(output, Output::Send { to, .. } if *to == NodeId(1));
    assert!(drain(&mut swim).iter().any(greeted));
    for word in words {
        swim.handle(at(5), Input::Message(word));
        assert_eq!(incarnation(&swim), Some(Incarnation(2)));
    }
}

#[test]
fn a_superseded_process_learns_its_successor() {
    let mut swim = swim();
    meet(&mut swim, &[1]);
    let earlier = id(1, 1);
    let later = id(1, 2);
    let me = swim.me();
    swim.handle(at(2), Input::MemberList(vec![listed(later)]));
    gossip(&mut swim, at(2), later, &[]);
    drain(&mut swim);
    let ping = message(earlier, me, Message::Ping(1), &[]);
    let answers = sent_to(&mut swim, at(3), 1, ping.clone());
    assert_eq!(answers, [codec::write_superseded(&earlier, &later)]);
    assert!(answers[0].len() <= ping.len());
}

#[test]
fn late_timers_mark_no_member_down() {
    let mut swim = swim();
    meet(&mut swim, &[1, 2]);
    // Run until a probe is pending.
    for millis in 1..600 {
        swim.handle(at(millis), Input::Tick);
    }
    drain(&mut swim);
    swim.handle(at(60_000), Input::Tick);
    assert_eq!(swim.counters().late, 1);
    assert_eq!(liveness(&swim, 1), Liveness::Alive);
    assert_eq!(liveness(&swim, 2), Liveness::Alive);
    let next = swim.deadline().unwrap();
    assert!(
        next.since(at(60_000)) >= Duration::from_millis(100),
        "time to read what has arrived"
    );
}

#[test]
fn a_withheld_suspicion_is_gossiped_once_a_message_arrives() {
    let mut swim = swim();
    meet(&mut swim, &[1, 2, 3, 4]);
    let is_suspected = |swim: &Swim, node| liveness(swim, node) == Liveness::Suspected;
    let notified_of_suspicion = |outputs: Vec<Output>| {
        let notified = |output: &Output| match output {
            Output::Send { to, message, .. } => match codec::read(message) {
                Ok(DecodedMessage::Protocol(_, claims)) => claims
                    .iter()
                    .any(|claim| claim.state() == State::Suspect)
                    .then_some(*to),
                _ => None,
            },
            _ => None,
        };
        outputs.iter().filter_map(notified).collect::<Vec<NodeId>>()
    };
    let silent = loop {
        let now = swim.deadline().unwrap();
        swim.handle(now, Input::Tick);
        assert_eq!(
            notified_of_suspicion(drain(&mut swim)),
            [],
            "the node is isolated"
        );
        if let Some(node) = (1..5).find(|node| is_suspected(&swim, *node)) {
            break node;
        }
    };
    let heard = (1..5).find(|node| *node != silent).unwrap();
    let now = swim.deadline().unwrap();
    gossip(&mut swim, now, id(heard, 1), &[]);
    let notified: SortedSet<NodeId> = notified_of_suspicion(drain(&mut swim))
        .into_iter()
        .collect();
    assert_eq!(
        notified,
        (1..5).map(NodeId).collect(),
        "three other members and the suspect"
    );
}
