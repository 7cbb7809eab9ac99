//! Tests of the full state exchange.

use super::*;
use crate::protocol::Writer;

#[test]
fn a_down_claim_in_an_exchange_triggers_no_rejoin() {
    let mut swim = swim();
    meet(&mut swim, &[1]);
    let mut tell = vec![2, 0, 0, 0, 1];
    tell.extend(Writer::encode(&Member::down(swim.me())));
    let body = Bytes::from(tell);
    swim.handle(at(2), Input::Asked { ticket: 1, body });
    assert_eq!(swim.me().renewals, 0);
    // The same claim in a datagram triggers a rejoin.
    let given_up = Member::down(swim.me());
    gossip(&mut swim, at(2), id(1, 1), &[given_up]);
    assert_eq!(swim.me().renewals, 1);
}

/// Runs until the next exchange starts, and returns its time, peer and body.
fn next_exchange(swim: &mut Swim, from: Instant) -> (Instant, NodeId, Bytes) {
    let mut now = from;
    while now.since(from) < Duration::from_secs(60) {
        for output in drain(swim) {
            // Skip SWIM messages sent over TCP (kind 5).
            if let Output::Exchange { with, body } = output
                && body.first() != Some(&5)
            {
                return (now, with, body);
            }
        }
        now = swim.deadline().unwrap();
        swim.handle(now, Input::Tick);
    }
    panic!("no exchange within a minute");
}

#[test]
fn an_exchange_merges_the_state_in_both_directions() {
    let mut one = swim();
    meet(&mut one, &[2, 3]);
    let mut two = swim_of(id(1, 1), 5);
    gossip(&mut two, at(1), id(4, 1), &[]);
    let (now, with, ask) = next_exchange(&mut two, at(1));
    assert!(now < at(2000), "the first comes soon");
    let answer_of = |one: &mut Swim, body| {
        one.handle(now, Input::Asked { ticket: 7, body });
        drain(one).into_iter().find_map(|output| match output {
            Output::Answer { ticket: 7, body } => body,
            _ => None,
        })
    };
    // Node 0 responds, whichever node was picked.
    let answer = answer_of(&mut one, ask);
    two.handle(now, Input::Exchanged { with, answer });
    assert_eq!(liveness(&two, 2), Liveness::Alive);
    assert_eq!(liveness(&two, 3), Liveness::Alive);
    assert_eq!(
        liveness(&two, 0),
        Liveness::NeverSeen,
        "an exchange alone does not mark its peer alive"
    );
    let (_, _, tell) = next_exchange(&mut two, now);
    answer_of(&mut one, tell);
    assert_eq!(liveness(&one, 4), Liveness::Alive);
    assert_eq!(liveness(&one, 1), Liveness::NeverSeen);
}

#[test]
fn exchanges_repeat_at_the_configured_interval() {
    let mut swim = swim();
    let mut began = Vec::new();
    let mut now = at(1);
    while now < at(300_000) {
        let (at, with, _) = next_exchange(&mut swim, now);
        began.push((at, with));
        now = at;
    }
    assert!((12..40).contains(&began.len()), "{began:?}");
    let late = began.iter().skip(6).map(|(at, _)| *at).collect::<Vec<_>>();
    let pauses = late.windows(2).map(|pair| pair[1].since(pair[0]).as_secs());
    assert!(
        pauses.clone().all(|pause| (10..=30).contains(&pause)),
        "{late:?}"
    );
    let met: SortedSet<NodeId> = began.iter().map(|(_, with)| *with).collect();
    assert_eq!(met.len(), 4, "with every listed node, alive or not");
}

#[test]
fn an_isolated_node_keeps_starting_exchanges() {
    let mut swim = swim();
    meet(&mut swim, &[1]);
    let mut now = at(1);
    while now < at(60_000) {
        (now, ..) = next_exchange(&mut swim, now);
    }
    assert_eq!(liveness(&swim, 1), Liveness::Down);
    let (at, with, _) = next_exchange(&mut swim, now);
    assert!(at.since(now) < Duration::from_secs(31));
    // An isolated node does not merge the peer's state.
    let mut known = vec![4, 0, 0, 0, 1];
    known.extend(Writer::encode(&Member::alive(id(2, 1))));
    let answer = Some(Bytes::from(known));
    swim.handle(at, Input::Exchanged { with, answer });
    assert_eq!(liveness(&swim, 2), Liveness::NeverSeen);
}
